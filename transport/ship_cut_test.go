package transport

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
)

// inFlight is the number of bytes of a file that a target sends at most before they are acknowledged.
const inFlight = 128 * 32 << 10

// changing are the requests that change something on the other host.
var changing = []string{"open", "write", "setstat", "fsetstat", "fsync", "rename", "posix-rename", "hardlink", "mkdir",
	"remove", "close"}

// The connection breaks once at every request that changes something: before the request is done, and after it, when
// the answer is lost. The same run sends everything, or the next one when the run died with the connection.
func TestAConnectionThatBreaksAtAnyRequestLosesNothing(t *testing.T) {
	m := newMaster(t)
	m.backup()
	m.backup()
	total := stored(m.increments())
	all := sshtest.Options{}
	none := sshtest.Options{Without: []string{"posix-rename@openssh.com", "fsync@openssh.com"}}
	for i, c := range []struct {
		name     string
		o        sshtest.Options
		verdict  sshtest.Verdict
		patience time.Duration
	}{
		{"after it was done, and the run continues", all, sshtest.CutAfter, 0},
		{"before it is done, and the run dies", all, sshtest.CutBefore, noPatience},
		{"after it was done, by a server without extensions, and the run continues", none, sshtest.CutAfter, 0},
		{"before it is done, by a server without extensions, and the run dies", none, sshtest.CutBefore, noPatience},
	} {
		t.Run(c.name, func(t *testing.T) {
			m.t = t
			h := newOtherHost(t, c.o)
			twice := int64(0)
			n, step := 1, testkit.Size(11+i, 1)
			for ; ; n += step {
				emptied(t, h.Dir)
				h.Reset()
				rule, happened := sshtest.OnceAt(n, c.verdict, changing...)
				h.SetRule(neverAgain(t, rule))
				first, err := m.shipTo(h, c.patience)
				if !happened.Load() {
					require.NoError(t, err)
					break
				}
				sent := first.Sent
				if err != nil {
					require.Equal(t, noPatience, c.patience, "cut %d: the run must continue: %v", n, err)
					usable(t, h.Dir)
					second, err := m.shipTo(h, 0)
					require.NoError(t, err, "cut %d", n)
					sent += second.Sent
				}
				m.arrived(h)
				require.GreaterOrEqual(t, sent, total)
				twice += sent - total
			}
			require.Greater(t, n, 2*3*4, "two increments of three files, each opened, written, closed and renamed")
			t.Logf("%d cuts; %d bytes travelled twice, of %d each time", (n-1)/step, twice, total)
			if !testing.Short() { // what is under way at a cut depends on the order of concurrent requests
				require.LessOrEqual(t, twice, 8*total, "at most while the files were opened and written")
			}
		})
	}
}

// neverAgain is a rule that also requires that no byte is written which a data file has had. It is for files that
// take one write, and so have no holes.
func neverAgain(t *testing.T, rule sshtest.Rule) sshtest.Rule {
	var mu sync.Mutex
	had := make(map[string]int64)
	return func(r sshtest.Request) sshtest.Verdict {
		mu.Lock()
		defer mu.Unlock()
		if fi, err := os.Stat(r.Path); err == nil && strings.Contains(r.Path, "fsz.") {
			had[r.Path] = max(had[r.Path], fi.Size())
		}
		if r.Op == "write" && r.Offset < had[r.Path] {
			t.Errorf("%s is written at %d, and had %d bytes", r.Path, r.Offset, had[r.Path])
		}
		return rule(r)
	}
}

// onFilesOf limits the rule to a file and the temporary files of that name.
func onFilesOf(name string, rule sshtest.Rule) sshtest.Rule {
	return func(r sshtest.Request) sshtest.Verdict {
		if strings.Contains(r.Path+r.NewPath, name) {
			return rule(r)
		}
		return sshtest.Pass
	}
}

// emptied removes the files in a directory.
func emptied(t *testing.T, dir string) {
	t.Helper()
	for name := range tree(t, dir) {
		require.NoError(t, os.Remove(filepath.Join(dir, name)))
	}
}

// The connection breaks again and again, in the middle of a packet.
func TestALargeFileOverAConnectionThatBreaksAgainAndAgain(t *testing.T) {
	m := newMaster(t)
	inc := m.backupMuch(testkit.Size(3<<20, 12<<20))
	for _, patience := range []bool{true, false} {
		t.Run(fmt.Sprint("the run continues: ", patience), func(t *testing.T) {
			m.t = t
			h := newOtherHost(t, sshtest.Options{})
			p := sshtest.NewProxy(t, h.Addr)
			h.home.TrustAt(p.Addr, h.Server)
			every := testkit.Size[int64](512<<10, 2<<20) + 12345
			cuts, sent := 0, int64(0)
			h.SetRule(func(r sshtest.Request) sshtest.Verdict {
				if r.Op == "open" && strings.Contains(r.Path, inc.File+".") && cuts < 5 { // a new beginning
					cuts++
					p.CutAfter(every)
				}
				return sshtest.Pass
			})
			for runs := 0; ; runs++ {
				wait := noPatience
				if patience {
					wait = 0
				}
				res, err := m.shipVia(h, p.Addr, wait)
				sent += res.Sent
				if err == nil {
					break
				}
				require.False(t, patience, "%v", err)
				require.Less(t, runs, 20, "no progress: %v", err)
				usable(t, h.Dir)
			}
			require.Equal(t, 5, cuts)
			const small = 10_000 // the entries and the .dat
			twice := h.Written() - inc.Entry.Data.StoredSize
			t.Logf("%d bytes in %d pieces: %d bytes arrived twice, and %d more were under way",
				inc.Entry.Data.StoredSize, cuts+1, twice, sent-h.Written())
			require.Less(t, twice, int64(cuts)*inFlight+small, "more than what was under way")
			m.same(h.Dir)
		})
	}
}

func TestShipResumesWhenTheServerHasRestarted(t *testing.T) {
	m := newMaster(t)
	inc := m.backupMuch(testkit.Size(1<<20, 6<<20))
	first := inc.Entry.Name.String()
	m.backup()
	for _, at := range []struct {
		name string
		rule sshtest.Rule
	}{
		{"in the middle of a data file", sshtest.AfterBytes(inc.Entry.Data.StoredSize/2, sshtest.CutBefore)},
		{"in the middle of an entry", onFilesOf(first, sshtest.When(sshtest.CutBefore, "write"))},
		{"while a data file gets its name", onFilesOf(inc.File, sshtest.When(sshtest.CutAfter, "hardlink"))},
		{"while an entry gets its name", onFilesOf(first, sshtest.When(sshtest.CutAfter, "hardlink"))},
		{"while it makes a file durable", sshtest.When(sshtest.CutBefore, "fsync")},
	} {
		t.Run(at.name, func(t *testing.T) {
			m.t = t
			h := newOtherHost(t, sshtest.Options{})
			died := make(chan struct{})
			var once atomic.Bool
			h.SetRule(func(r sshtest.Request) sshtest.Verdict {
				if v := at.rule(r); v != sshtest.Pass && once.CompareAndSwap(false, true) {
					go func() { // not from within the server
						h.Stop()
						close(died)
					}()
					return v
				}
				return sshtest.Pass
			})
			go func() {
				<-died
				h.Restart()
			}()
			_, err := m.shipTo(h, 0)
			require.NoError(t, err)
			<-died
			h.SetRule(nil)
			m.arrived(h)
			const small = 10_000 // entries and .dat
			twice := h.Written() - stored(m.increments())
			t.Logf("%d bytes arrived twice, with the small files", max(0, twice))
			require.Less(t, twice, int64(inFlight)+small)
		})
	}
}

// When the server fails or refuses a request, the error names it, and a later run completes the target.
func TestAServerThatFailsOnceIsNamedAndServedLater(t *testing.T) {
	m := newMaster(t)
	m.backup()
	data := m.increments()[0].File
	for _, c := range []struct {
		name string
		rule sshtest.Rule
		says string
	}{
		{"a write fails", onFilesOf(data, sshtest.Refuse(sshtest.Failure, "write")), "Failure"},
		{"a write is not permitted", sshtest.Refuse(sshtest.PermissionDenied, "write"), "cannot be written"},
		{"a file cannot be opened", onFilesOf(".fsz", sshtest.Refuse(sshtest.PermissionDenied, "open")),
			"cannot be written"},
		{"a link fails", onFilesOf(data, sshtest.Refuse(sshtest.Failure, "hardlink")), "Failure"},
		{"a link is not permitted", onFilesOf(data, sshtest.Refuse(sshtest.PermissionDenied, "hardlink")),
			"permission denied"},
		{"fsync fails", sshtest.Refuse(sshtest.Failure, "fsync"), "Failure"},
		{"the disk is full", sshtest.Full(500), "is full"},
		{"the last write is short, and the server reports success",
			onFilesOf(".fsz", sshtest.When(sshtest.Lie(100), "write")), "100 bytes arrived"},
	} {
		t.Run(c.name, func(t *testing.T) {
			m.t = t
			h := newOtherHost(t, sshtest.Options{Rule: c.rule})
			_, err := m.shipTo(h, 0)
			require.ErrorContains(t, err, c.says)
			require.ErrorContains(t, err, h.Addr)
			usable(t, h.Dir)
			require.Empty(t, increments(t, backend.Dir(h.Dir)))
			opened := slices.DeleteFunc(h.Requests(), func(r sshtest.Request) bool { return r.Op != "init" })
			require.Len(t, opened, 1, "a permanent failure was tried again")
			h.SetRule(nil)
			m.mustShipTo(h)
		})
	}
}

// ship looks for them at its first contact with a target, and whenever it has sent a full.
func TestTemporaryFilesThatNoRunResumesAreRemoved(t *testing.T) {
	m, dir := newMaster(t), backend.Dir(t.TempDir())
	m.backup()
	m.ship(string(dir))
	own := route{repo: m.repo, host: hostname(t)}
	now, old := time.Now(), time.Now().Add(-8*24*time.Hour)
	files := []struct {
		name    string
		written time.Time
		stays   bool
	}{
		{"2024-01-01-00-00-00.fsz.abc." + own.source() + ".tmp", now, false}, // everything was sent
		{"2024-01-01-00-00-00.fsz.abc.0123456789abcdef.tmp", old, false},
		{"2024-01-01-00-00-01.fsz.abc.0123456789abcdef.tmp", now, true}, // of another host, which is shipping
		{"2024-01-01-00-00-01.dat.tmp", old, false},
		{"log/00001-0000000007.0123456789abcdef.new.tmp", now, false}, // who makes it begins again
		{"log/00001-0000000007.abc.0123456789abcdef.tmp", old, false},
		{"log/00001-0000000008.abc.0123456789abcdef.tmp", now, true}, // of another host, which is shipping
		{"2024-01-01-00-00-02.fsz", old, true},
		{"notes.tmp", old, true},
		{"tmp.tmp", old, true},
	}
	for _, f := range files {
		require.NoError(t, os.WriteFile(dir.Path(f.name), []byte("x"), 0o644))
		require.NoError(t, os.Chtimes(dir.Path(f.name), f.written, f.written))
	}
	there := func() (n int) {
		for _, f := range files {
			if _, err := os.Stat(dir.Path(f.name)); err == nil {
				n++
			}
		}
		return n
	}
	m.backup()
	m.ship(string(dir))
	require.Equal(t, len(files), there(), "a delta is no reason to list the target")
	m.backup(full)
	m.ship(string(dir))
	for _, f := range files {
		_, err := os.Stat(dir.Path(f.name))
		require.Equal(t, f.stays, err == nil, f.name)
	}
}

func hostname(t *testing.T) string {
	t.Helper()
	host, err := os.Hostname()
	require.NoError(t, err)
	return history.Printable(host)
}
