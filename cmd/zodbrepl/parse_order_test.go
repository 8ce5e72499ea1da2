package main

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"zodbrepl/cmd/zodbrepl/internal/app"
)

func typedLine(line string) (code int, output string) {
	var out strings.Builder
	return run(strings.Fields("zodbrepl "+line), &out, &out), out.String()
}

func TestOptionsMayStandAnywhere(t *testing.T) {
	for typed, want := range map[string]string{
		"config show --config F":       "config [{config [F]}] [show]",
		"--config F config show":       "config [{config [F]}] [show]",
		"--config=F status":            "status [{config [F]}] []",
		"--config F -- status":         "status [{config [F]}] []",
		"-- status --config F":         "status [{config [F]}] []",
		"--storage backup status":      "status [{storage [backup]}] []",
		"--name prune backup":          "backup [{name [prune]}] []",
		"--name --version backup":      "backup [{name [--version]}] []",
		"--target a ship --target b":   "ship [{target [a b]}] []",
		"--json --version":             "version [{short [true]} {json [true]}] []",
		"backup --name --":             "backup [{name [--]}] []",
		"backup --name --help":         "backup [{name [--help]}] []",
		"inspect F --tail":             "inspect [{tail [true]}] [F]",
		"inspect F --from -2h":         "inspect [{from [-2h]}] [F]",
		"--tail inspect backup":        "inspect [{tail [true]}] [backup]",
		"inspect -- --tail":            "inspect [] [--tail]",
		"inspect -":                    "inspect [] [-]",
		"inspect off --tail":           "inspect [{tail [true]}] [off]",
		"diff a --json b":              "diff [{json [true]}] [a b]",
		"diff a -- --json":             "diff [] [a --json]",
		"diff --json a -- -b.fs":       "diff [{json [true]}] [a -b.fs]",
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
		"help backup": "backup --help", "--json -h status": "status -h",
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
		"prune -r repo --dry-run false": "write --dry-run=false",
		"--dry-run No prune -r repo":    "--dry-run is not followed by a command that takes it",
		"inspect --tail true":           "write --tail=true",
		"diff a -b.fs":                  "unknown option --b.fs",
		"help statsu":                   `unknown command "statsu"`,
		"index --json off":              `--json takes no value, got "off"`,
		"inspect F --from":              "needs an argument: -from",
		"inspect F --tial":              "unknown option --tial",
		"--confg F status":              "did you mean --config?",
		"--dry-run status":              "unknown option --dry-run",
		"--config F statsu":             "--config is not followed by a command",
		"--xyz":                         "zodbrepl --help lists the commands",
		"--json statsu backup":          "--json is not followed by a command",
		"--storage backup":              "--storage is not followed by a command",
		"-v repozo -B -r backup":        "-v is not followed by a command",
	} {
		code, output := typedLine(typed)
		assert.Equal(t, 2, code, typed)
		assert.Contains(t, output, want, typed)
	}
}

func TestACommandAfterItsOptionsKeepsItsOwnRules(t *testing.T) {
	for _, typed := range []string{"--config missing.yaml check", "--xyz check", "check --json no"} {
		code, output := typedLine(typed)
		assert.Equal(t, 3, code, typed)
		assert.Contains(t, output, "ZODBREPL UNKNOWN - ", typed)
	}
	of := func(line string) any { return app.Supervision(strings.Fields(line)) }
	assert.Equal(t, of("zodbrepl watch"), of("zodbrepl --storage check watch"))
	assert.Equal(t, of("zodbrepl backup --live"), of("zodbrepl --live backup"))
	assert.Equal(t, of("zodbrepl repozo"), of("repozo -v watch"))
}
