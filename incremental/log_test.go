package incremental

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
)

// damages are what may happen to the file of an entry.
var damages = []struct {
	name   string
	do     func(t *testing.T, path string)
	want   string
	code   int // of verify, when the entry is not the newest, and of a backup when it is
	newest int // of verify, when it is the newest
}{
	{"it is empty", func(t *testing.T, path string) { writeFile(t, path, "") }, "not an entry", 4, 4},
	{"it is cut", func(t *testing.T, path string) {
		require.NoError(t, os.Truncate(path, 100))
	}, "not an entry", 4, 4},
	{"it holds zeros", func(t *testing.T, path string) {
		writeFile(t, path, string(make([]byte, 900)))
	}, "not an entry", 4, 4},
	{"it is too large", func(t *testing.T, path string) {
		require.NoError(t, os.Truncate(path, 1<<20))
	}, "larger than 65536 bytes", 4, 4},
	{"it is of a later format", func(t *testing.T, path string) {
		b, err := os.ReadFile(path)
		require.NoError(t, err)
		writeFile(t, path, strings.Replace(string(b), `"format": 1`, `"format": 3`, 1))
	}, "format 3, this program knows 2", 4, 4},
	{"it is of another database", func(t *testing.T, path string) {
		other := newWorld(t)
		for range 4 {
			other.grow(1)
			other.backup()
		}
		b, err := os.ReadFile(other.repo.Path(history.Dir + "/" + filepath.Base(path)))
		require.NoError(t, err)
		writeFile(t, path, string(b))
	}, "the entry has lineage", 5, 5},
	{"a directory is in its place", func(t *testing.T, path string) {
		require.NoError(t, os.Remove(path))
		require.NoError(t, os.Mkdir(path, 0o755))
	}, "is not a regular file", 4, 4},
	{"a link is in its place", func(t *testing.T, path string) {
		require.NoError(t, os.Rename(path, path+".elsewhere"))
		require.NoError(t, os.Symlink(path+".elsewhere", path))
	}, "is a symbolic link", 4, 4},
	{"a pipe is in its place", func(t *testing.T, path string) {
		require.NoError(t, os.Remove(path))
		require.NoError(t, unix.Mkfifo(path, 0o644))
	}, "is not a regular file", 4, 4},
	{"it is missing", func(t *testing.T, path string) { require.NoError(t, os.Remove(path)) }, "", 6, 0},
}

// verifiesTo checks that both ways to verify end with an exit code and an error that names a file.
func (w *world) verifiesTo(code int, name, want string) {
	w.t.Helper()
	for _, quick := range []bool{true, false} {
		_, err := verify.Repository(w.t.Context(), w.repo, verify.Options{Quick: quick})
		require.Equal(w.t, code, fault.ExitCode(err), "%v", err)
		if code != 0 {
			require.ErrorContains(w.t, err, name)
			require.ErrorContains(w.t, err, want)
		}
	}
}

func TestAnEntryWithinAChainThatCannotBeReadIsNamed(t *testing.T) {
	for _, d := range damages {
		t.Run(d.name, func(t *testing.T) {
			w := newWorld(t)
			for range 4 {
				w.grow(1)
				w.backup()
			}
			const name = "log/00001-0000000002"
			d.do(t, w.repo.Path(name))
			before := snapshot(t, w.repo)
			if d.name == "it is of a later format" { // but the next entry shows that it was not written so
				d.want = "does not have the hash that the next entry records"
			}
			w.verifiesTo(d.code, name, d.want)
			require.Equal(t, before, snapshot(t, w.repo))

			w.grow(1)
			res := w.backup()
			if d.code == 6 {
				require.Equal(t, "full", res.Action, "no standby could follow a delta across the hole")
				require.True(t, res.Unasked)
				require.Contains(t, res.Reason, name+" is missing")
			}
			testkit.RequireSame(t, w.committed(), repozoRecovers(t, w.repo))
			repozoVerifies(t, w.repo)
		})
	}
}

// It may say that another host was promoted.
func TestBehindAnEntryThatCannotBeReadNothingIsWritten(t *testing.T) {
	for _, d := range damages {
		t.Run(d.name, func(t *testing.T) {
			w := newWorld(t)
			var last BackupResult
			for range 4 {
				w.grow(1)
				last = w.backup()
			}
			name := last.Entry.Path()
			d.do(t, w.repo.Path(name))
			w.verifiesTo(d.newest, name, d.want)
			w.grow(1)
			before := snapshot(t, w.repo)
			withs := []func(*BackupOptions){func(*BackupOptions) {}, deep, adopt, full}
			if d.code == 6 {
				withs = withs[:3]
			}
			for _, with := range withs {
				_, err := w.try(with)
				require.Equal(t, d.code, fault.ExitCode(err), "%v", err)
				require.ErrorContains(t, err, d.want)
				require.NotEmpty(t, fault.Kept(err))
				require.NotEmpty(t, fault.Next(err))
				require.Equal(t, before, snapshot(t, w.repo))
			}
			if d.code == 6 { // the remedy, where no other copy has the entry
				require.Equal(t, "full", w.backup(full).Action)
				w.whole()
			}
		})
	}
}

// An entry that says something else of its increment than is true, in a form that is right.
func TestEntriesThatLie(t *testing.T) {
	for _, tt := range []struct {
		name   string
		change func(d *history.Data)
		quick  bool // seen by the quick check
		want   string
	}{
		{"of the stored size", func(d *history.Data) { d.StoredSize++ }, true, "bytes long instead of"},
		{"of the stored hash", func(d *history.Data) { d.StoredSHA256[0]++ }, true, "not have the SHA-256"},
		{"of the raw hash", func(d *history.Data) { d.RawTreeSHA256[0]++ }, false, "have the tree hash"},
		{"of the md5", func(d *history.Data) { d.MD5 = strings.Repeat("cd", 16) }, true, "contradict each other"},
		{"of the end", func(d *history.Data) { d.Position += 100 }, true, "contradict each other"},
		{"of the start", func(d *history.Data) { d.Start -= 10 }, true, "contradict each other"},
		{"of the end hash", func(d *history.Data) { d.EndHash[7]++ }, false,
			"the end hash in its entry does not match"},
		{"of the number of transactions", func(d *history.Data) { d.Transactions++ }, false, "the entry"},
		{"of the first tid", func(d *history.Data) { d.FirstTID-- }, false, "the entry"},
		{"of the last tid", func(d *history.Data) { d.LastTID++ }, false, "the entry"},
		{"of the pack", func(d *history.Data) { d.PackedTo = d.LastTID }, false, "the entry"},
		{"of the chain", func(d *history.Data) { d.Chain.Number = 2 }, true, "its full backup is unusable"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := newWorld(t)
			for range 3 {
				w.growBy(40 << 10)
				w.backup()
			}
			e := headEntry(t, w.repo)
			tt.change(e.Data)
			b, err := e.Encode()
			require.NoError(t, err)
			writeFile(t, w.repo.Path(e.Name.Path()), string(b))
			res, err := verify.Repository(t.Context(), w.repo, verify.Options{})
			require.NotContains(t, []int{0, 1}, fault.ExitCode(err), "of a kind: %v", err)
			require.Contains(t, err.Error()+strings.Join(res.Problems, "\n"), tt.want)
			require.ErrorContains(t, err, e.Data.File)
			_, err = verify.Repository(t.Context(), w.repo, verify.Options{Quick: true})
			require.Equal(t, tt.quick, err != nil, "%v", err)
		})
	}
}
