package main

import (
	"bytes"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/config"
)

func TestEverySettingCanComeFromAFile(t *testing.T) {
	t.Chdir(t.TempDir())
	example, err := config.Parse("example", []byte(fullExample()), settingNames())
	require.NoError(t, err)
	for _, s := range settings {
		want := example.Storages[0].Settings[s.name].Values
		require.NoError(t, os.WriteFile(s.name, []byte(strings.Join(want, "\r\n")+"\r\n"), 0o600))
		t.Setenv(s.variableName()+"_FILE", s.name)
		if s.name == "key" { // the file is the key
			want = []string{s.name}
		}
		_, got := s.inEnvironment()
		require.Equal(t, want, got)
	}
	require.Empty(t, misspeltVariables())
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
		{"WEBHOOK", "f", strings.Repeat("hush", maxValueFile), "more than 65536 bytes"},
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
		{"targets", "~/a, /b", "/h/a /b"}, {"targets", "a,b", "a b"}, {"master-address", "a,b", "a b"},
		{"http-names", "a , b", "a b"}, {"http-names", "[::1]", "[::1]"}, {"blobs", "~/b", "/h/b"},
		{"prune", "Yes", "true"}, {"full-above", "50%", "50"}, {"max-lag", "1 day", "24h0m0s"},
		{"log-level", "WARNING", "warn"}, {"nice", "Idle", "idle"}, {"notify", "~/x ${NONE}, y", "~/x ${NONE}, y"},
	} {
		for _, s := range settings {
			if s.name != c[0] {
				continue
			}
			check := func(line, variable string, args ...string) {
				require.NoError(t, os.WriteFile("z", []byte("data: /d\nrepository: /r\n"+line), 0o600))
				t.Setenv(s.variableName(), variable)
				l, err := parse(append([]string{"zodbrepl", "backup", "--config=z"}, args...), io.Discard, io.Discard)
				require.NoError(t, err)
				v, err := l.command.newValues(l.given...)
				require.NoError(t, err)
				_, err = v.configure()
				require.NoError(t, err)
				require.Equal(t, c[2], v.text(s.option("backup")), "%q %q %q", line, variable, args)
			}
			check("", c[1])
			check(s.name+": '"+c[1]+"'", "")
			check("", "", "--"+s.option("backup")+"="+c[1])
		}
	}
}

func TestTheKindOfEverySettingIsThatOfItsOption(t *testing.T) {
	for _, s := range settings {
		f := s.flag()
		usage, placeholder := usageOf(f)
		require.Equal(t, isTimeFlag(f), hasWord(durationSettings, s.name), s.name)
		require.Equal(t, placeholder == "AGE", hasWord(ageSettings, s.name), s.name)
		require.Equal(t, placeholder == "AGE", strings.Contains(usage, inMonths), s.name)
		require.Equal(t, hasWord("DIR FILE PATH DATA.FS REPOSITORY TARGET", placeholder) ||
			hasWord("zeo python", s.name), s.isPath(), s.name)
	}
}
