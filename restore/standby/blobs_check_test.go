package standby_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

func skipMissing(o *incremental.BackupOptions) { o.Blobs.SkipMissing = true }

func TestTheStateCountsTheBlobsThatTheRepositoryNeverHad(t *testing.T) {
	lacking := func(p *restoretest.Pair, want int64) {
		t.Helper()
		_, err := p.Watch(p.WithBlobs)
		require.NoError(t, err)
		p.RequireCurrent()
		require.True(t, p.State().Blobs.Whole)
		require.Equal(t, want, p.State().Blobs.Lacking)
	}
	t.Run("backups without a blob directory", func(t *testing.T) {
		p := followingBlobs(t)
		p.CommitBlobs(5004, 5005)
		p.Step(1)
		lacking(p, 2)
		p.CommitBlobs(5006)
		p.Step(1)
		p.StepBlobs(5007)
		lacking(p, 0) // that backup has brought those before
		p.RequireBlobs()
	})
	t.Run("nothing was committed since", func(t *testing.T) {
		p := followingBlobs(t)
		p.CommitBlobs(5004, 5005)
		p.Step(1)
		lacking(p, 2)
		require.Zero(t, p.Step(0, p.BackingUpBlobs).Transactions)
		lacking(p, 0)
		p.RequireBlobs()
		res, err := p.Promote()
		require.NoError(t, err)
		require.EqualValues(t, len(p.NamedBlobs()), res.BlobCheck.Found)
	})
	t.Run("in the first full", func(t *testing.T) {
		p := restoretest.NewPair(t)
		p.CommitBlobs(5001, 5002)
		p.Step(1)
		lacking(p, 2)
		p.StepBlobs(5003)
		lacking(p, 0)
		p.RequireBlobs()
	})
	t.Run("a directory that is given later", func(t *testing.T) {
		p := restoretest.NewPair(t)
		p.StepBlobs(5001)
		p.CommitBlobs(5002)
		p.Step(1)
		_, err := p.Watch()
		require.NoError(t, err)
		lacking(p, 1)
	})
	t.Run("missing on the master, and in the next full", func(t *testing.T) {
		p := followingBlobs(t)
		tid := p.CommitBlobs(5004, 5005)
		path := filepath.Join(p.MasterBlobs(), filestorage.Bushy.Path(5004, tid))
		require.NoError(t, os.Remove(path))
		p.Step(1, p.BackingUpBlobs, skipMissing)
		lacking(p, 1)
		p.StepBlobs(5006)
		lacking(p, 1)
		p.Step(1, p.BackingUpBlobs, skipMissing, restoretest.AsFull)
		lacking(p, 1)
	})
	t.Run("a run that died when the full was in its place", func(t *testing.T) {
		p := followingBlobs(t)
		p.CommitBlobs(5004)
		p.Step(1, restoretest.AsFull)
		restoretest.Child{Do: "watch", Data: p.Data, Source: string(p.Shipped), Kill: "swapped", Nth: 1}.Killed(t)
		lacking(p, 1)
	})
}

func TestAnEmptyBlobIsBrought(t *testing.T) {
	p := followingBlobs(t)
	tid := p.CommitBlobs(5004)
	name := filestorage.Bushy.Path(5004, tid)
	require.NoError(t, os.Chmod(filepath.Join(p.MasterBlobs(), name), 0o600))
	require.NoError(t, os.Truncate(filepath.Join(p.MasterBlobs(), name), 0))
	p.Step(1, p.BackingUpBlobs)
	_, err := p.Watch()
	require.NoError(t, err)
	require.FileExists(t, filepath.Join(p.Blobs(), name))
}

func TestAPromotionNamesTheBlobsThatItsDirectoryLacks(t *testing.T) {
	id := func(p *restoretest.Pair, i int) string {
		b := p.NamedBlobs()[i]
		return filepath.Join(p.Blobs(), filestorage.Bushy.Path(b.OID, b.TID))
	}
	for _, c := range []struct {
		name    string
		damage  func(p *restoretest.Pair) error
		lacking int64
	}{
		{"one was removed", func(p *restoretest.Pair) error { return os.Remove(id(p, 1)) }, 1},
		{"one was cut", func(p *restoretest.Pair) error {
			return errors.Join(os.Chmod(id(p, 1), 0o600), os.Truncate(id(p, 1), 3))
		}, 1},
		{"the directory is not mounted", func(p *restoretest.Pair) error {
			require.NoError(t, os.RemoveAll(p.Blobs()))
			return os.Mkdir(p.Blobs(), 0o755)
		}, 4},
		{"one was never in the repository", func(p *restoretest.Pair) error {
			p.CommitBlobs(5009)
			p.Step(1)
			return nil
		}, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := followingBlobs(t)
			require.NoError(t, c.damage(p))
			log := &restoretest.Records{}
			res, err := p.Promote(func(o *standby.PromoteOptions) { o.Log = slog.New(log) })
			require.NoError(t, err)
			require.Equal(t, c.lacking, res.BlobCheck.Lacking)
			require.Equal(t, int64(len(p.NamedBlobs())), res.BlobCheck.Lacking+res.BlobCheck.Found)
			require.Contains(t, res.BlobCheck.First, p.Blobs()+"/0x")
			require.Contains(t, res.BlobCheck.Next, "zodbrepl recover")
			require.Equal(t, 1, log.Count("blobs that Data.fs refers to are missing"))
		})
	}
	t.Run("no repository can be read", func(t *testing.T) {
		p := followingBlobs(t)
		require.NoError(t, os.Remove(id(p, 0)))
		res, err := p.Promote(func(o *standby.PromoteOptions) { o.Source = nil })
		require.NoError(t, err)
		require.EqualValues(t, 1, res.BlobCheck.Lacking)
		require.EqualValues(t, 3, res.BlobCheck.Found)
	})
}

// In an emergency the transactions count: blobs can be brought later.
func TestNoBlobDirectoryKeepsANodeFromItsPromotion(t *testing.T) {
	for _, c := range []struct {
		name  string
		spoil func(dir string) error
	}{
		{"it is not mounted", func(dir string) error {
			require.NoError(t, os.RemoveAll(dir))
			return os.Mkdir(dir, 0o755)
		}},
		{"it is gone", os.RemoveAll},
		{"it is full", func(dir string) error {
			require.NoError(t, os.RemoveAll(filepath.Join(dir, "tmp")))
			return os.WriteFile(filepath.Join(dir, "tmp"), nil, 0o600) // no file can be made there
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := followingBlobs(t)
			p.StepBlobs(5004, 5005)
			p.Step(2)
			p.StepBlobs(5006)
			require.NoError(t, c.spoil(p.Blobs()))
			before, _ := filepath.Glob(filepath.Join(p.Blobs(), "*"))
			res, err := p.Promote()
			require.NoError(t, err)
			require.Equal(t, p.Newest().Boundary, res.Boundary.Boundary)
			require.Empty(t, res.Missing)
			require.EqualValues(t, 3, res.LackingBlobs)
			require.NotZero(t, res.BlobCheck.Next)
			require.False(t, res.Blobs.Whole)
			after, _ := filepath.Glob(filepath.Join(p.Blobs(), "*"))
			require.Equal(t, before, after)
		})
	}
}

// silent is a directory whose blobs, or whose lists of them, never arrive.
type silent struct {
	backend.Dir
	pattern string
}

func (s silent) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if ok, err := path.Match(s.pattern, name); ok || err != nil {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return s.Dir.Open(ctx, name)
}

func TestBlobsThatDoNotArriveInTimeDelayNoPromotion(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		p := followingBlobs(t)
		p.StepBlobs(5004)
		p.Step(3)
		start := time.Now()
		res, err := p.Promote(func(o *standby.PromoteOptions) {
			o.Source, o.DrainLimit, o.BlobLimit = silent{p.Shipped, "blobs/*/*"}, time.Second, 100*time.Millisecond
		})
		require.NoError(t, err)
		require.Less(t, time.Since(start), time.Second)
		require.Equal(t, p.Newest().Boundary, res.Boundary.Boundary, "all transactions are there")
		require.EqualValues(t, 1, res.LackingBlobs)
		require.EqualValues(t, 1, res.BlobCheck.Lacking)
	})
}

func TestTheLookForBlobsEndsInTime(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		p := followingBlobs(t)
		res, err := p.Promote(func(o *standby.PromoteOptions) {
			o.Source, o.BlobLimit = silent{p.Shipped, "*.blobs"}, 100*time.Millisecond
		})
		require.NoError(t, err)
		require.Contains(t, res.BlobCheck.Problem, "100ms")
		require.Contains(t, res.BlobCheck.Next, p.Blobs())
	})
}

func TestAWatchWaitsForItsBlobDirectory(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		p := followingBlobs(t)
		away := p.Blobs() + ".away"
		require.NoError(t, os.Rename(p.Blobs(), away))
		require.NoError(t, filestorage.MakeBlobDir(p.Blobs(), filestorage.Bushy)) // a server does so in a mount point
		w := p.Start(p.WithBlobs)
		good := p.Step(1)
		p.StepBlobs(5004)
		p.Until("reported", func(st node.State) bool {
			return st.Condition.Name == "blobs-unmounted" && st.Applied.Boundary.Boundary == good.Boundary.Boundary
		})
		require.Equal(t, []string{".layout", "tmp"}, restoretest.FileNames(t, p.Blobs()))
		require.NoError(t, os.RemoveAll(p.Blobs()))
		require.NoError(t, os.Rename(away, p.Blobs()))
		p.UntilApplied(p.Newest())
		require.NoError(t, w.Stop(t))
		p.RequireBlobs()
	})
}

// The first run is the longest: it may be interrupted, and the directory not be mounted when it goes on.
func TestAFirstRunThatDiedKnowsItsBlobDirectory(t *testing.T) {
	p := restoretest.NewPair(t)
	p.StepBlobs(5001, 5002)
	restoretest.Child{Do: "watch", Data: p.Data, Source: string(p.Shipped), Blobs: p.Blobs(), Kill: "blob named",
		Nth: 1}.Killed(t)
	require.Equal(t, node.ConditionBehind, p.State().Condition.Name)
	away := p.Blobs() + ".away"
	require.NoError(t, os.Rename(p.Blobs(), away))
	require.NoError(t, os.Mkdir(p.Blobs(), 0o755))
	_, err := p.Watch(p.WithBlobs)
	require.ErrorContains(t, err, "is not the blob directory that watch has filled")
	require.NotEmpty(t, fault.Next(err))
	require.Empty(t, restoretest.FileNames(t, p.Blobs()))
	require.NoError(t, os.Remove(p.Blobs()))
	require.NoError(t, os.Rename(away, p.Blobs()))
	_, err = p.Watch(p.WithBlobs)
	require.NoError(t, err)
	p.RequireBlobs()
}
