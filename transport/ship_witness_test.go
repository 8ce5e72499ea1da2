package transport

import (
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"zodbrepl/incremental/history"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
)

// witness checks every state of the target, before each request that follows, and records what is wrong:
// a file under its final name that is not, byte for byte, what the repository has; a .dat that lists what is not
// there; an entry before its data; an entry or a data file before an earlier one.
type witness struct {
	want map[string]string // of the repository
	data map[string]string // the data file of each entry
	dir  string

	mu    sync.Mutex
	seen  int // states
	wrong []string
}

func (w *witness) look() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.seen++
	there := make(map[string]bool)
	for _, dir := range []string{history.Dir, ""} { // so data that is published meanwhile is no fault
		entries, err := os.ReadDir(filepath.Join(w.dir, dir))
		if err != nil && !os.IsNotExist(err) {
			w.wrong = append(w.wrong, err.Error())
		}
		for _, e := range entries {
			there[filepath.Join(dir, e.Name())] = !e.IsDir()
		}
	}
	holes := [2]bool{}
	for _, entry := range slices.Sorted(maps.Keys(w.data)) {
		for i, name := range []string{entry, w.data[entry]} {
			if there[name] && holes[i] {
				w.wrong = append(w.wrong, name+" is there before an earlier one")
			}
			holes[i] = holes[i] || !there[name]
		}
	}
	for name, file := range there {
		if !file || strings.HasSuffix(name, ".tmp") || strings.HasSuffix(name, ".probe") {
			continue
		}
		b, err := os.ReadFile(filepath.Join(w.dir, name))
		if os.IsNotExist(err) {
			continue // it was renamed since
		}
		want := w.want[name]
		switch got := string(b); {
		case strings.HasSuffix(name, ".dat"):
			// As far as it goes it is that of the repository, and what it lists is there, but for a new full.
			if !strings.HasPrefix(want, got) {
				w.wrong = append(w.wrong, name+" is not a part of what it should be")
			}
			for line := range strings.Lines(got) {
				listed := strings.Fields(line)[0]
				if strings.HasSuffix(line, "\n") && !there[listed] && !strings.Contains(listed, ".fs") {
					w.wrong = append(w.wrong, name+" lists what is not there")
				}
			}
		case got != want:
			w.wrong = append(w.wrong, name+" holds wrong bytes")
		case w.data[name] != "" && !there[w.data[name]]:
			w.wrong = append(w.wrong, name+" is there before its data")
		}
	}
}

// watching lets the witness look before each request but reads and writes, which change no published file: that
// writes do not is what it then sees.
func (w *witness) watching(rule sshtest.Rule) sshtest.Rule {
	return func(r sshtest.Request) sshtest.Verdict {
		if r.Op != "read" && (r.Op != "write" || !strings.HasSuffix(r.Path, ".tmp")) {
			w.look()
		}
		return rule(r)
	}
}

// spoil is what a power failure leaves of temporary files: any block that was not made durable may be zeros, or gone.
func spoil(t *rapid.T, dir string, durable map[string]int64) {
	found, _ := filepath.Glob(filepath.Join(dir, "*.tmp"))
	for _, path := range found {
		b, err := os.ReadFile(path)
		if err != nil || isPublished(path) {
			continue
		}
		at := int(min(durable[path], int64(len(b))))
		rest := len(b) - at
		if rest == 0 {
			continue
		}
		switch rapid.IntRange(0, 2).Draw(t, "what the power failure takes") {
		case 0:
			i := at + rapid.IntRange(0, rest-1).Draw(t, "from")
			clear(b[i:min(len(b), i+rapid.IntRange(1, 200_000).Draw(t, "bytes"))])
		case 1:
			b = b[:at+rapid.IntRange(0, rest-1).Draw(t, "size")]
		}
		if err := os.WriteFile(path, b, 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// isPublished reports whether a temporary name is a second one of a published file, which is durable.
func isPublished(path string) bool {
	var st unix.Stat_t
	return unix.Lstat(path, &st) == nil && st.Nlink > 1
}

// disk keeps up to where temporary files are durable.
type disk struct {
	mu     sync.Mutex
	synced map[string]int64
}

func (d *disk) note(r sshtest.Request) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch r.Op {
	case "fsync":
		if fi, err := os.Stat(r.Path); err == nil && r.Verdict == sshtest.Pass {
			d.synced[r.Path] = fi.Size()
		}
	case "posix-rename", "rename", "remove": // a hard link has the bytes of the file
		delete(d.synced, r.Path)
		delete(d.synced, r.NewPath)
	}
}

// Writes that are done in another order, in part, or not at all; requests that fail; cuts; servers that lose what was
// not durable: in whatever order these come, at no moment does a published file hold a wrong byte, and at last
// everything is there.
func TestWrongBytesAreNeverPublished(t *testing.T) {
	m := newMaster(t)
	for range 4 {
		m.backup()
	}
	m.backupMuch(250_000)
	want, data := tree(t, string(m.repo)), make(map[string]string)
	for _, inc := range m.increments() {
		data[inc.Entry.Name.Path()] = inc.File
	}
	states, faults := 0, 0
	h := newOtherHost(t, sshtest.Options{})
	testkit.Check(t, 30, func(rt *rapid.T) {
		emptied(t, h.Dir)
		w := &witness{want: want, data: data, dir: h.Dir}
		d := &disk{synced: make(map[string]int64)}
		rng := rand.New(rand.NewPCG(rapid.Uint64().Draw(rt, "seed"), 1))
		var mu sync.Mutex
		left := rapid.IntRange(1, 12).Draw(rt, "faults")
		often := rapid.IntRange(2, 60).Draw(rt, "one in")
		reorder := rapid.IntRange(1, 9).Draw(rt, "reordered")
		order := sshtest.Reordered(reorder)
		power := rapid.Bool().Draw(rt, "power failures")
		rule := func(r sshtest.Request) (v sshtest.Verdict) {
			mu.Lock()
			defer mu.Unlock()
			v = order(r)
			if left > 0 && rng.IntN(often) == 0 {
				left--
				faults++
				switch n := rng.IntN(6); {
				case n == 0:
					v = sshtest.CutBefore
				case n == 1:
					v = sshtest.CutAfter
				case r.Op == "write" && n < 4:
					v = sshtest.Short(rng.IntN(r.Length + 1))
				default:
					v = sshtest.Fail(sshtest.Failure)
				}
			}
			r.Verdict = v
			d.note(r)
			return v
		}
		h.SetRule(w.watching(rule))
		patience := noPatience
		if rapid.Bool().Draw(rt, "patient") {
			patience = 0
		}
		for runs := 0; ; runs++ {
			_, err := m.shipTo(h, patience)
			if err == nil {
				break
			}
			if runs > 30 {
				rt.Fatalf("no progress: %v", err)
			}
			if power {
				d.mu.Lock()
				spoil(rt, h.Dir, d.synced)
				d.mu.Unlock()
			}
		}
		h.SetRule(nil)
		w.look()
		if len(w.wrong) > 0 {
			rt.Fatalf("%v", w.wrong)
		}
		states += w.seen
		got := tree(t, h.Dir)
		for name, content := range want {
			if got[name] != content {
				rt.Fatalf("%s is not what it should be at the end", name)
			}
		}
	})
	t.Logf("%d faults; %d states were looked at, none with a wrong byte under a final name", faults, states)
	require.Greater(t, faults, testkit.Size(4, 20))
	require.Greater(t, states, testkit.Size(100, 500))
}

// The witness is worth something: it sees what it should.
func TestAWitnessSeesWrongBytes(t *testing.T) {
	const full, delta = "2024-03-01-10-00-00.fsz", "2024-03-01-11-00-00.deltafsz"
	const dat, entry, second = "2024-03-01-10-00-00.dat", "log/00001-0000000001", "log/00001-0000000002"
	for _, c := range []struct {
		name, file, content string
	}{
		{"a data file that is short", full, "dat"},
		{"a data file with other bytes", full, "dota"},
		{"an entry before its data", entry, "{}"},
		{"a delta before its full", delta, "delta"},
		{"a .dat that lists what is not there", dat, full + " 0 4 x\n" + delta + " 4 8 x\n"},
		{"a .dat with a wrong line", dat, full + " 0 5"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := &witness{dir: t.TempDir(), want: map[string]string{full: "data", entry: "{}", delta: "delta",
				dat: full + " 0 4 x\n" + delta + " 4 8 x\n"}, data: map[string]string{entry: full, second: delta}}
			require.NoError(t, os.Mkdir(filepath.Join(w.dir, "log"), 0o755))
			w.look()
			require.Empty(t, w.wrong)
			require.NoError(t, os.WriteFile(filepath.Join(w.dir, c.file), []byte(c.content), 0o644))
			w.look()
			require.NotEmpty(t, w.wrong)
		})
	}
}
