package restore_test

import (
	"context"
	"crypto/rand"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog/readonce"
	"zodbrepl/incremental/finding/extent"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
)

// openCounter counts how often each file is opened, and each directory is listed.
type openCounter struct {
	backend.Place
	mu     sync.Mutex
	opened map[string]int
	// fail returns the error of opening a file; may be nil.
	fail func(name string) error
}

func countOpens(p backend.Place) *openCounter {
	return &openCounter{Place: p, opened: map[string]int{}}
}

func (c *openCounter) count(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.opened[name]++
}

func (c *openCounter) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	c.count(name)
	if c.fail != nil {
		if err := c.fail(name); err != nil {
			return nil, err
		}
	}
	return c.Place.Open(ctx, name)
}

func (c *openCounter) List(ctx context.Context, dir string) ([]os.DirEntry, error) {
	c.count("list " + dir)
	return c.Place.List(ctx, dir)
}

// of returns the counts of the names that have a prefix.
func (c *openCounter) of(prefix string) (counts []int) {
	for name, n := range c.opened {
		if strings.HasPrefix(name, prefix) {
			counts = append(counts, n)
		}
	}
	return counts
}

// tightScratch returns a directory with free space for a small Data.fs, and not for the directories of one blob.
func tightScratch(t *testing.T) string {
	dir := t.TempDir()
	t.Cleanup(diskspace.Simulate(func() (size, free int64) { return 1 << 30, 30 << 10 }, dir))
	return dir
}

// twoPoints returns a site whose earlier recovery point has one blob of the newest, and one that a pack has removed.
func twoPoints(t *testing.T) *blobSite {
	s := newBlobSite(t)
	s.commit(5001, 5002)
	s.backup()
	require.NoError(t, s.G.Pack(s.commit(0, 5001))) // a drill needs a root
	require.NoError(t, os.Remove(s.G.Path()+".old"))
	s.backup()
	return s
}

func TestADrillReadsEachBlobOnceAndWritesAllOrNone(t *testing.T) {
	s := twoPoints(t)
	secondIsTight := t.TempDir()
	defer diskspace.Simulate(func() (size, free int64) {
		if list, _ := filepath.Glob(secondIsTight + "/*/verified"); list != nil {
			if fi, err := os.Stat(list[0]); err == nil && fi.Size() > 0 {
				return 1 << 30, 30 << 10
			}
		}
		return 1 << 30, 1 << 30
	}, secondIsTight)()

	for name, c := range map[string]struct {
		scratch            string
		reserve            int64
		unwritten, written []int64
	}{
		"they fit":                  {t.TempDir(), 0, []int64{0, 0}, []int64{3, 1}},
		"they do not fit":           {tightScratch(t), 0, []int64{3, 2}, []int64{0, 0}},
		"only those of the newest":  {secondIsTight, 0, []int64{0, 1}, []int64{3, 0}},
		"they would take a reserve": {roomyScratch(t), 1<<20 - 30<<10, []int64{3, 2}, []int64{0, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			var written []int64
			ctx := crashpoint.With(t.Context(), func(point string) {
				if point == "built" {
					files, _ := filepath.Glob(c.scratch + "/*/data/blobs" + strings.Repeat("/*", 8) + "/*.blob")
					written = append(written, int64(len(files)))
				}
			})
			counter := countOpens(s.Repo)
			o := restore.DrillOptions{Place: counter, Scratch: c.scratch, Reserve: func() int64 { return c.reserve }}
			var shown [2]int64
			o.Blobs.Progress = func(done, total, _ int64) { shown = [2]int64{done, total} }
			res, err := restore.Drill(ctx, o)
			require.NoError(t, err)
			require.Equal(t, [2]int64{2, 2}, shown)

			newest, earlier := res.Moments[0], res.Moments[1]
			require.Equal(t, []int64{3, 2}, []int64{newest.Blobs, earlier.Blobs})
			require.Equal(t, newest.BlobBytes/3*2, earlier.BlobBytes)
			require.Equal(t, c.unwritten, []int64{newest.UnwrittenBlobs, earlier.UnwrittenBlobs})
			require.Equal(t, c.written, written)
			require.Equal(t, []int{1, 1, 1, 1}, counter.of("blobs/"))
			require.Empty(t, restoretest.FileNames(t, c.scratch))

			last, _, err := repository.ReadDrills(t.Context(), s.Repo)
			require.NoError(t, err)
			require.Equal(t, res, *last)
		})
	}
}

// roomyScratch returns a directory with 1 MiB of free space.
func roomyScratch(t *testing.T) string {
	dir := t.TempDir()
	t.Cleanup(diskspace.Simulate(func() (size, free int64) { return 1 << 30, 1 << 20 }, dir))
	return dir
}

func TestADrillReadsTheLogOnceAndListsNoBlobTwice(t *testing.T) {
	s := newBlobSite(t)
	s.commit(5001, 5002)
	s.backup()
	s.commit(5003)
	s.backup()

	counter := countOpens(s.Repo)
	res, err := restore.Drill(t.Context(), restore.DrillOptions{Place: counter, Scratch: t.TempDir()})
	require.NoError(t, err)
	require.Len(t, res.Moments, 2)

	recovery := countOpens(s.Repo)
	_, err = s.recover(func(o *restore.RecoverOptions) { o.Source = recovery })
	require.NoError(t, err)
	require.NotEmpty(t, counter.of("log/"))
	require.ElementsMatch(t, recovery.of("log/"), counter.of("log/"))
	require.ElementsMatch(t, recovery.of("list blobs"), counter.of("list blobs"))
}

func TestADrillThatWritesNoBlobFindsTheSameFaults(t *testing.T) {
	// Both points have the blob of 5002. Only the earlier one has the first blob of 5001.
	stored := func(s *blobSite, oid filestorage.OID) string {
		names, err := filepath.Glob(s.Repo.Path(filepath.Dir(blob.Store.Path(oid, 0))) + "/*")
		require.NoError(s.T, err)
		require.NoError(s.T, os.Chmod(names[0], 0o640))
		return names[0]
	}
	change := func(oid filestorage.OID, how func([]byte) []byte) func(*blobSite, *restore.DrillOptions) {
		return func(s *blobSite, _ *restore.DrillOptions) { restoretest.Change(s.T, stored(s, oid), how) }
	}
	flip := func(b []byte) []byte { b[0] ^= 1; return b }
	opening := func(err error) func(*blobSite, *restore.DrillOptions) {
		return func(s *blobSite, o *restore.DrillOptions) {
			place := countOpens(s.Repo)
			place.fail = func(name string) error {
				if strings.HasPrefix(name, filepath.Dir(blob.Store.Path(5002, 0))) {
					return err
				}
				return nil
			}
			o.Place = place
		}
	}

	for name, c := range map[string]struct {
		spoil   func(*blobSite, *restore.DrillOptions)
		isFault bool
		passes  bool
		lacking int64
	}{
		"damaged":                       {spoil: change(5002, flip), isFault: true},
		"damaged, of the earlier point": {spoil: change(5001, flip), isFault: true},
		"cut":                           {spoil: change(5002, func(b []byte) []byte { return b[1:] }), isFault: true},
		"missing": {isFault: true, spoil: func(s *blobSite, _ *restore.DrillOptions) {
			require.NoError(s.T, os.Remove(stored(s, 5002)))
		}},
		"lost after the listing": {spoil: opening(os.ErrNotExist), isFault: true},
		"not decrypted":          {spoil: opening(fault.New(fault.Corrupt, "another key")), isFault: true},
		"no connection":          {spoil: opening(fault.New(fault.Unreachable, "timed out"))},
		"damaged and skipped": {passes: true, lacking: 1, spoil: func(s *blobSite, o *restore.DrillOptions) {
			change(5002, flip)(s, o)
			o.Blobs.SkipMissing = true
		}},
		"given up": {passes: true, lacking: 1, spoil: func(s *blobSite, _ *restore.DrillOptions) {
			gone := s.commit(5004)
			s.commit(5004)
			require.NoError(s.T, os.Remove(filepath.Join(s.blobs, filestorage.Bushy.Path(5004, gone))))
			s.backup(func(o *incremental.BackupOptions) { o.Blobs.SkipMissing = true })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s := twoPoints(t)
			o := restore.DrillOptions{Place: s.Repo}
			c.spoil(s, &o)

			var findings [2]extent.Extent
			var results [2]repository.Drill
			for i, scratch := range []string{t.TempDir(), tightScratch(t)} {
				o.Scratch = scratch
				o.RecordDamage = func(err error) bool {
					findings[i], _ = extent.In(err)
					return true
				}
				res, err := restore.Drill(t.Context(), o)
				require.Equal(t, c.passes, err == nil, err)
				require.Equal(t, c.isFault, res.HasFinding, err)
				results[i] = res
			}

			require.Equal(t, findings[0], findings[1])
			cause := func(d repository.Drill) string {
				before, _, _ := strings.Cut(d.Problem, "; the ")
				return before
			}
			require.Equal(t, cause(results[0]), cause(results[1]))
			require.Len(t, results[1].Moments, len(results[0].Moments))
			if c.passes {
				writing, reading := results[0].Moments[0], results[1].Moments[0]
				require.Equal(t, c.lacking, reading.LackingBlobs)
				require.Equal(t, c.lacking, writing.LackingBlobs)
				require.Equal(t, writing.Blobs, reading.UnwrittenBlobs)
				require.Equal(t, writing.BlobBytes, reading.BlobBytes)
			}
		})
	}
}

func TestABriefDrillNeedsNoSpaceForBlobs(t *testing.T) {
	s := twoPoints(t)
	res, err := restore.Drill(t.Context(), restore.DrillOptions{Place: s.Repo, Scratch: tightScratch(t), Brief: true})
	require.NoError(t, err)
	require.EqualValues(t, 3, res.Moments[0].UnwrittenBlobs)
}

func TestADrillDownloadsNoIncrementTwice(t *testing.T) {
	v := restoretest.NewVault(t)
	v.Commit(1)
	large := make([]byte, 5<<20) // more than is kept in memory
	_, _ = rand.Read(large)
	_, err := v.G.Commit("", "", fixtures.Record{OID: fixtures.ByHand, Data: large})
	require.NoError(t, err)
	_, err = v.G.Commit("", "", fixtures.Record{OID: fixtures.ByHand})
	require.NoError(t, err)
	v.Backup()
	v.Commit(1)
	v.Backup()

	scratch := t.TempDir()
	store := readonce.New(scratch, func() int64 { return 0 })
	defer store.Close()
	counter := countOpens(v.Repo)
	res, err := restore.Drill(t.Context(), restore.DrillOptions{Place: store.Wrap(counter, "far"), Scratch: scratch})
	require.NoError(t, err)
	require.Len(t, res.Moments, 2)
	require.Equal(t, 1, counter.opened[v.Increments()[0].File])
}
