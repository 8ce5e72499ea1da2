package incremental

import (
	"errors"
	"fmt"
	"io"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/testing/testkit"
)

// A file system on which a lock of one host is none for another, as NFS may be mounted: while one host backs up, the
// other does so from its beginning to its end, at each point. One entry gets the number, and the host of the other is
// told; nobody's increment is replaced or lost.
func TestTwoHostsThatWriteAtOnceNeverWriteTheSameEntry(t *testing.T) {
	for i, tt := range []struct {
		name  string
		first bool // nobody has written before
		other func(w *world) (*world, func(*BackupOptions))
	}{
		{"the other is a clone, in an empty repository", true, func(w *world) (*world, func(*BackupOptions)) {
			return w.withData(w.committed()), func(*BackupOptions) {}
		}},
		{"the other was promoted", false, func(w *world) (*world, func(*BackupOptions)) {
			return w.promote(incrementsOf(w.t, w.repo)[0])
		}},
		{"the other has adopted the history", false, func(w *world) (*world, func(*BackupOptions)) {
			return w.withData(w.committed()), adopt
		}},
	} {
		for n := testkit.Size(1+i, 1); ; n += testkit.Size(3, 1) {
			w := newWorld(t)
			w.grow(3)
			if !tt.first {
				w.backup()
			}
			other, with := tt.other(w)
			w.grow(1)
			other.growBy(100)
			point, theirs := "", BackupResult{}
			left := n
			ctx := crashpoint.With(t.Context(), func(p string) {
				if left--; left != 0 {
					return
				}
				point = p
				require.NoError(t, os.Remove(w.repo.Path(layout.LockName)), "the other host has a lock of its own")
				other.now = w.now
				var err error
				theirs, err = other.try(with)
				if err != nil {
					require.Contains(t, []int{1, 3}, fault.ExitCode(err), "%s: %v", p, err)
				}
			})
			w.now = w.now.Add(1)
			ours, err := w.tryIn(ctx)
			if point == "" {
				require.NoError(t, err)
				require.Greater(t, n, 10)
				break
			}
			t.Run(fmt.Sprintf("%s, at %s (%d)", tt.name, point, n), func(t *testing.T) {
				if err != nil {
					require.Contains(t, []int{1, 3, 75}, fault.ExitCode(err), "%v", err)
					require.NotEmpty(t, fault.Next(err))
				}
				require.False(t, err != nil && theirs.Action == "", "one of them succeeds")
				byNumber := make(map[history.Name]bool)
				for _, res := range []BackupResult{ours, theirs} {
					if res.File == "" {
						continue
					}
					require.False(t, byNumber[res.Entry.Name])
					byNumber[res.Entry.Name] = true
					r, err := repository.OpenLog(w.repo).Read(t.Context(), res.Entry.Name)
					require.NoError(t, err)
					require.Equal(t, res.Entry, r.Ref())
				}
				repo, err := repository.Open(t.Context(), w.repo)
				require.NoError(t, err)
				for _, inc := range incrementsOf(t, w.repo) {
					require.NoError(t, repo.Copy(t.Context(), inc, io.Discard), "whatever has an entry is whole")
				}

				// The one that may write brings all in order.
				var refused int
				for _, x := range []struct {
					*world
					with func(*BackupOptions)
				}{{w, func(*BackupOptions) {}}, {other, func(o *BackupOptions) { with(o); o.Adopt = false }}} {
					x.now = other.now.Add(1e9)
					x.grow(1)
					if _, err := x.try(x.with); errors.Is(err, fault.Refused) {
						refused++
						continue
					} else {
						require.NoError(t, err)
					}
					x.whole()
				}
				require.Equal(t, 1, refused)
			})
		}
	}
}

// Two hosts may choose the same name in the same second.
func TestTheHalfWrittenFileOfAnotherHostIsNeverPublished(t *testing.T) {
	w := newWorld(t)
	w.grow(3)
	w.backup()
	other := w.withData(w.committed())
	w.grow(1)
	other.growBy(5000)
	other.now = w.now
	ctx := crashpoint.With(t.Context(), func(p string) {
		if p == "stored" {
			require.NoError(t, os.Remove(w.repo.Path(layout.LockName)), "the other host has a lock of its own")
			require.True(t, other.dieAt("stored", 1, adopt))
		}
	})
	_, err := w.tryIn(ctx)
	require.ErrorIs(t, err, os.ErrNotExist, "the other has removed what seemed dead")
	require.Equal(t, "delta", w.backup().Action)
	w.whole()
}
