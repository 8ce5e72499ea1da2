package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/scripts/interop/built"
)

var binary string

func TestMain(m *testing.M) { built.Main(m, "../..", &binary) }

func output(t *testing.T, args ...string) string {
	t.Helper()
	out, err := exec.Command(binary, args...).Output()
	require.NoError(t, err, "%s", args)
	return string(out)
}

func read(t *testing.T) program {
	t.Helper()
	p, err := readHelp(func(args ...string) (string, error) { return output(t, args...), nil })
	require.NoError(t, err)
	return p
}

func TestTheManualNamesEveryOption(t *testing.T) {
	pages := read(t).manual("1.0", time.Unix(0, 0))
	options := regexp.MustCompile(`(?m)^   (?:-\w, |    )(--[a-z-]+)`)
	seen := 0
	commands := output(t, "help", "commands")
	for _, m := range regexp.MustCompile(`(?m)^   ([a-z-]+)  `).FindAllStringSubmatch(commands, -1) {
		page := strings.ReplaceAll(string(pages["zodbrepl-"+m[1]+".1"]), `\-`, "-")
		require.Contains(t, string(pages["zodbrepl.1"]), roff("zodbrepl-"+m[1])+" (1)\n")
		for _, o := range options.FindAllStringSubmatch(output(t, m[1], "--help"), -1) {
			seen++
			require.Contains(t, page, `\fB`+o[1]+`\fR`, "zodbrepl %s", m[1])
		}
	}
	require.Greater(t, seen, 100)
}

func TestTheManualHasTheGroupsAsSubsections(t *testing.T) {
	pages := read(t).manual("1.0", time.Unix(0, 0))
	require.Contains(t, string(pages["zodbrepl.1"]), ".SS \"Back up\"\n.TP\n.BR zodbrepl\\-backup (1)\n")
	backup := string(pages["zodbrepl-backup.1"])
	require.Equal(t, 1, strings.Count(backup, ".SH OPTIONS\n"))
	titles := regexp.MustCompile(`(?m)^  (\w.*):$`).FindAllStringSubmatch(output(t, "backup", "--help"), -1)
	require.Greater(t, len(titles), 5)
	for _, m := range titles[:len(titles)-1] { // the last group has only the names of the shared options
		require.Contains(t, backup, "\n.SS \""+m[1]+"\"\n.TP\n")
	}
}

func TestOnlyTheMainPageDescribesTheSharedOptions(t *testing.T) {
	pages := read(t).manual("1.0", time.Unix(0, 0))
	main, backup := string(pages["zodbrepl.1"]), string(pages["zodbrepl-backup.1"])
	require.Equal(t, 1, strings.Count(main, ".SH OPTIONS\n"))
	_, named, _ := strings.Cut(backup, "\n.SS \"Shared options")

	shared := readOptions(output(t, "help", "options"))
	require.Len(t, shared, 8)
	for _, o := range shared {
		item := ".TP\n\\fB" + roff("--"+o.name) + `\fR`
		require.Contains(t, main, item)
		require.NotContains(t, backup, item)
		require.Contains(t, named, roff("--"+o.name))
	}
}

func TestBashCompletes(t *testing.T) {
	script := filepath.Join(t.TempDir(), "zodbrepl")
	require.NoError(t, os.WriteFile(script, read(t).bash(), 0o644))
	for line, want := range map[string]string{
		"zodbrepl ba":              "backup",
		"zodbrepl backup --dee":    "--deep",
		"zodbrepl backup --para":   "--parallel",    // in the last group
		"zodbrepl backup --ssh":    "--ssh-command", // a shared option
		"zodbrepl version --ssh":   "",
		"zodbrepl insp":            "inspect", // not a usual command
		"zodbrepl backup -r /srv/": "",        // a path, which readline completes
		"zodbrepl config ex":       "example",
		"zodbrepl repozo --kill":   "--kill-old-on-full",
	} {
		cmd := exec.Command("bash", append([]string{"-c", `. "$0"; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); ` +
			`_zodbrepl; echo "${COMPREPLY[@]}"`, script}, strings.Fields(line)...)...)
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		require.Equal(t, want, strings.TrimSpace(string(out)), line)
	}
}

// The installed file is valid, and makes no command work on the databases of the example.
func TestTheInstalledConfigurationHasNoDatabase(t *testing.T) {
	path := filepath.Join(t.TempDir(), "zodbrepl.yaml")
	text := withoutDatabases(output(t, "config", "example"))
	require.NoError(t, os.WriteFile(path, text, 0o644))
	require.Contains(t, output(t, "config", "--config", path, "check"), ": 0 databases, ")
	require.Contains(t, string(text), "\n#   main:\n")
	cmd := exec.Command(binary, "prune", "--config", path)
	require.Error(t, cmd.Run())
	require.Equal(t, 2, cmd.ProcessState.ExitCode())
}

func TestTheVersionSuitsEveryPackage(t *testing.T) {
	made := time.Date(2026, 12, 21, 8, 30, 0, 0, time.UTC)
	for describe, want := range map[string]string{
		"v1.2.3":                   "1.2.3",
		"1.2":                      "1.2",
		"v1.2.3-dirty":             "1.2.3+dirty",
		"v1.2.3-rc1":               "1.2.3~rc1",
		"v1.2.3-14-g1250c8d":       "1.2.3.post14+g1250c8d",
		"v1.2.3-14-g1250c8d-dirty": "1.2.3.post14+g1250c8d.dirty",
		"1250c8d":                  "0.0.post20261221083000+g1250c8d",
	} {
		got, err := packageVersion(describe, made)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	_, err := packageVersion("dev", made)
	require.ErrorContains(t, err, `"dev"`)
}
