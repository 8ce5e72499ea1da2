//go:build interop

package exclusive

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestANameIsGivenWhenItsBytesAreOnDisk looks at the order of the system calls.
func TestANameIsGivenWhenItsBytesAreOnDisk(t *testing.T) {
	for _, c := range []struct{ name, server string }{{"directory", ""}, {"OpenSSH", openSSH(t, "")},
		{"OpenSSH with a plain rename", openSSH(t, "hardlink")}} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			shared, log := filepath.Join(t.TempDir(), "shared"), filepath.Join(t.TempDir(), "trace")
			require.NoError(t, os.WriteFile(shared, make([]byte, counterSize+1), 0o600))
			where := dir
			if c.server != "" {
				where = url(dir)
			}
			role, err := json.Marshal(racer{Where: where, Server: c.server, Shared: shared, Of: 1, Rounds: 1})
			require.NoError(t, err)
			cmd := exec.Command("strace", "-D", "-f", "-y", "-o", log,
				"-e", "trace=write,pwrite64,fsync,link,linkat,mkdirat,mkdir",
				os.Args[0])
			cmd.Env = append(os.Environ(), raceRole+"="+string(role))
			out, err := cmd.CombinedOutput()
			require.NoError(t, err, "%s", out)
			trace, err := os.ReadFile(log)
			require.NoError(t, err)

			entry := regexp.QuoteMeta(filepath.Join(dir, entryName(0)))
			above, root := regexp.QuoteMeta(filepath.Join(dir, "log")), regexp.QuoteMeta(dir)
			first := func(pattern string) int {
				found := regexp.MustCompile(pattern).FindIndex(trace)
				require.NotNil(t, found, "no %s in\n%s", pattern, trace)
				return found[0]
			}
			written := first(`write(64)?\(\d+<` + entry + `\.[0-9a-f]{16}\.new\.tmp>`)
			synced := first(`fsync\(\d+<` + entry + `\.[0-9a-f]{16}\.new\.tmp>`)
			named := first(`link(at)?\(.*00001-0000000000"`)
			require.Less(t, written, synced)
			require.Less(t, synced, named)
			require.Less(t, named, first(`fsync\(\d+<`+above+`>`), "the name is durable")
			require.Less(t, named, first(`fsync\(\d+<`+root+`>`), "the name of its directory is durable")
		})
	}
}
