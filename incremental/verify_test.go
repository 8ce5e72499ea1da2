package incremental

import (
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/testing/testkit"
)

// countingDir counts the increments that are being read. It needs a synctest bubble, where the sleep
// in Open ends only when every job that can open an increment has done so.
type countingDir struct {
	backend.Dir
	open, most *atomic.Int64
}

func (d countingDir) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	r, err := d.Dir.Open(ctx, name)
	if _, ok := repository.ParseFileName(name); err != nil || !ok {
		return r, err
	}
	for n, most := d.open.Add(1), d.most.Load(); n > most && !d.most.CompareAndSwap(most, n); most = d.most.Load() {
	}
	time.Sleep(time.Second)
	return struct {
		io.Reader
		io.Closer
	}{r, closing(func() error { d.open.Add(-1); return r.Close() })}, nil
}

func TestAVerificationReadsNoMoreAtOnceThanItHasJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		for range 12 {
			w.grow(1)
			w.backup()
		}
		for _, n := range []int{1, 2, 3} {
			d := countingDir{w.repo, new(atomic.Int64), new(atomic.Int64)}
			_, err := verify.Repository(t.Context(), d, verify.Options{Jobs: n})
			require.NoError(t, err)
			require.EqualValues(t, n, d.most.Load(), "increments at once")
			require.Zero(t, d.open.Load())
		}
	})
}

// With any number of jobs the same is found, in the same order.
func TestVerificationFindsTheSameWithAnyNumberOfJobs(t *testing.T) {
	for _, zstd := range []bool{false, true} {
		w := newWorld(t)
		w.zstd = zstd
		for range 12 {
			w.grow(1)
			w.backup()
		}
		w.growBy(testkit.Size(1, 3) * codec.MemberSize)
		w.backup()
		w.grow(1)
		w.backup()
		var good verify.Result
		for _, n := range testkit.Size([]int{1, 3}, []int{1, 2, 3, 8, 0}) {
			res, err := verify.Repository(t.Context(), w.repo, verify.Options{Jobs: n})
			require.NoError(t, err)
			if n == 1 {
				good = res
			}
			require.Equal(t, good, res)
		}
		require.Len(t, good.Chains[0].Increments, 14)
		// Two that are damaged, and one that is gone.
		incs := incrementsOf(t, w.repo)
		for _, i := range []int{3, 8} {
			b, err := os.ReadFile(w.repo.Path(incs[i].File))
			require.NoError(t, err)
			b[len(b)/2] ^= 1
			require.NoError(t, os.WriteFile(w.repo.Path(incs[i].File), b, 0o644))
		}
		require.NoError(t, os.Remove(w.repo.Path(incs[5].File)))
		var bad verify.Result
		var first string
		for _, n := range testkit.Size([]int{1, 8}, []int{1, 2, 8}) {
			told := int64(0)
			res, err := verify.Repository(t.Context(), w.repo, verify.Options{Jobs: n, Progress: func(done, _ int64) {
				require.GreaterOrEqual(t, done, told)
				told = done
			}})
			require.ErrorIs(t, err, fault.Corrupt)
			if n == 1 {
				bad, first = res, err.Error()
			}
			require.Equal(t, bad, res)
			require.Equal(t, first, err.Error())
		}
		require.NotEmpty(t, bad.Chains[0].Increments[3].Problem)
	}
}

// reseal writes the entries of some increments again. Each names the new hash of the one before.
func reseal(t *testing.T, dir backend.Dir, incs []repository.Increment) {
	for i, inc := range incs {
		e := inc.Entry.Entry
		if i > 0 {
			before := incs[i-1].Entry.Entry.Ref()
			e.Previous = &before
		}
		b, err := e.Encode()
		require.NoError(t, err)
		writeFile(t, dir.Path(e.Name.Path()), string(b))
	}
}

// smallIncrements returns a repository whose increments have about 5 KB.
func smallIncrements(t *testing.T) (backend.Dir, []repository.Increment) {
	w := newWorld(t)
	for range testkit.Size(25, 40) {
		w.growBy(5000)
		w.backup(plain)
	}
	return w.repo, incrementsOf(t, w.repo)
}

// Increments that do not come from one Data.fs have good entries and good hashes of their own.
func TestEveryByteOfAChainIsUnderAnEndHashThatIsVerified(t *testing.T) {
	repo, incs := smallIncrements(t)
	for i := len(incs) - 1; i >= 0; i -= testkit.Size(7, 1) {
		dir := copyDir(t, repo)
		incs := incrementsOf(t, dir)
		inc := incs[i]
		raw, err := os.ReadFile(dir.Path(inc.File))
		require.NoError(t, err)
		raw[len(raw)-10]++ // in the data of a record
		writeFile(t, dir.Path(inc.File), string(raw))
		var tree streams.Tree
		tree.Write(raw)
		sum, d := md5.Sum(raw), inc.Entry.Data
		d.MD5, d.RawTreeSHA256, d.StoredSHA256 = hex.EncodeToString(sum[:]), tree.Sum(), sha256.Sum256(raw)
		reseal(t, dir, incs[i:])
		dat := dir.Path(string(incs[0].Stamp) + layout.DatExt)
		lines, err := os.ReadFile(dat)
		require.NoError(t, err)
		writeFile(t, dat, strings.Replace(string(lines), inc.MD5, d.MD5, 1))
		_, err = verify.Repository(t.Context(), dir, verify.Options{})
		require.ErrorIs(t, err, fault.Corrupt)
		require.ErrorContains(t, err, "has a fault:")
		require.ErrorContains(t, err, "the end hash in its entry does not match", inc.File)
	}
}

// Each costs 64 KiB: the end hashes of small increments would take longer than all else.
func TestNoMoreEndHashesAreComputedThanCoverAChain(t *testing.T) {
	repo, incs := smallIncrements(t)
	computed := int64(0)
	for _, inc := range incs {
		inc.Entry.Data.EndHash[0]++
		reseal(t, repo, incs)
		if _, err := verify.Repository(t.Context(), repo, verify.Options{}); err != nil {
			require.ErrorContains(t, err, "the end hash in its entry does not match", inc.File)
			computed++
		}
		inc.Entry.Data.EndHash[0]--
	}
	reseal(t, repo, incs)
	_, err := verify.Repository(t.Context(), repo, verify.Options{})
	require.NoError(t, err)
	require.LessOrEqual(t, computed, incs[len(incs)-1].End/(repository.EndHashSpan-6000)+1)
}

type closing func() error

func (c closing) Close() error { return c() }
