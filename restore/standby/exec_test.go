package standby_test

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// server is the end of a command that starts a server, unless one runs: it has Data.fs open until the test removes
// that, or is killed. The command ends when the server has closed its output, and so holds the lock.
const server = `: $( (exec 9>>"$ZODBREPL_DATA.lock"; flock -n 9 || exit
	echo " $(exec sh -c 'echo $PPID')" >"$ZODBREPL_DATA.lock"; exec >/dev/null
	while test -e "$ZODBREPL_DATA" && kill -0 $PPID; do sleep 0.1; done) 2>/dev/null </dev/null &);`

func TestACommandThatStartsNoServerIsAFailure(t *testing.T) {
	for _, c := range []struct{ name, command, says string }{
		// Unlike ZEO, the shell may write the lock within the same tick of the file system's clock as the promotion.
		{"a server that ends, since its port is in use", `(exec 9>>"$ZODBREPL_DATA.lock"; flock 9
			echo " 1" >"$ZODBREPL_DATA.lock"); touch -t 203701010000 "$ZODBREPL_DATA.lock"`,
			"a process opened Data.fs and then exited"},
		// As a hook under the unit of watch: systemd ends the server with watch.
		{"a server in the service of this command", server, "belongs to the systemd service of this command"},
	} {
		t.Run(c.name, restoretest.Simulated(func(t *testing.T) {
			t.Setenv("SYSTEMD_EXEC_PID", strconv.Itoa(os.Getpid()))
			p := restoretest.Following(t)
			_, err := p.Promote(func(o *standby.PromoteOptions) { o.Exec = c.command })
			require.ErrorContains(t, err, "is promoted, but no ZEO server runs: ")
			require.ErrorContains(t, err, c.says)
			require.Equal(t, 1, fault.ExitCode(err))
			require.Equal(t, "the promotion stands", fault.Kept(err))
			require.Equal(t, node.Promoted, p.State().Role)
		}))
	}
}

func TestACommandThatFailsAfterItHasStartedTheServer(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		p := restoretest.Following(t)
		_, err := p.Promote(func(o *standby.PromoteOptions) {
			o.Exec = server + " exit 1 # hunter2"
		})
		require.ErrorContains(t, err, "serves it: the command of --exec failed")
		require.NotContains(t, fault.Explain(err), "hunter2")
		require.Equal(t, 1, fault.ExitCode(err))
	})
}

func TestTheServerStartsAlthoughNobodyReadsTheLog(t *testing.T) {
	for name, abandon := range map[string]func(r, w *os.File) error{
		"closed": func(r, _ *os.File) error { return r.Close() },
		"full": func(_, w *os.File) error {
			fd := int(w.Fd())
			for err := unix.SetNonblock(fd, true); err == nil; {
				_, err = unix.Write(fd, make([]byte, 4096))
			}
			return unix.SetNonblock(fd, false)
		},
	} {
		t.Run(name, restoretest.Simulated(func(t *testing.T) {
			p := restoretest.Following(t)
			r, w, err := os.Pipe()
			require.NoError(t, err)
			defer r.Close()
			defer w.Close()
			require.NoError(t, abandon(r, w))
			defer func(stderr *os.File) { os.Stderr = stderr }(os.Stderr)
			os.Stderr = w

			const talks = "timeout 20 echo starting || exit;"
			_, err = p.Promote(func(o *standby.PromoteOptions) { o.Exec = talks + server })
			require.NoError(t, err)
		}))
	}
}

// A watch gives way to a promotion that then fails. A service manager must start it again, or nobody would follow.
func TestAWatchThatGaveWayForNothingIsToBeStartedAgain(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		p := restoretest.Following(t)
		w := p.Start()
		require.Eventually(t, func() bool { return w.Log.Count("current") > 0 }, restoretest.WaitLimit,
			restoretest.WaitTick)
		intent, err := node.AnnouncePromotion(t.Context(), p.Data)
		require.NoError(t, err)
		require.Eventually(t, func() bool { // it has released the lock
			_, held, err := filestorage.LockHolder(p.Data)
			return err == nil && !held
		}, restoretest.WaitLimit, restoretest.WaitTick)
		require.NoError(t, intent.Close())
		err = w.End(t)
		require.ErrorIs(t, err, fault.Busy)
		require.NotEmpty(t, fault.Next(err))
		require.Equal(t, node.Standby, p.State().Role)
		require.FileExists(t, filepath.Join(filepath.Dir(p.Data), "Data.fs.index"))
	})
}
