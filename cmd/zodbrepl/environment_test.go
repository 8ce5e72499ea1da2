package main

import (
	"bytes"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/config"
)

func variableOf(s app.Setting) string {
	return "ZODBREPL_" + strings.ToUpper(strings.ReplaceAll(s.Name, "-", "_"))
}

func TestEverySettingCanComeFromAFile(t *testing.T) {
	t.Chdir(t.TempDir())
	example, err := config.Parse("example", []byte(fullExample()), app.SettingNames())
	require.NoError(t, err)
	for _, s := range app.Settings {
		want := example.Storages[0].Settings[s.Name].Values
		require.NoError(t, os.WriteFile(s.Name, []byte(strings.Join(want, "\r\n")+"\r\n"), 0o600))
		t.Setenv(variableOf(s)+"_FILE", s.Name)
		if s.Name == "key" { // the file is the key
			want = []string{s.Name}
		}
		_, got := s.InEnvironment()
		require.Equal(t, want, got)
	}
	require.Empty(t, app.MisspeltVariables())
}

func TestAWrongFileOfAVariableIsAnErrorWithoutItsContent(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("ZODBREPL_DATA", "Data.fs")
	t.Setenv("ZODBREPL_REPOSITORY", "repo")
	for _, c := range []struct{ name, path, content, want string }{
		{"WEBHOOK", "f", " \n", "is empty"},
		{"WEBHOOK", "hush", "", "no such file"},
		{"WEBHOOK", ".", "", "not a regular file"},
		{"WEBHOOK", "f", "hush\x00", "not a text file"},
		{"WEBHOOK", "f", strings.Repeat("hush", 65536), "more than 65536 bytes"},
		{"CODEC", "f", "hush", "not valid"},
		{"HTTP", "f", "hush", "not valid"},
		{"TARGETS", "f", "hush://x", "not valid"},
	} {
		t.Run(c.name+" "+c.want, func(t *testing.T) {
			require.NoError(t, os.WriteFile("f", []byte(c.content), 0o600))
			t.Setenv("ZODBREPL_"+c.name+"_FILE", c.path)
			for _, line := range []string{"zodbrepl backup", "zodbrepl config check"} {
				var out bytes.Buffer
				require.Equal(t, 2, run(strings.Fields(line), &out, &out))
				require.Regexp(t, c.name+"_FILE: .*"+c.want, out.String())
				require.NotContains(t, out.String(), "hush")
			}
		})
	}
}

func TestOptionsSettingsAndVariablesHaveOneSyntax(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("HOME", "/h")
	for _, c := range [][3]string{
		{"targets", "~/a, /b", "/h/a /b"}, {"targets", "a,b", "a,b"}, {"master-address", "a,b", "a b"},
		{"http-names", "a , b", "a b"}, {"http-names", "[::1]", "[::1]"}, {"blobs", "~/b", "/h/b"},
		{"prune", "Yes", "true"}, {"full-above", "50%", "50"}, {"max-lag", "1 day", "24h0m0s"},
		{"log-level", "WARNING", "warn"}, {"nice", "Idle", "idle"}, {"notify", "~/x ${NONE}, y", "~/x ${NONE}, y"},
	} {
		for _, s := range app.Settings {
			if s.Name != c[0] {
				continue
			}
			check := func(line, variable string, args ...string) {
				require.NoError(t, os.WriteFile("z", []byte("data: /d\nrepository: /r\n"+line), 0o600))
				t.Setenv(variableOf(s), variable)
				l, err := app.Parse(append([]string{"zodbrepl", "backup", "--config=z"}, args...), io.Discard,
					io.Discard)
				require.NoError(t, err)
				v, err := l.Command.NewValues(l.Given...)
				require.NoError(t, err)
				_, err = v.Configure()
				require.NoError(t, err)
				require.Equal(t, c[2], v.Text(optionOfSetting(s, "backup")), "%q %q %q", line, variable, args)
			}
			check("", c[1])
			check(s.Name+": '"+c[1]+"'", "")
			check("", "", "--"+optionOfSetting(s, "backup")+"="+c[1])
		}
	}
}

func TestTheKindOfEverySettingIsThatOfItsOption(t *testing.T) {
	for _, s := range app.Settings {
		f := flagOfSetting(s)
		_, placeholder := app.UsageOf(f)
		require.Equal(t, isTimeFlag(f), app.HasWord(app.DurationSettings, s.Name), s.Name)
		require.Equal(t, placeholder == "AGE", app.HasWord(app.AgeSettings, s.Name), s.Name)
		require.Equal(t, app.HasWord("DIR FILE PATH DATA.FS REPOSITORY TARGET", placeholder) ||
			app.HasWord("zeo python", s.Name), s.IsPath(), s.Name)
	}
}
