package main

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
)

func TestEachOutageOfADirectoryIsNotifiedAndItsEndToo(t *testing.T) {
	for name, c := range map[string]struct {
		dir        string
		mountPoint bool // an empty directory stays, and is hidden later
	}{
		"of Data.fs": {"site", false}, "of Data.fs, a mount point": {"site", true},
		"of the repository": {"repo", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			for _, dir := range []string{"site", "repo", "under"} {
				require.NoError(t, os.Mkdir(dir, 0o755))
			}
			require.NoError(t, grow("site/Data.fs", true, 3, 300, "", false))
			r := newReceiver(t)
			events := func() []string {
				zodbreplHere("backup", "-f", "site/Data.fs", "-r", "repo", "--webhook", r.URL)
				return slices.Collect(maps.Keys(r.notifications(t)))
			}
			require.Empty(t, events())
			for range 2 {
				require.NoError(t, os.Rename(c.dir, "away"))
				if c.mountPoint {
					require.NoError(t, os.Rename("under", c.dir))
				}
				require.Equal(t, []string{"failure"}, events())
				require.Empty(t, events())
				if c.mountPoint {
					require.NoError(t, os.Rename(c.dir, "under"))
				}
				require.NoError(t, os.Rename("away", c.dir))
				require.Equal(t, []string{"recovery"}, events())
				require.Empty(t, events())
			}
		})
	}
}

func TestOnePingForSeveralDatabasesReportsSuccessOnlyForAll(t *testing.T) {
	r, config := newReceiver(t), databases(t, "a", "b", "c")
	t.Setenv("ZODBREPL_CONFIG", config)
	success(t, "backup", "--ping", r.URL+"/x")
	got, _ := r.take()
	require.Equal(t, []string{"POST /x/start", "POST /x"}, got)

	require.NoError(t, os.Remove(filepath.Join(filepath.Dir(config), "a.fs")))
	failure(t, "backup", "--ping", r.URL+"/x")
	got, _ = r.take()
	require.Equal(t, []string{"POST /x/start", "POST /x/1"}, got)
}

func TestAPreflightTriesEveryNotification(t *testing.T) {
	r, config := newReceiver(t), databases(t, "a")
	t.Setenv("ZODBREPL_CONFIG", config)
	seen := filepath.Join(t.TempDir(), "seen")
	t.Setenv("ZODBREPL_WEBHOOK", r.URL+"/hook")
	t.Setenv("ZODBREPL_NOTIFY", "echo $ZODBREPL_RESULT_EVENT >>"+seen)
	t.Setenv("ZODBREPL_PING_BACKUP", r.URL+"/backup")
	t.Setenv("ZODBREPL_PING_DRILL", r.URL+"/drill")
	success(t, "check", "--preflight", "--min-free", "1")
	got, body := r.take()
	require.Equal(t, []string{"POST /hook", "POST /backup/log", "POST /drill/log"}, got)
	require.NoError(t, checkJSON("notify", []byte(body[0])))
	events, err := os.ReadFile(seen)
	require.NoError(t, err)
	require.Equal(t, "test\n", string(events))

	nobody := "http://" + testkit.FreeAddress(t) + "/" + secret
	for option, value := range map[string]string{"--webhook": nobody, "--ping": nobody, "--notify": "exit 1"} {
		out := failure(t, "check", "--preflight", option, value)
		require.Regexp(t, "^ZODBREPL CRITICAL - the "+option[2:]+"( command)? has failed", out)
		require.NotContains(t, out, secret)
	}
}
