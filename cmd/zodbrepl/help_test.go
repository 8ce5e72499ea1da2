package main

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
)

// helpWidth is the number of columns of a small terminal.
const helpWidth = 80

// required are the options that a command cannot do without, with values.
var required = map[string][]string{
	"backup":   {"--data=missing.fs", "--repository=missing"},
	"ship":     {"--repository=missing", "--target=missing-too"},
	"watch":    {"--from=missing", "--data=missing.fs"},
	"promote":  {"--data=missing.fs"},
	"handover": {"--data=missing.fs", "--repository=missing"},
	"rejoin":   {"--data=missing.fs", "--from=missing"},
	"status":   {"--data=missing.fs"},
	"serve":    {"--data=missing.fs"},
	"check-fs": {"--data=missing.fs"},
	"index":    {"--data=missing.fs"},
	"recover":  {"--repository=missing", "--output=missing.fs"},
	"drill":    {"--repository=missing"},
	"verify":   {"--repository=missing"},
	"list":     {"--repository=missing"},
	"log":      {"--repository=missing"},
	"wait":     {"--from=missing", "--tid=0123456789abcdef"},
}

// commands are those with the exit codes of zodbrepl. repozo has those of repozo, and check those of a plug-in.
func commands() []*app.Command {
	var own []*app.Command
	for _, c := range app.AllCommands {
		if c.Name != "repozo" && c.Name != "check" {
			own = append(own, c)
		}
	}
	return own
}

func flagsOf(c *app.Command) []cli.Flag { return c.FlagsOf(c.Options()) }

// isLike reports whether a flag has the same type of value as an example, which is a cli.GenericFlag.
func isLike(f, example cli.Flag) bool {
	g, ok := f.(*cli.GenericFlag)
	return ok && reflect.TypeOf(g.Value) == reflect.TypeOf(example.(*cli.GenericFlag).Value)
}

func isTimeFlag(f cli.Flag) bool { return isLike(f, app.TimeFlag(new(time.Duration), "", 0, "")) }

// runHere runs a command in an empty directory and returns what came of it. Help, and a command line that is refused,
// must leave nothing there.
func runHere(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	t.Chdir(t.TempDir())
	var out, err bytes.Buffer
	code = run(append([]string{"zodbrepl"}, args...), &out, &err)
	if left, rerr := os.ReadDir("."); code == 0 || code == 2 {
		require.NoError(t, rerr)
		require.Empty(t, left, "a file was made")
	}
	return code, out.String(), err.String()
}

func TestHelpHasAnExampleAndTheExitCodes(t *testing.T) {
	for _, c := range commands() {
		t.Run(c.Name, func(t *testing.T) {
			code, stdout, stderr := runHere(t, c.Name, "--help")
			require.Zero(t, code)
			require.Empty(t, stderr)
			require.Contains(t, stdout, "Example:\n      zodbrepl "+c.Name)
			_, codes, ok := strings.Cut(stdout, "Exit codes:\n")
			require.True(t, ok)
			for _, want := range []string{"0  done", "1  failed", "2  usage"} {
				require.Contains(t, codes, want)
			}
			require.NotEmpty(t, c.Usage)
			require.NotRegexp(t, `\.$`, c.Usage)
			for _, f := range flagsOf(c) {
				doc := f.(cli.DocGenerationFlag)
				require.NotEmpty(t, doc.GetUsage(), "%s", f.Names())
				require.Contains(t, append(matches(optionName, stdout), namedOptions(stdout)...), f.Names()[0])
				if isLike(f, app.ListFlag(nil, "", "")) {
					require.Contains(t, doc.GetUsage(), "may be repeated")
				}
			}
		})
	}
}

// An administrator who is not a native speaker reads these texts on a terminal of 80 columns.
func TestHelpIsPlainAndNarrow(t *testing.T) {
	vague := regexp.MustCompile(`(?i)\b(tells?|told|goes on|go on|gone on|set aside|gives? back|takes? back|` +
		`as it was|so many|sees? to|looks? at|had back|stands? back)\b|(^|[.:;] )(What|Who|That) `)
	checkHelp(t, vague, "repozo", "--help")
	vague = regexp.MustCompile(vague.String() +
		`|\b(lacks?|brings?|room|trouble|behind|proves?|ends with|other means|an? full[.,:;])`)
	checkHelp(t, vague, "--help")
	checkHelp(t, vague, "help", "commands")
	checkHelp(t, vague, "help", "options")
	for _, c := range withOwnHelp() {
		checkHelp(t, vague, c.Name, "--help")
	}
}

func checkHelp(t *testing.T, vague *regexp.Regexp, args ...string) {
	t.Helper()
	code, stdout, _ := runHere(t, args...)
	require.Zero(t, code)
	for _, line := range strings.Split(stdout, "\n") {
		require.LessOrEqual(t, len([]rune(line)), helpWidth, "%s: %s", args, line)
	}
	require.Empty(t, vague.FindAllString(strings.Join(strings.Fields(stdout), " "), -1), "%s", args)
}

// The example of a help text names options that there are, and passes as a command line.
func TestExamplesAreCommandLines(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer taken.Close()
	for _, c := range commands() {
		for _, line := range strings.Split(strings.ReplaceAll(c.Example, "\\\n", ""), "\n") {
			args := regexp.MustCompile(`'[^']*'|\S+`).FindAllString(strings.TrimSpace(line), -1)
			t.Run(strings.Join(args, " "), func(t *testing.T) {
				require.Equal(t, []string{"zodbrepl", c.Name}, args[:2])
				for i, a := range args {
					args[i] = strings.Trim(a, "'")
					if filepath.IsAbs(args[i]) {
						args[i] = "missing" + strconv.Itoa(i)
					}
				}
				if strings.Contains(line, "sftp://") { // the host of an example is never contacted
					args = slices.Insert(args, 2, "--ssh-command", "false")
				}
				if c.Name == "keygen" { // it needs no input, so it succeeds
					args[len(args)-1] = t.TempDir()
				}
				if c.Name == "init" { // it would search this host for a site, and set that up
					dir := t.TempDir()
					conf := writeZEOConf(t, dir, filepath.Join(dir, "Data.fs"))
					// It cannot create that repository, and stops before it opens a target.
					args = append(args, conf, "-o", filepath.Join(dir, "z.yaml"), "-r", filepath.Join(conf, "repo"))
				}
				if slices.Contains(args, "--in-place") { // it works only on a configured database
					dir := t.TempDir()
					path := filepath.Join(dir, "z.yaml")
					settings := "storages:\n  main: {data: " + dir + "/Data.fs, repository: " + dir + "/missing}\n"
					require.NoError(t, os.WriteFile(path, []byte(settings), 0o600))
					args = append(args, "--config", path)
				}
				switch c.Name { // what has no end of its own
				case "watch":
					args = append(args, "--once")
				case "serve":
					if !slices.Contains(args, "--at") { // else the repository is missing
						args = append(args, "--data", "missing.fs", "--http", taken.Addr().String())
					}
				}
				code, _, stderr := runHere(t, args[1:]...)
				require.NotEqual(t, 2, code, stderr)
			})
		}
	}
}

func TestAWrongCommandLineIsRefusedBeforeAnythingIsDone(t *testing.T) {
	for _, c := range commands() {
		good := append([]string{c.Name}, required[c.Name]...)
		arguments := len(c.Arguments)
		for range arguments {
			good = append(good, "missing.fs")
		}
		refused := func(t *testing.T, says string, args ...string) {
			t.Helper()
			code, stdout, stderr := runHere(t, args...)
			require.Equal(t, 2, code, stderr)
			require.Empty(t, stdout)
			require.Contains(t, stderr, says)
			require.Contains(t, stderr, "\n  nothing was done\n")
			require.Contains(t, stderr, "\n  next: ")
		}
		t.Run(c.Name+" with arguments left over", func(t *testing.T) {
			refused(t, `"left-over"`, append(good, "left-over")...)
		})
		t.Run(c.Name+" with an unknown option", func(t *testing.T) {
			refused(t, "zodbrepl "+c.Name+" --help", append([]string{c.Name, "--no-such-option"}, good[1:]...)...)
		})
		for i := 1; i < len(good); i++ {
			name, _, _ := strings.Cut(good[i], "=")
			if !strings.HasPrefix(name, "-") && c.Takes(arguments-1) {
				continue
			}
			t.Run(fmt.Sprintf("%s without %s", c.Name, name), func(t *testing.T) {
				says := name
				if arguments > 0 {
					says = "takes " + strings.Join(c.Arguments, " ")
				} else if c.Name == "recover" && name == "--output" {
					says = "--output or --stdout is required"
				}
				refused(t, says, append(append([]string{}, good[:i]...), good[i+1:]...)...)
			})
		}
	}
}

// Where a command works on one Data.fs, the flag has the same name everywhere; recover writes one.
func TestTheDataFsHasOneFlag(t *testing.T) {
	without := map[string]bool{"ship": true, "recover": true, "drill": true, "list": true, "log": true,
		"prune": true, "version": true, "config": true, "init": true, "keygen": true, "run": true}
	for _, c := range commands() {
		names := [][]string{}
		for _, f := range flagsOf(c) {
			if f.Names()[0] == "data" || slices.Contains(f.Names(), "f") {
				names = append(names, f.Names())
			}
		}
		if without[c.Name] {
			require.Empty(t, names, c.Name)
		} else {
			require.Equal(t, [][]string{{"data", "f"}}, names, c.Name)
		}
	}
}

func TestEveryResultCanBeJSON(t *testing.T) {
	for _, c := range commands() {
		if c.Name == "serve" || c.Name == "run" { // they have none
			continue
		}
		names := []string{}
		for _, f := range flagsOf(c) {
			names = append(names, f.Names()...)
		}
		require.Contains(t, names, "json", c.Name)
	}
}
