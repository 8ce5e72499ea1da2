package main

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/app"
)

// withOwnHelp returns all commands but repozo, whose full help is not made from flags.
func withOwnHelp() []*app.Command { return append(commands(), checkCommand()) }

// matches returns the first group of each match.
func matches(pattern, text string) (all []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		all = append(all, m[1])
	}
	return all
}

const optionName = `(?m)^   (?:-\w, |    )--([a-z-]+)`

func TestEveryCommandIsListedUnderOneTask(t *testing.T) {
	var names []string
	for _, c := range app.AllCommands {
		names = append(names, c.Name)
	}
	code, help, _ := runHere(t, "help", "commands")
	require.Zero(t, code)
	_, list, _ := strings.Cut(help, "\nCOMMANDS:")
	require.ElementsMatch(t, names, matches(`(?m)^   ([a-z-]+)  +\S`, list))
	require.True(t, strings.HasPrefix(list, "\n  Back up:\n   backup "), list)
}

func TestTheHelpShowsTheUsualCommandsOnOneScreenAndNamesTheOthers(t *testing.T) {
	usual := strings.Fields("init run status check backup recover drill prune repair promote rejoin serve ls find " +
		"show dump watch")
	var others []string
	for _, c := range app.AllCommands {
		if !slices.Contains(usual, c.Name) {
			others = append(others, c.Name)
		}
	}

	code, help, _ := runHere(t, "--help")
	require.Zero(t, code)
	require.LessOrEqual(t, strings.Count(help, "\n"), 26, help)
	require.ElementsMatch(t, usual, matches(`(?m)^   ([a-z-]+)  +\S`, help))
	named := matches(`\nOther commands: ((?:.+\n){1,2})\n`, help)
	require.Len(t, named, 1, help)
	require.ElementsMatch(t, others, matches(`([a-z-]+)`, named[0]))
	require.Contains(t, help, "zodbrepl help commands")
	require.Contains(t, help, "zodbrepl help options")

	for _, args := range [][]string{{}, {"-h"}, {"help"}} {
		_, same, _ := runHere(t, args...)
		require.Equal(t, help, same, args)
	}
}

func TestTheHelpSaysThatServeOpensAPastMoment(t *testing.T) {
	_, help, _ := runHere(t, "--help")
	require.Regexp(t, `(?m)^   serve +.*past moment`, help)
}

// namedOptions returns the shared options that the help of a command names without a description.
func namedOptions(help string) []string {
	lines := matches(`\n  Shared options, which zodbrepl help options describes:\n((?:   --.*\n){1,2})$`, help)
	return matches(`--([a-z-]+)`, strings.Join(lines, ""))
}

func TestTheOptionsOfNearlyEveryCommandAreDescribedOnce(t *testing.T) {
	code, topic, _ := runHere(t, "help", "options")
	require.Zero(t, code)
	shared := matches(optionName, topic)
	require.Len(t, shared, 8)

	naming := map[string]int{}
	for _, c := range withOwnHelp() {
		_, help, _ := runHere(t, c.Name, "--help")
		for _, name := range namedOptions(help) {
			naming[name]++
		}
		// Only an option with another meaning in this command may have a description.
		for _, description := range matches(`(?m)^(       --.*\n(?: {32}.*\n)*)`, topic) {
			require.NotContains(t, help, description, c.Name)
		}
	}
	require.ElementsMatch(t, shared, slices.Collect(maps.Keys(naming)))
	for name, count := range naming {
		require.Greater(t, count, len(app.AllCommands)*2/3, "few commands have --%s", name)
	}
}

func TestTheShortHelpFitsAScreen(t *testing.T) {
	for _, c := range app.AllCommands {
		t.Run(c.Name, func(t *testing.T) {
			for name := range strings.FieldsSeq(c.Usual) {
				if c.Name == "repozo" { // it has its own parser
					require.NotNil(t, repozoFlags(&repozoOptions{}).Lookup(name), "there is no --%s", name)
				} else {
					require.NotNil(t, app.FindFlag(flagsOf(c), name), "there is no --%s", name)
				}
			}
			code, stdout, stderr := runHere(t, c.Name, "-h")
			require.Zero(t, code)
			require.Empty(t, stderr)
			require.LessOrEqual(t, strings.Count(stdout, "\n"), 24, stdout)
			for line := range strings.SplitSeq(stdout, "\n") {
				require.LessOrEqual(t, len([]rune(line)), helpWidth, line)
			}
			for _, part := range []string{c.Usage, "Usage:\n   zodbrepl " + c.Name, "Example:\n   zodbrepl " + c.Name,
				"\nzodbrepl " + c.Name + " --help shows"} {
				require.Contains(t, stdout, part)
			}
			shown := matches(optionName, stdout)
			require.NotEmpty(t, shown)
			require.Equal(t, strings.Fields(c.Usual), shown)
			for _, f := range flagsOf(c) {
				if f, ok := f.(app.Needed); ok {
					require.Contains(t, shown, f.Name, "it is required")
				}
			}
		})
	}
}

func TestTheFullHelpHasEveryOptionInOneGroup(t *testing.T) {
	for _, c := range withOwnHelp() {
		t.Run(c.Name, func(t *testing.T) {
			names := []string{"help"}
			for _, f := range flagsOf(c) {
				names = append(names, f.Names()[0])
			}
			_, help, _ := runHere(t, c.Name, "--help")
			require.ElementsMatch(t, names, append(matches(optionName, help), namedOptions(help)...))
			for _, args := range [][]string{{"help", c.Name}, {"h", c.Name}, {"--help", c.Name}} {
				_, same, _ := runHere(t, args...)
				require.Equal(t, help, same, args)
			}
		})
	}
	_, help, _ := runHere(t, "backup", "--help")
	require.Contains(t, help, "\nOPTIONS:\n   -f, --data ")
	require.Contains(t, help, "\n\n  Blobs:\n       --blobs ")
}

func TestTheGroupsHaveOnlyOptionsThatExist(t *testing.T) {
	var all []string
	for _, c := range app.AllCommands {
		for _, f := range flagsOf(c) {
			all = append(all, f.Names()[0])
		}
	}
	for _, g := range app.OptionGroups {
		require.Subset(t, all, strings.Fields(g.Names), g.Title)
	}
}

func TestAnUnknownOptionIsReportedWithTheClosestOne(t *testing.T) {
	for line, want := range map[string][2]string{
		"backup --blob x": {"--blob", "did you mean --blobs?"},
		"backup --xyz=1":  {"--xyz", "zodbrepl backup --help shows the options"},
		"backup -b":       {"-b", "zodbrepl backup --help shows the options"},
	} {
		code, _, stderr := runHere(t, strings.Fields(line)...)
		require.Equal(t, 2, code, line)
		require.Contains(t, stderr, "unknown option "+want[0]+"\n")
		require.Contains(t, stderr, "\n  next: "+want[1]+"\n")
	}
}
