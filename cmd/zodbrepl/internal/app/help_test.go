package app

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/urfave/cli/v2"
)

func TestAnOptionHelpIsWrappedBesideItsName(t *testing.T) {
	for name, c := range map[string]struct {
		flag cli.Flag
		want string
	}{
		"a short name": {&cli.StringFlag{Name: "data", Aliases: []string{"f"}, Usage: "the live `DATA.FS`"},
			"   -f, --data DATA.FS           the live DATA.FS\n"},
		"a text of several lines": {&cli.StringFlag{Name: "at", Usage: "the `M` " + strings.Repeat("word ", 12)},
			"       --at M                   the M word word word word word word word word\n" +
				strings.Repeat(" ", 32) + "word word word word\n"},
		"a name that is too long for its column": {&cli.StringSliceFlag{Name: "refuse-if-address",
			Usage: "this `ADDRESS`"},
			"       --refuse-if-address ADDRESS\n" + strings.Repeat(" ", 32) + "this ADDRESS\n"},
		"a default": {&cli.StringFlag{Name: "nice", Value: "low", Usage: "x"},
			"       --nice                   x (default: low)\n"},
		"no default": {&cli.IntFlag{Name: "jobs", Usage: "x"}, "       --jobs                   x\n"},
		"not set":    {&cli.BoolFlag{Name: "full", Usage: "x"}, "       --full                   x\n"},
		"its own text": {&cli.IntFlag{Name: "n", Usage: "x", DefaultText: "all"},
			"       --n                      x (default: all)\n"},
	} {
		t.Run(name, func(t *testing.T) { require.Equal(t, c.want, optionHelp(c.flag)) })
	}
}

// listedCommands returns the names in the help. A test of package main compares them with the registered commands.
func listedCommands() (names []string) {
	for _, g := range commandGroups {
		names = append(names, strings.Fields(g.Names)...)
	}
	return names
}

// The time to start is most of a backup that finds nothing new.
func TestACommandThatRunsPreparesNoHelp(t *testing.T) {
	for _, name := range listedCommands() {
		c := &Command{Options: func() Options { return &Common{} }}
		help := askedHelp([]string{"zodbrepl", name, "--data=missing.fs", "--repository=missing"})
		require.Equal(t, noHelp, help)
		require.Empty(t, c.forParser(&CommandLine{}, help).CustomHelpTemplate)
	}
}

func TestNoOptionIsInTwoGroups(t *testing.T) {
	var seen []string
	for _, g := range OptionGroups {
		for name := range strings.FieldsSeq(g.Names) {
			require.NotContains(t, seen, name)
			seen = append(seen, name)
		}
	}
}
