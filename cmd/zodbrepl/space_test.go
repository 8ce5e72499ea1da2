package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/fixtures"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/internal/testing/sshtest"
)

const (
	chainBytes  = 200 << 10 // about the size of Data.fs, and of each full backup
	testMinFree = 1 << 20
)

// tightSite is a master with a chain for each of some nights, on disks whose free space a test sets.
type tightSite struct {
	t      *testing.T
	clock  time.Time
	target string // as it is configured
	dir    string // of the target
	server *sshtest.Server
}

func newTightSite(t *testing.T, nights int, overSFTP bool) *tightSite {
	s := &tightSite{t: t, clock: time.Date(2024, 3, 1, 1, 0, 0, 0, time.UTC), dir: t.TempDir()}
	if s.target = s.dir; overSFTP {
		s.server = sshtest.Start(t, sshtest.Options{Dir: s.dir})
		home := sshtest.NewHome(t)
		home.Trust(s.server)
		home.AddKey("id_ed25519", s.server.Key)
		s.target = s.server.URL(s.dir)
	}
	inEmptyDirectory(t, "site", "repo", "scratch")
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	s.configure("")

	plain, err := os.ReadFile(filepath.Join(sources, "fixtures/data/plain.fs"))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile("site/Data.fs", plain, 0o640))
	for s.size("site/Data.fs") < chainBytes {
		s.commit(20 << 10)
	}
	for range nights {
		s.nextDay()
		s.commit(100)
		s.run(0, "backup --full")
	}
	return s
}

func (s *tightSite) configure(settings string) {
	text := fmt.Sprintf("data: %s\nrepository: %s\ntargets: ['%s']\nmin-free: 1M\nmin-free-for: 1h\nnice: none\n%s",
		site.Absolute("site/Data.fs"), site.Absolute("repo"), s.target, settings)
	require.NoError(s.t, os.WriteFile("site.yaml", []byte(text), 0o600))
	s.t.Setenv("ZODBREPL_CONFIG", site.Absolute("site.yaml"))
}

// commit adds a pickle of random bytes.
func (s *tightSite) commit(size int) {
	g, err := fixtures.Open("site/Data.fs", fixtures.Options{NoSync: true})
	require.NoError(s.t, err)
	defer g.Close()
	text := make([]byte, size)
	_, _ = rand.Read(text)
	record := binary.LittleEndian.AppendUint32([]byte("\x80\x03cpersistent\nPersistent\n.\x80\x03B"), uint32(size))
	txn := g.Begin("", "", nil)
	txn.Store(5000, append(append(record, text...), '.'))
	require.NoError(s.t, txn.Vote())
	_, err = txn.Finish()
	require.NoError(s.t, err)
}

func (s *tightSite) nextDay() {
	s.clock = s.clock.AddDate(0, 0, 1)
	s.t.Setenv("ZODBREPL_NOW", s.clock.Format(time.RFC3339))
}

func (s *tightSite) run(code int, line string) string {
	s.t.Helper()
	return said(s.t, code, line)
}

func (s *tightSite) size(paths ...string) (sum int64) {
	for _, path := range paths {
		_ = filepath.WalkDir(path, func(_ string, e fs.DirEntry, err error) error { // files come and go
			if err == nil && e.Type().IsRegular() {
				if fi, err := e.Info(); err == nil {
					sum += fi.Size()
				}
			}
			return nil
		})
	}
	return sum
}

// disk puts some directories on a disk with that much free space now. It returns the size, which a test may change.
func (s *tightSite) disk(free int64, dirs ...string) *atomic.Int64 {
	size := new(atomic.Int64)
	size.Store(s.size(dirs...) + free)
	measure := func() (int64, int64) { return size.Load(), size.Load() - s.size(dirs...) }
	s.t.Cleanup(diskspace.Simulate(measure, dirs...))
	return size
}

func (s *tightSite) fulls(dir string) []string {
	names, err := filepath.Glob(dir + "/*.fsz")
	require.NoError(s.t, err)
	return names
}

func (s *tightSite) remove(files ...string) {
	for _, f := range files {
		require.NoError(s.t, os.Remove(f))
	}
}

// stepWith returns the arguments of the printed command that has a word.
func (s *tightSite) stepWith(printed, word string) string {
	s.t.Helper()
	match := regexp.MustCompile(`zodbrepl (prune -r \S+ ` + word + `[^(\n]*)`).FindStringSubmatch(printed)
	require.NotNil(s.t, match, printed)
	return strings.ReplaceAll(match[1], "'", "")
}

func TestHealingOfOlderChainsLeavesTheReserveAndEndsWithTheShortage(t *testing.T) {
	for name, c := range map[string]struct {
		copy   string
		shares []string // its disk
		chains int64    // that the reserve has, besides min-free
	}{
		"the repository beside Data.fs": {"repo", []string{"site"}, 2},
		"the repository alone":          {"repo", nil, 1},
		"a target":                      {"", nil, 1},
		"a target beside both":          {"", []string{"site", "repo"}, 3},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTightSite(t, 4, false)
			dir := cmp.Or(c.copy, s.dir)
			one := s.size("site/Data.fs")
			s.remove(s.fulls(dir)[:3]...)
			size := s.disk(testMinFree+c.chains*one+one*3/2, append(c.shares, dir)...)

			s.nextDay()
			s.run(0, "backup")
			require.Len(t, s.fulls(dir), 2, "one of three fits")
			require.Regexp(t, `(?s)has lost 2 files of older backups.*is put off.*--keep-last`, s.run(1, "check"))
			require.Contains(t, s.run(6, "verify"), "is put off")
			s.run(0, "ship")
			s.run(1, "check")
			require.Len(t, s.fulls(dir), 2)

			size.Add(3 * one)
			s.nextDay()
			s.run(0, "backup")
			require.Len(t, s.fulls(dir), 4)
			s.run(0, "check") // and not a warning of repeated damage
		})
	}
}

func TestEachPruneOfAHealingThatIsPutOffEndsItsWarning(t *testing.T) {
	for _, option := range []string{"--keep-last", "--orphans"} {
		t.Run(option, func(t *testing.T) {
			s := newTightSite(t, 4, false)
			s.configure("keep-within: 1y")
			s.remove(s.fulls("repo")[:2]...)
			s.disk(testMinFree+chainBytes*3/2, "repo")
			s.nextDay()
			s.run(0, "backup")

			s.run(0, s.stepWith(s.run(1, "check"), option))
			s.nextDay()
			s.run(0, "backup")
			s.run(0, "check")
			require.Len(t, s.fulls(s.dir), 4)
		})
	}
}

func TestHealingThatIsPutOffDownloadsNothing(t *testing.T) {
	s := newTightSite(t, 3, true)
	var read atomic.Int64
	s.server.SetRule(func(r sshtest.Request) sshtest.Verdict {
		if r.Op == "read" && strings.HasSuffix(r.Path, ".fsz") {
			read.Add(1)
		}
		return sshtest.Pass
	})
	s.remove(s.fulls("repo")[0])
	size := s.disk(testMinFree+s.size("site/Data.fs")*5/2, "repo") // the file would fit, but not with its download
	for range 2 {
		s.nextDay()
		s.run(0, "backup")
		require.Contains(t, s.run(1, "check"), "is put off")
	}
	require.Zero(t, read.Load())

	size.Add(chainBytes)
	s.nextDay()
	s.run(0, "backup")
	require.Len(t, s.fulls("repo"), 3)
}

func TestHealingLeavesTheReserveOfAnSFTPServer(t *testing.T) {
	s := newTightSite(t, 3, true)
	s.remove(s.fulls(s.dir)[0])
	s.server.SetRule(sshtest.Full(1 << 30)) // it reports no free space, and would take the file
	s.nextDay()
	s.run(0, "backup")
	require.Len(t, s.fulls(s.dir), 2)
	require.Contains(t, s.run(1, "check"), "is put off")

	s.server.SetRule(sshtest.Refuse(8, "statvfs"))
	s.nextDay()
	s.run(0, "backup")
	s.run(0, "check")
	require.Len(t, s.fulls(s.dir), 3)
}

func TestTheNewestChainIsHealedWholeOrGetsAFullBackup(t *testing.T) {
	for name, c := range map[string]struct {
		free          int64
		isDeltaLost   bool // in every copy
		wantsNewChain bool
	}{
		"it may take the space of the next full backup": {free: testMinFree + chainBytes*3/2},
		"it leaves min-free":                            {free: testMinFree + chainBytes/2, wantsNewChain: true},
		"half of it would be of no use": {free: testMinFree + chainBytes*3/2, isDeltaLost: true,
			wantsNewChain: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTightSite(t, 2, false)
			s.commit(100)
			s.run(0, "backup")
			newest := s.fulls("repo")[1]
			s.remove(s.fulls("repo")...)
			for _, dir := range []string{"repo", s.dir} {
				if deltas, _ := filepath.Glob(dir + "/*.deltafsz"); c.isDeltaLost {
					s.remove(deltas[len(deltas)-1])
				}
			}
			s.disk(c.free, "site", "repo")

			s.nextDay()
			s.commit(100)
			s.run(0, "backup")
			require.Len(t, s.fulls("repo"), 1)
			require.Equal(t, c.wantsNewChain, s.fulls("repo")[0] != newest)
			s.run(0, "recover -r repo -o scratch/Data.fs")
			require.Equal(t, s.size("site/Data.fs"), s.size("scratch/Data.fs"))
		})
	}
}

func TestARepairThatAPersonRunsMayTakeTheReserve(t *testing.T) {
	s := newTightSite(t, 2, false)
	s.remove(s.fulls("repo")[0])
	s.disk(2*chainBytes, "repo")
	s.run(0, "repair -r repo --from "+s.target)
	require.Len(t, s.fulls("repo"), 2)
}

func TestMinFreeReachesTheAuditFromEachSource(t *testing.T) {
	for name, c := range map[string]struct {
		setting, variable, line string
		isHealed                bool
	}{
		"the default is a tenth of a small disk": {line: "backup", isHealed: true},
		"the environment":                        {variable: "50M", line: "backup"},
		"a wrong variable stops no backup":       {variable: "much", line: "backup", isHealed: true},
		"the file, also with paths":              {setting: "min-free: 50M", line: "backup -f site/Data.fs -r repo"},
		"the file, for ship":                     {setting: "min-free: 50M", line: "ship"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTightSite(t, 2, false)
			text, err := os.ReadFile("site.yaml")
			require.NoError(t, err)
			text = bytes.Replace(text, []byte("min-free: 1M"), []byte(c.setting), 1)
			require.NoError(t, os.WriteFile("site.yaml", text, 0o600))
			t.Setenv("ZODBREPL_MIN_FREE", c.variable)
			s.remove(s.fulls("repo")[0])
			s.disk(20<<20, "repo")

			s.nextDay()
			s.run(0, c.line)
			require.Equal(t, c.isHealed, len(s.fulls("repo")) == 2)
		})
	}
}

func TestShipAllSendsNothingThatWouldTakeTheReserve(t *testing.T) {
	s := newTightSite(t, 3, false)
	other := t.TempDir()
	size := s.disk(testMinFree+3*s.size("site/Data.fs"), other)
	require.Regexp(t, `(?s)cannot send . older chain.*does not fit`, s.run(1, "ship --all --target "+other))
	require.Less(t, len(s.fulls(other)), 3)
	s.run(0, "verify -r "+other)

	size.Add(2 * chainBytes)
	s.run(0, "ship --all --target "+other)
	require.Len(t, s.fulls(other), 3)

	small := t.TempDir()
	s.disk(2*chainBytes, small)
	s.run(0, "ship --target "+small)
	require.Len(t, s.fulls(small), 1)
}

func TestAScheduledDrillLeavesTheReserveOfTheSitesDisksOnly(t *testing.T) {
	s := newTightSite(t, 1, false)
	size := s.disk(testMinFree+2*chainBytes, "site", "scratch")
	out := s.run(1, "drill --scratch scratch")
	require.Contains(t, out, "with a reserve of")
	require.NotContains(t, out, "prune", "that disk has no repository")
	require.Contains(t, s.run(1, "check"), "with a reserve of")

	size.Add(chainBytes)
	s.run(0, "drill --scratch scratch")
	s.run(0, "check")

	s.disk(2*chainBytes, "scratch")
	s.run(0, "drill --scratch scratch")
}

func TestReplacedFilesAreRemovedAfterAMonthWithoutDamage(t *testing.T) {
	s := newTightSite(t, 2, false)
	full := s.fulls(s.dir)[0]
	s.remove(full)
	require.NoError(t, os.WriteFile(full, []byte("cut"), 0o640))
	require.NoError(t, os.Chtimes(full, time.Time{}, s.clock.AddDate(-1, 0, 0)))
	s.nextDay()
	s.run(0, "backup")
	for _, name := range []string{"of-release-1.0.abcdefgh", "notes.txt"} {
		require.NoError(t, os.WriteFile(filepath.Join(s.dir, "damaged", name), nil, 0o640))
		require.NoError(t, os.Chtimes(filepath.Join(s.dir, "damaged", name), time.Time{}, s.clock))
	}
	keptAfter := func(days int) []string {
		s.clock = s.clock.AddDate(0, 0, days-1)
		s.nextDay()
		s.run(0, "backup")
		return filesBelow(t, s.dir+"/damaged")
	}
	require.Len(t, keptAfter(29), 3)

	lost := []string{s.fulls(s.dir)[0], s.fulls("repo")[0]}
	for _, f := range lost {
		require.NoError(t, os.Rename(f, filepath.Join("scratch", fmt.Sprint(len(f)))))
	}
	require.Len(t, keptAfter(3), 3, "the copy is damaged")

	require.NoError(t, os.Rename(filepath.Join("scratch", fmt.Sprint(len(lost[0]))), lost[0]))
	keptAfter(1)
	require.Equal(t, []string{s.dir + "/damaged/notes.txt"}, keptAfter(1))
}

func TestThePruneOfAnErrorAboutSpaceFreesSpaceUnderAnyPolicy(t *testing.T) {
	for name, c := range map[string]struct{ settings, variable, query string }{
		"no policy":                   {},
		"a configured policy":         {settings: "keep-within: 1y\nkeep-daily: 30"},
		"a policy in the environment": {variable: "30"},
		"a policy in the URL":         {query: "?keep-daily=30"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTightSite(t, 4, true)
			s.target += c.query
			s.configure(c.settings)
			t.Setenv("ZODBREPL_KEEP_DAILY", c.variable)

			s.server.SetRule(sshtest.Full(0))
			s.nextDay()
			s.commit(100)
			out := s.run(1, "backup")
			s.server.SetRule(nil)
			s.run(0, s.stepWith(out, "--keep-last"))
			require.Len(t, s.fulls(s.dir), 2, "it frees the space of a full backup, and no more")
			require.Len(t, s.fulls("repo"), 4)

			s.disk(testMinFree/2, "repo")
			s.run(0, "backup")
			s.run(0, s.stepWith(s.run(2, "check"), "--keep-last"))
			require.Len(t, s.fulls("repo"), 2)
		})
	}
}

func TestAnyErrorAboutSpaceGetsThePrunesOfItsDisk(t *testing.T) {
	s := newTightSite(t, 2, false)
	s.disk(0, "site", "repo")
	s.disk(0, "scratch")
	request, err := app.NewRequest(context.Background(), []string{"zodbrepl", "backup"}, io.Discard, io.Discard)
	require.NoError(t, err)
	step := func(path string, errno syscall.Errno) string {
		cause := &fs.PathError{Op: "write", Path: site.Absolute(path), Err: errno}
		failure := fault.New(nil, "failed").Because(cause).Remedy("its step")
		return fault.Next(request.Options.Advisor().Explain(failure))
	}
	prune := "zodbrepl prune -r " + site.Absolute("repo") + " --keep-last 1"
	require.Regexp(t, "^its step\n.*"+prune+"$", step("repo/hints/gone.tmp", syscall.ENOSPC))
	require.Contains(t, step("site/Data.fs.zodbrepl", syscall.EDQUOT), prune)
	require.Equal(t, "its step", step("scratch/file", syscall.ENOSPC))
	require.Equal(t, "its step", step("repo/file", syscall.EIO))

	s.run(0, strings.TrimPrefix(prune, "zodbrepl "))
	require.Contains(t, step("repo/file", syscall.ENOSPC), "no prune can do that now")
}

func TestTheMetricsIdentifyANodeByItsDataFile(t *testing.T) {
	s := newTightSite(t, 1, false)
	idOf := func(data string) string {
		run([]string{"zodbrepl", "check", "-f", data, "-r", "repo", "--textfile", "m.prom"}, io.Discard, io.Discard)
		text, err := os.ReadFile("m.prom")
		require.NoError(t, err)
		match := regexp.MustCompile(`(?m)^zodbrepl_node_info\{.*node_id="(\w+)"\} 1$`).FindSubmatch(text)
		require.NotNil(t, match, string(text))
		return string(match[1])
	}
	id := idOf("site/Data.fs")
	require.NoError(t, os.Symlink("site", "mounted"))
	require.Equal(t, id, idOf("mounted/Data.fs"))

	data, err := os.ReadFile("site/Data.fs")
	require.NoError(t, err)
	require.NoError(t, os.WriteFile("scratch/Data.fs", data, 0o640))
	require.NotEqual(t, id, idOf("scratch/Data.fs"))
	require.NoError(t, os.Rename("scratch/Data.fs", "site/Data.fs")) // as a pack does
	require.Equal(t, id, idOf("site/Data.fs"))
	s.run(0, "backup")
}

func TestAShorterPolicyFreesAFullTarget(t *testing.T) {
	s := newTightSite(t, 2, true)
	s.commit(100)
	s.run(0, "backup") // the removal of a delta rewrites its .dat
	for range 2 {
		s.nextDay()
		s.run(0, "backup --full")
	}
	s.configure("keep-last: 2\nprune: true\nprune-targets: true")
	s.server.SetRule(sshtest.Full(0))
	s.nextDay()
	s.commit(100)
	out := s.run(1, "backup")
	require.Len(t, s.fulls(s.dir), 2, out)
}
