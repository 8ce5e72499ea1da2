package fault

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAStepKeepsItsCommandsWhateverItsWords(t *testing.T) {
	full := Run("backup", "--full")
	for name, c := range map[string]struct {
		step Step
		want string
	}{
		"no step":   {Step{}, ""},
		"a command": {full.Step(), "zodbrepl backup --full -v"},
		"any words": {Stepf("go on with %s and wait", full), "go on with zodbrepl backup --full -v and wait"},
		"a mention": {Stepf("zodbrepl verify reads all"), "zodbrepl verify reads all"},
		"steps within a step": {Stepf("%s; or: %s", Stepf("run %s", full), Run("list", "-r", "a b")),
			"run zodbrepl backup --full -v; or: zodbrepl list -r 'a b' -v"},
		"a command twice": {Stepf("%[2]s, %[1]d times; %[2]s", 2, Run("log")),
			"zodbrepl log -v, 2 times; zodbrepl log -v"},
		"a user's text": {Stepf("%s %s %s", "zodbrepl log \x00\x01", "/a b", Run("log")),
			"zodbrepl log \x00\x01 '/a b' zodbrepl log -v"},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, c.want, c.step.Map(func(c Command) Command { return c.With("-v") }).String())
		})
	}
}

func TestOnlyTheFormatAndNestedStepsBeginAlternatives(t *testing.T) {
	const foreign = "it's\nremove it"
	for name, arg := range map[string]any{"a name": foreign, "a path": "/" + foreign, "an error": errors.New(foreign),
		"a list": []string{foreign}, "a command": Run("list", "-r", foreign), "a step": Stepf("%s", foreign)} {
		t.Run(name, func(t *testing.T) {
			step := Stepf("check %s\n%s", arg, Text("wait\ngive up"))
			lines := strings.Split(step.String(), "\n")
			require.Equal(t, []string{"wait", "give up"}, lines[1:])
			require.Contains(t, lines[0], "remove it")
		})
	}
}

func TestAShellReadsAQuotedWordAsItWas(t *testing.T) {
	for _, word := range []string{"a", "a b", "it's", "$HOME `id`", `a\nb`, "a\nb", "\n'\n"} {
		out, err := exec.Command("bash", "-c", "printf %s "+Quote(word)).Output()
		require.NoError(t, err)
		require.Equal(t, word, string(out))
	}
}

func TestEqualStepsCompareEqual(t *testing.T) {
	one := Stepf("run %s now", Run("log", "-r", "/x"))
	require.True(t, one == Stepf("%s %s%s", Text("run"), Run("log").With("-r", "/x"), " now"))
	require.False(t, one == Stepf("run %s now", Run("log", "-r", "/y")))
	require.True(t, Step{} == Stepf("%s", Step{}))
}

func TestAnErrorCarriesTheCommandsOfItsCause(t *testing.T) {
	cause := New(Gap, "a gap").Remedy("run %s", Run("backup", "--full"))
	err := New(nil, "").Because(fmt.Errorf("ship: %w", cause)).Remedy("%s; then again", NextStep(cause))
	var commands []Command
	NextStep(err).Map(func(c Command) Command {
		commands = append(commands, c)
		return c
	})
	require.Equal(t, []Command{Run("backup", "--full")}, commands)
	require.Equal(t, "run zodbrepl backup --full; then again", Next(err))
}

func TestTheAdviceToCreateARepositoryIsStoredAsText(t *testing.T) {
	step := Stepf("mount it%s\nthen %s", IfNew("/r", "or mkdir %s", "/r"), Run("ship"))
	require.Equal(t, [][]string{{"mount it\nor mkdir /r\nthen "}, {"ship"}, {""}}, step.Parts())
}
