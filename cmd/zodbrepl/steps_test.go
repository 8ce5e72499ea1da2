package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// failure runs a command line that must fail, and returns its output.
func failure(t *testing.T, args ...string) string {
	t.Helper()
	var out bytes.Buffer
	require.NotZero(t, run(append([]string{"zodbrepl"}, args...), &out, &out), out.String())
	return out.String()
}

// success runs a command line that must succeed.
func success(t *testing.T, args ...string) {
	t.Helper()
	var out bytes.Buffer
	require.Zero(t, run(append([]string{"zodbrepl"}, args...), &out, &out), out.String())
}

// typeStep gives a shell the rest of the line of output that begins with the word.
func typeStep(t *testing.T, output, word string) {
	t.Helper()
	typeStepIn(t, "bash", output, word)
}

func typeStepIn(t *testing.T, shell, output, word string) {
	t.Helper()
	line := regexp.MustCompile(`: (` + word + ` .*)`).FindStringSubmatch(output)
	require.NotNil(t, line, output)
	out, err := exec.Command(shell, "-c", line[1]).CombinedOutput()
	require.NoError(t, err, "%s: %s", line[1], out)
}

func TestAShellCommandInANextStepTouchesOnlyTheFileThatItIsAbout(t *testing.T) {
	for name, c := range map[string]struct {
		damage  func(file []byte, last int)
		command string
		keeps   bool // the last transaction
	}{
		"the first length":  {func(file []byte, last int) { file[last+14] ^= 0x40 }, "printf", true},
		"the second length": {func(file []byte, _ int) { file[len(file)-1] ^= 1 }, "truncate", false},
	} {
		for _, data := range []string{"my Data.fs", "my\nData.fs"} {
			t.Run(name+" of "+data, func(t *testing.T) {
				t.Chdir(t.TempDir())
				require.NoError(t, grow(data, true, 3, 300, "", false))
				want, err := os.ReadFile(data)
				require.NoError(t, err)
				require.NoError(t, grow(data, false, 1, 300, "", false))
				file, err := os.ReadFile(data)
				require.NoError(t, err)
				last := len(want)
				if c.keeps {
					want = bytes.Clone(file)
				}
				c.damage(file, last)
				require.NoError(t, os.WriteFile(data, file, 0o644))

				typeStep(t, failure(t, "check-fs", "-f", data), c.command)
				file, err = os.ReadFile(data)
				require.NoError(t, err)
				require.Equal(t, want, file)
				require.NoFileExists(t, "my")
			})
		}
	}
	t.Run("a new repository", func(t *testing.T) {
		t.Chdir(t.TempDir())
		require.NoError(t, grow("Data.fs", true, 1, 300, "", false))
		backup := []string{"backup", "--no-blobs", "-f", "Data.fs", "-r", "my backups"}
		typeStep(t, failure(t, backup...), "mkdir")
		success(t, backup...)
	})
}

// In the output of a plug-in a bar begins the measures, so a next step of check cannot have one.
func TestARepairWorksAsCheckPrintsIt(t *testing.T) {
	for _, data := range []string{"Data.fs", "a|b.fs"} {
		for _, shell := range []string{"sh", "bash"} {
			t.Run(data+" in "+shell, func(t *testing.T) {
				t.Chdir(t.TempDir())
				require.NoError(t, os.Mkdir("repo", 0o755))
				require.NoError(t, grow(data, true, 3, 300, "", false))
				before, err := os.Stat(data)
				require.NoError(t, err)
				require.NoError(t, grow(data, false, 1, 300, "", false))
				want, err := os.ReadFile(data)
				require.NoError(t, err)
				file := bytes.Clone(want)
				file[before.Size()+14] ^= 0x40
				require.NoError(t, os.WriteFile(data, file, 0o644))
				failure(t, "backup", "--no-blobs", "-f", data, "-r", "repo")

				_, details, _ := strings.Cut(failure(t, "check", "-f", data, "-r", "repo"), "\n")
				require.NotContains(t, details, "|")
				typeStepIn(t, shell, details, "printf")
				file, err = os.ReadFile(data)
				require.NoError(t, err)
				require.Equal(t, want, file)
			})
		}
	}
}

// A finding keeps the commands of its next step, so that check can complete them.
func TestTheStoredNextStepOfAVerificationSelectsTheDatabase(t *testing.T) {
	config := databases(t, "a", "b")
	t.Setenv("ZODBREPL_CONFIG", config)
	success(t, "backup")
	fulls, err := filepath.Glob(filepath.Join(filepath.Dir(config), "b", "*.fsz"))
	require.NoError(t, err)
	require.NoError(t, os.Remove(fulls[0]))
	failure(t, "verify")
	require.Regexp(t, `is damaged.*(\n.*)+zodbrepl backup --full --storage b`, failure(t, "check", "--storage", "b"))
}
