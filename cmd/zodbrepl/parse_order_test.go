package main

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/app"
)

func typedLine(line string) (code int, output string) {
	var out strings.Builder
	return run(strings.Fields("zodbrepl "+line), &out, &out), out.String()
}

func TestOptionsMayStandAnywhere(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, name := range []string{"-b.fs", "off"} {
		require.NoError(t, os.WriteFile(name, nil, 0o600))
	}
	for typed, want := range map[string]string{
		"config show --config F":       "config [{config [F]}] [show]",
		"--config F config show":       "config [{config [F]}] [show]",
		"--config=F status":            "status [{config [F]}] []",
		"--config F -- status":         "status [{config [F]}] []",
		"-- status --config F":         "status [{config [F]}] []",
		"--storage backup status":      "status [{storage [backup]}] []",
		"--name prune backup":          "backup [{name [prune]}] []",
		"--name --version backup":      "backup [{name [--version]}] []",
		"--to a ship --target b":           "ship [{target [a b]}] []",
		"--file F backup":              "backup [{data [F]}] []",
		"--json --version":             "version [{short [true]} {json [true]}] []",
		"backup --name --":             "backup [{name [--]}] []",
		"backup --name --help":         "backup [{name [--help]}] []",
		"inspect F --tail":             "inspect [{tail [true]}] [F]",
		"inspect F --from -2h":         "inspect [{from [-2h]}] [F]",
		"--tail inspect backup":        "inspect [{tail [true]}] [backup]",
		"inspect -- --tail":            "inspect [] [--tail]",
		"inspect -":                    "inspect [] [-]",
		"inspect --tail off":           "inspect [{tail [true]}] [off]",
		"diff a --json b":              "diff [{json [true]}] [a b]",
		"diff a -- --json":             "diff [] [a --json]",
		"diff --json a -b.fs":          "diff [{json [true]}] [a -b.fs]",
		"check-fs F --json":            "check-fs [{json [true]} {data [F]}] []",
		"--dry-run=false prune":        "prune [{dry-run [false]}] []",
		"--config A status --config B": "status [{config [B]}] []",
	} {
		line, err := app.Parse(app.CommandFirst(strings.Fields("zodbrepl "+typed)), io.Discard, io.Discard)
		if assert.NoError(t, err, typed) {
			assert.Equal(t, want, fmt.Sprint(line.Command.Name+" ", line.Given, line.Arguments), typed)
		}
	}
}

func TestHelpMayBeAskedForAnywhere(t *testing.T) {
	for typed, same := range map[string]string{
		"config show --help": "config --help", "diff a -h": "diff -h", "--help backup": "backup --help",
		"--config F --help": "--help", "--config F help backup": "backup --help", "--json -h status": "status -h",
	} {
		code, got := typedLine(typed)
		_, want := typedLine(same)
		assert.Zero(t, code, typed)
		assert.Equal(t, want, got, typed)
	}
}

func TestAMisplacedWordIsRefused(t *testing.T) {
	t.Chdir(t.TempDir())
	for typed, want := range map[string]string{
		"prune -r repo --dry-run false": "to turn it off, give --dry-run=false",
		"--dry-run No prune -r repo":    "to turn it off, give --dry-run=false",
		"inspect --tail true":           "to turn it on, give --tail alone",
		"index --json off":              `--json takes no value, got "off"`,
		"inspect F --from":              "needs an argument: -from",
		"inspect F --tial":              "unknown option --tial",
		"--confg F status":              "did you mean --config?",
		"--dry-run status":              "unknown option --dry-run",
		"--config F statsu":             `unknown command "statsu"`,
		"--json statsu backup":          `unknown command "statsu"`,
		"--storage backup":              "options, but no command",
		"-v repozo -B -r backup":        "repozo takes its options after its name",
	} {
		code, output := typedLine(typed)
		assert.Equal(t, 2, code, typed)
		assert.Contains(t, output, want, typed)
	}
}

func TestACommandAfterItsOptionsKeepsItsOwnRules(t *testing.T) {
	for _, typed := range []string{"--config missing.yaml check", "--xyz check", "--json no check"} {
		code, output := typedLine(typed)
		assert.Equal(t, 3, code, typed)
		assert.Contains(t, output, "ZODBREPL UNKNOWN - ", typed)
	}
	of := func(line string) any { return app.Supervision(strings.Fields(line)) }
	assert.Equal(t, of("zodbrepl watch"), of("zodbrepl --storage check watch"))
	assert.Equal(t, of("zodbrepl backup --live"), of("zodbrepl --live backup"))
	assert.Equal(t, of("zodbrepl repozo"), of("repozo -v watch"))
}
