package main

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/urfave/cli/v2"
	"go.yaml.in/yaml/v3"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/internal/fault"
)

func optionOfSetting(s app.Setting, command string) string {
	return app.FindCommand(command).OptionOf(s.Name)
}

// commandsOfSetting returns those that have the setting.
func commandsOfSetting(s app.Setting) (names []string) {
	for _, c := range app.AllCommands {
		if c.OptionOf(s.Name) != "" {
			names = append(names, c.Name)
		}
	}
	return names
}

func flagOfSetting(s app.Setting) cli.Flag {
	c := app.FindCommand(commandsOfSetting(s)[0])
	return app.FindFlag(flagsOf(c), c.OptionOf(s.Name))
}

func TestACommandDeclaresOnlySettingsThatExist(t *testing.T) {
	for _, c := range app.AllCommands {
		// Without the setting key, it would ship plain text.
		require.Equal(t, c.IsConfigurable() && app.FindFlag(flagsOf(c), "key") != nil, c.OptionOf("key") != "", c.Name)
		for word := range strings.FieldsSeq(c.Settings) {
			name, _, _ := strings.Cut(word, ":")
			require.Contains(t, app.SettingNames(), name, c.Name)
		}
	}
}

// The configuration is checked against the first command of each setting alone.
func TestEverySettingIsAnOptionOfOneType(t *testing.T) {
	for _, s := range app.Settings {
		types := map[string]bool{}
		for _, name := range commandsOfSetting(s) {
			f := app.FindFlag(flagsOf(app.FindCommand(name)), optionOfSetting(s, name))
			require.NotNil(t, f, "%s has no --%s", name, optionOfSetting(s, name))
			if n, ok := f.(app.Needed); ok {
				f = n.StringFlag
			}
			types[fmt.Sprintf("%T %t", f, isTimeFlag(f))] = true
		}
		require.Len(t, types, 1, s.Name)
	}
}

// fullExample returns the example with the settings that are behind a #.
func fullExample() string {
	return regexp.MustCompile(`(?m)^( *)# (- |[a-z-]+: [^ ])`).ReplaceAllString(exampleConfig, "$1$2")
}

// The example has every setting, some of them behind a #, and each is possible.
func TestTheExampleHasEverySetting(t *testing.T) {
	path := filepath.Join(t.TempDir(), "z.yaml")
	require.NoError(t, os.WriteFile(path, []byte(exampleConfig), 0o644))
	_, err := app.ReadConfig(path)
	require.NoError(t, err)

	require.NoError(t, os.WriteFile(path, []byte(fullExample()), 0o644))
	file, err := app.ReadConfig(path)
	require.NoError(t, err, fullExample())
	for _, s := range app.Settings {
		require.Contains(t, file.Storages[0].Settings, s.Name)
	}
}

func TestAWrongValueSaysWhatIsPossible(t *testing.T) {
	path := filepath.Join(t.TempDir(), "z.yaml")
	for line, want := range map[string]string{
		"max-age: 15":       `max-age: "15" is not valid: give a duration, such as 30s`,
		"prune: daily":      `prune: "daily" is not valid: give true or false`,
		"keep: {daily: 7d}": `keep-daily: "7d" is not valid: give a whole number, without a unit`,
		"min-free: 10%":     `min-free: "10%" is not valid: a percentage is not possible`,
		"nice: lowest":      "nice: ",
		"colour: red":       "there is no setting colour",
	} {
		require.NoError(t, os.WriteFile(path, []byte("storages:\n  main: {"+line+"}\n"), 0o644))
		_, err := app.ReadConfig(path)
		require.ErrorContains(t, err, want)
		require.NotEmpty(t, fault.Next(err), line)
	}
	var errs bytes.Buffer
	require.Equal(t, 2, run([]string{"zodbrepl", "backup", "--hook-timeout", "1x"}, &errs, &errs))
	require.Contains(t, errs.String(), `"1x" for flag -hook-timeout: give a duration, such as 30s`)
}

func TestTheCheckOfTheConfigurationWarnsOfWhatIsHardlyMeant(t *testing.T) {
	dir := t.TempDir()
	path, repo := filepath.Join(dir, "z.yaml"), filepath.Join(dir, "repo")
	require.NoError(t, os.Mkdir(repo, 0o755))
	require.NoError(t, os.Symlink(repo, filepath.Join(dir, "link")))
	for databases, want := range map[string]string{
		"": "no database is configured",
		"a: {data: DIR/a.fs, repository: DIR/repo}":               "",
		"a: {data: DIR/a.fs}":                                     "a has neither repository nor from",
		"a: {repository: DIR/repo, prune: true}":                  "prune of a: it needs a retention",
		"a: {repository: DIR/repo, prune: true, keep: {last: 3}}": "",
		"a: {repository: DIR/repo, prune-targets: true}": "prune-targets of a: it needs a " +
			"retention policy",
		"a: {data: DIR/a.fs, repository: sftp://bms1/r}":                         "backup needs a directory",
		"a: {from: /r, serve-http: 1}; b: {from: /q}":                            "a and b differ in serve-http",
		"a: {from: /r, max-age: -1s}":                                            "the time is negative",
		"a: {from: repo}":                                                        "from of a: repo is not an absolute",
		"a: {data: sftp://bms1/a.fs, from: sftp://bms1/repo}":                    "",
		"a: {from: /r, zeo: ':1'}; b: {from: /q, zeo: ':1'}":                     "zeo of b: zeo of a has the same",
		"a: {repository: DIR/repo, targets: [DIR/none]}":                         "targets of a: stat DIR/none",
		"a: {repository: DIR/repo, targets: [DIR/link]}":                         "inside the repository",
		"a: {repository: DIR/repo}; b: {repository: DIR/repo/}":                  "is also used by a",
		"a: {repository: DIR/repo}; b: {repository: DIR/repo/../repo}":           "is also used by a",
		"a: {repository: DIR/repo}; b: {repository: DIR/link}":                   "is also used by a",
		"a: {data: DIR/repo/a.fs, from: /r}; b: {data: DIR/link/a.fs, from: /r}": "is also used by a",
	} {
		content := "storages: {}\n"
		if databases != "" {
			content = "storages:\n  " + strings.ReplaceAll(databases, "; ", "\n  ")
		}
		require.NoError(t, os.WriteFile(path, []byte(strings.ReplaceAll(content, "DIR", dir)), 0o644))
		file, err := app.ReadConfig(path)
		require.NoError(t, err)
		warnings := ""
		for _, o := range app.Oddities(t.Context(), file) {
			warnings += o.Text + "\n"
		}
		if want == "" {
			require.Empty(t, warnings, content)
		}
		require.Contains(t, warnings, strings.ReplaceAll(want, "DIR", dir), content)
	}
}

// Whatever a file holds, it is read, or refused with the place of the fault.
func FuzzConfiguration(f *testing.F) {
	f.Add([]byte(exampleConfig))
	f.Add([]byte(fullExample()))
	f.Add([]byte("codec: zstd\nstorages:\n  main: &a {data: /x, keep: {last: 3}}\n  other: *a\n"))
	f.Add([]byte("a: &a [*a]\n"))
	f.Add([]byte("? [a]\n: b\n"))
	f.Add([]byte("storages: {a: {targets: ['sftp://x:y@z/?keep-last=1'], full: {at: 25:00-}, keep: {within: 1y}}}"))
	names := app.SettingNames()
	placed := regexp.MustCompile(`^z\.yaml:[1-9]\d*:[1-9]\d*: `)
	f.Fuzz(func(t *testing.T, content []byte) {
		file, err := config.Parse("z.yaml", content, names)
		if err == nil {
			for _, s := range file.Storages {
				for _, v := range s.Settings {
					require.NotEmpty(t, v.Values)
				}
			}
			err = cmp.Or(app.ExpandFile(file), app.CheckValues(file))
		}
		if err == nil {
			return
		}
		require.ErrorIs(t, err, fault.Usage)
		var doc yaml.Node
		if d := yaml.NewDecoder(bytes.NewReader(content)); d.Decode(&doc) == nil && d.Decode(&doc) == io.EOF {
			require.Regexp(t, placed, err.Error())
		}
	})
}

// A live backup prunes for months, and the status page shows what the next prune keeps.
func TestAServicePrunesByTheConfigurationAsItIsNow(t *testing.T) {
	path := filepath.Join(t.TempDir(), "z.yaml")
	keep := func(last string) {
		content := "storages: {main: {data: /x/Data.fs, repository: /r, keep: {last: " + last + "}}}"
		require.NoError(t, os.WriteFile(path, []byte(content), 0o644))
	}
	keep("3")
	r, err := app.NewRequest(t.Context(), []string{"zodbrepl", "backup", "--live", "--config", path}, io.Discard,
		io.Discard)
	require.NoError(t, err)
	for last, text := range map[int]string{30: "30", 300: "300"} {
		keep(text)
		next, err := nextPrune(r.Options.Shared())
		require.NoError(t, err)
		require.Equal(t, last, next.Keep.Last)
	}
	keep("none")
	_, err = nextPrune(r.Options.Shared())
	require.ErrorIs(t, err, fault.Usage, "a file that cannot be read is no permission to prune as before")
}

func TestAProcessHasOneNodeName(t *testing.T) {
	t.Setenv("ZODBREPL_NODE_NAME", "")
	path := filepath.Join(t.TempDir(), "z.yaml")
	request := func(content string, args ...string) (*app.Request, error) {
		require.NoError(t, os.WriteFile(path, []byte(content), 0o644))
		return app.NewRequest(t.Context(), append([]string{"zodbrepl", "verify", "--config", path}, args...),
			io.Discard, io.Discard)
	}
	const two = "storages: {a: {repository: /a}, b: {repository: /b}}\n"
	r, err := request(two + "node-name: zeo-0")
	require.NoError(t, err)
	for _, o := range []app.Options{r.Options, r.Jobs[0].Options, r.Jobs[1].Options} {
		require.Equal(t, "zeo-0", o.Shared().NodeName)
	}
	_, err = request("storages: {a: {repository: /a, node-name: zeo-0}}")
	require.ErrorContains(t, err, "one name for all databases")
	for _, name := range []string{"", "-a", "a/b", "a b", strings.Repeat("a", 65)} {
		_, err = request(two, "--node-name", name)
		require.ErrorContains(t, err, "give 1 to 64 letters", name)
	}
}
