//go:build interop

package interop

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/internal/testing/testkit"
)

var soakRounds = flag.Int("soak.rounds", 6, "how often processes around a real ZEO server are killed")

// soak is two hosts that take turns as the master: a real ZEO server with its clients and a live backup, and a watch
// on the other one. All have one shared directory.
type soak struct {
	t             *testing.T
	rng           *rand.Rand
	dir, sockets  string
	master        int // its host
	epoch         int
	zeo           *exec.Cmd
	backup, watch *exec.Cmd
	writers       []*writer
	history       *generations      // what the master's Data.fs was
	acked         []filestorage.TID // of writers that ended
	safe          filestorage.TID   // the newest transaction that a standby was known to have
}

// TestARealServerIsKilledAtAnyMoment, and the live backup, and the standby: with commits, aborts, undos, packs and
// blobs. After each round the standby is what the master was at a moment, with each acknowledged transaction up to
// there and their blobs. After some, it is promoted, and the former master follows it.
//
//	go test -tags interop ./scripts/interop -run TestARealServerIsKilledAtAnyMoment -v -timeout 0 -soak.rounds=1000
func TestARealServerIsKilledAtAnyMoment(t *testing.T) {
	testkit.Long(t, "it takes minutes")
	t.Parallel()
	rng := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	for left := *soakRounds; left > 0 && !t.Failed(); left -= 24 {
		t.Run("world", func(t *testing.T) {
			s := newSoak(t, rng)
			for n := range min(left, 24) {
				s.round()
				switch n % 6 {
				case 2:
					s.arrive()
				case 5:
					s.failover()
				}
			}
		})
	}
}

func newSoak(t *testing.T, rng *rand.Rand) *soak {
	sockets, err := os.MkdirTemp("", "zeo") // the path of a socket must be short
	require.NoError(t, err)
	s := &soak{t: t, rng: rng, dir: t.TempDir(), sockets: sockets, epoch: 1}
	t.Cleanup(func() {
		s.killAll()
		os.RemoveAll(sockets)
		if t.Failed() && os.Getenv("KEEP") != "" {
			kept, err := os.MkdirTemp("", "zodbrepl-soak-")
			if err == nil {
				err = os.CopyFS(kept, os.DirFS(s.dir))
			}
			t.Logf("kept in %s (%v)", kept, err)
		}
	})
	for _, d := range []string{"0", "1", "repo", "share"} {
		mkdir(t, s.dir, d)
	}
	s.history = &generations{path: s.data(0)}
	return s
}

func (s *soak) data(host int) string  { return filepath.Join(s.dir, fmt.Sprint(host), "Data.fs") }
func (s *soak) blobs(host int) string { return filepath.Join(s.dir, fmt.Sprint(host), "blobs") }
func (s *soak) share() string         { return filepath.Join(s.dir, "share") }
func (s *soak) socket() string        { return filepath.Join(s.sockets, fmt.Sprint(s.epoch)) }

// start starts a process whose output is in a file.
func (s *soak) start(name string, args ...string) *exec.Cmd {
	s.t.Helper()
	log, err := os.OpenFile(filepath.Join(s.dir, filepath.Base(name)+"-"+args[0]+".log"),
		os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	require.NoError(s.t, err)
	defer log.Close()
	cmd := exec.Command(name, args...)
	cmd.Stdout, cmd.Stderr = log, log
	require.NoError(s.t, cmd.Start())
	return cmd
}

func kill(cmds ...**exec.Cmd) {
	for _, cmd := range cmds {
		if *cmd != nil {
			_ = (*cmd).Process.Kill()
			_ = (*cmd).Wait()
			*cmd = nil
		}
	}
}

func (s *soak) killAll() {
	kill(&s.zeo, &s.backup, &s.watch)
	s.killWriters()
}

func (s *soak) killWriters() {
	for _, w := range s.writers {
		w.kill()
		s.acked = append(s.acked, w.acked...)
	}
	s.writers = nil
}

// startAll starts what does not run.
func (s *soak) startAll() {
	data, blobs := s.data(s.master), s.blobs(s.master)
	if s.zeo == nil {
		if _, err := os.Stat(data); errors.Is(err, fs.ErrNotExist) && s.history.files != nil {
			// Killed between the two renames of a pack.
			require.NoError(s.t, os.Rename(data+[]string{".old", ".pack"}[s.rng.IntN(2)], data))
		}
		conf := filepath.Join(s.dir, "zeo.conf")
		require.NoError(s.t, os.WriteFile(conf, fmt.Appendf(nil, "<zeo>\n address %s\n</zeo>\n"+
			"<filestorage>\n path %s\n blob-dir %s\n</filestorage>\n", s.socket(), data, blobs), 0o644))
		_ = os.Remove(data + ".lock")
		s.zeo = s.start(runzeo(s.t), "-C", conf)
	}
	if len(s.writers) == 0 {
		s.writers = []*writer{newWriter(s.t, s.socket(), "one", blobs)}
		until(s.t, "the first writer commits", func() bool { return s.writers[0].count() > 0 })
		s.writers = append(s.writers, newWriter(s.t, s.socket(), "two", blobs))
	}
	if s.backup == nil {
		args := []string{"backup", "--live", "-f", data, "--blobs", blobs, "--increment-every",
			[]string{"300ms", "2s", "1h"}[s.rng.IntN(3)]}
		if s.epoch == 1 {
			args = append(args, "-r", filepath.Join(s.dir, "repo"), "--target", s.share())
		} else {
			args = append(args, "-r", s.share())
		}
		s.backup = s.start(binary, args...)
	}
	if s.watch == nil {
		s.watch = s.start(binary, s.watchArgs("--interval", "50ms")...)
	}
}

func (s *soak) watchArgs(more ...string) []string {
	standby := 1 - s.master
	return append([]string{"watch", "--from", s.share(), "--data", s.data(standby), "--blobs", s.blobs(standby),
		"--blob-grace", "0s"}, more...)
}

func (s *soak) sleep(most time.Duration) { time.Sleep(time.Duration(s.rng.Int64N(int64(most)))) }

// round kills some of the processes, one after the other, and looks at what they left.
func (s *soak) round() {
	s.startAll()
	s.history.look(s.t)
	s.sleep(2 * time.Second)
	var packing *exec.Cmd
	if s.rng.IntN(3) == 0 {
		packing = exec.Command(python(s.t, ".venv"), "zeo.py", "pack", s.socket())
		require.NoError(s.t, packing.Start())
		s.sleep(time.Second)
	}
	victims := []**exec.Cmd{&s.backup, &s.watch, &s.zeo}
	s.rng.Shuffle(3, func(a, b int) { victims[a], victims[b] = victims[b], victims[a] })
	for _, v := range victims {
		if s.rng.IntN(5) < 3 {
			s.history.look(s.t)
			s.sleep(300 * time.Millisecond)
			kill(v)
		}
	}
	if s.zeo == nil {
		s.killWriters()
	}
	if packing != nil {
		if s.zeo == nil {
			_ = packing.Process.Kill()
		}
		_ = packing.Wait()
	}
	s.history.look(s.t)
	s.check()
}

// check requires that the standby is what the master was.
func (s *soak) check() {
	s.t.Helper()
	kill(&s.watch)
	r := tryAt(s.t, "", s.watchArgs("--once")...)
	require.Contains(s.t, []int{0, 6}, r.code, r.stderr) // 6: nothing is there yet
	standby := s.data(1 - s.master)
	if _, err := os.Stat(standby); errors.Is(err, fs.ErrNotExist) {
		return
	}
	s.history.look(s.t)
	require.True(s.t, s.history.checkPrefix(s.t, standby) || r.code == 6)
	s.has(standby)
}

// has requires that a Data.fs has all that was acknowledged up to its end, and its blobs.
func (s *soak) has(standby string) (reached filestorage.TID) {
	s.t.Helper()
	there, packed := tidsOf(s.t, standby), lastPacked(s.t, standby)
	reached = lastWork(s.t, standby)
	acked := slices.Clone(s.acked)
	for _, w := range s.writers {
		w.mu.Lock()
		acked = append(acked, w.acked...)
		w.mu.Unlock()
	}
	for _, tid := range acked {
		require.True(s.t, there[tid] || tid > reached || tid <= packed, "the acknowledged commit %s is missing", tid)
	}
	require.GreaterOrEqual(s.t, reached, s.safe, "a transaction that the standby had is gone")
	f, closer, err := filestorage.Open(standby)
	require.NoError(s.t, err)
	defer closer.Close()
	size, err := f.Size()
	require.NoError(s.t, err)
	named, err := incremental.NamedBlobs(s.t.Context(), f, filestorage.MagicSize, size)
	require.NoError(s.t, err)
	blobs := filepath.Join(filepath.Dir(standby), "blobs")
	for b, err := range named {
		require.NoError(s.t, err)
		path := filestorage.Bushy.Path(b.OID, b.TID)
		got, err := os.ReadFile(filepath.Join(blobs, path))
		require.NoError(s.t, err)
		want, err := os.ReadFile(filepath.Join(s.blobs(s.master), path))
		if !errors.Is(err, fs.ErrNotExist) { // packed away since
			require.NoError(s.t, err)
			require.True(s.t, string(want) == string(got), "the blob %s differs", path)
		}
	}
	return reached
}

// arrive requires that everything reaches the standby when all processes run.
func (s *soak) arrive() {
	s.t.Helper()
	s.startAll()
	before := s.writers[1].count()
	until(s.t, "the second writer commits", func() bool { return s.writers[1].count() > before })
	w := s.writers[1]
	w.mu.Lock()
	tid := w.acked[len(w.acked)-1]
	w.mu.Unlock()
	zodbrepl(s.t, "wait", "--from", s.share(), "--tid", tid.String())
	s.safe = tid
}

// failover loses the master at any moment, and promotes the standby. The former master follows it.
func (s *soak) failover() {
	s.t.Helper()
	s.arrive()
	s.sleep(time.Second)
	s.history.look(s.t)
	kill(&s.zeo)
	kill(&s.backup)
	s.killWriters()
	if s.rng.IntN(2) == 0 {
		kill(&s.watch)
	}
	old, standby := s.master, 1-s.master
	promoted := zodbrepl(s.t, "promote", "--data", s.data(standby), "--from", s.share())
	kill(&s.watch)
	reached := s.has(s.data(standby))
	lost := slices.DeleteFunc(slices.Clone(s.acked), func(tid filestorage.TID) bool { return tid <= reached })
	s.t.Logf("epoch %d: %d acknowledged, %d lost\n%s", s.epoch, len(s.acked), len(lost), promoted)
	s.acked = slices.DeleteFunc(s.acked, func(tid filestorage.TID) bool { return tid > reached })
	require.True(s.t, newPeer(s.t, ".venv").do("fstest", call{"data": s.data(standby)}).OK)
	s.master, s.epoch = standby, s.epoch+1
	s.history = &generations{path: s.data(standby)}
	s.startAll()
	until(s.t, "the new master has begun", func() bool {
		log := tryAt(s.t, "", "rejoin", "--data", s.data(old), "--from", s.share(), "--blobs", s.blobs(old))
		return log.code == 0
	})
	saved, err := filepath.Glob(s.data(old) + ".diverged-*.txt")
	require.NoError(s.t, err)
	var text strings.Builder
	for _, name := range saved {
		b, err := os.ReadFile(name)
		require.NoError(s.t, err)
		text.Write(b)
	}
	for _, tid := range lost {
		require.Contains(s.t, text.String(), tid.String(), "rejoin saves what was lost")
	}
	zodbrepl(s.t, "verify", "-r", s.share())
}
