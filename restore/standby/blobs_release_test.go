package standby_test

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/retention"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// packedSite has a standby with two blobs that a pack has removed, of the objects 5001 and 5002.
type packedSite struct {
	*deeds
	t   *testing.T
	old filestorage.TID
}

func newPackedSite(t *testing.T) packedSite {
	s := packedSite{deeds: &deeds{Pair: restoretest.NewPair(t)}, t: t}
	s.old = s.CommitBlobs(5001, 5002)
	s.Step(1, s.BackingUpBlobs)
	s.nextDay()
	s.CommitBlobs(5001, 5002)
	require.NoError(t, s.G.Pack(s.G.LastTID()))
	s.Step(1, s.BackingUpBlobs)
	s.nextDay()
	return s
}

// nextDay watches after the grace period, and returns the warnings.
func (s packedSite) nextDay(change ...func(*standby.WatchOptions)) string {
	var log bytes.Buffer
	s.Forward(25 * time.Hour)
	_, err := s.Watch(append(change, s.WithBlobs, func(o *standby.WatchOptions) {
		o.Blobs.Grace = 24 * time.Hour
		o.Log = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	})...)
	require.NoError(s.t, err)
	return log.String()
}

func (s packedSite) requireReleased() {
	require.Empty(s.t, s.nextDay())
	require.NoFileExists(s.t, s.blobFile(5001, s.old))
	require.NoFileExists(s.t, s.blobFile(5002, s.old))
	left, err := filepath.Glob(s.Data + ".zodbrepl-packed-*")
	require.NoError(s.t, err)
	require.Empty(s.t, left)
}

// replaceFile leaves the other names of the file alone. Without content it only removes the file.
func replaceFile(t *testing.T, path string, content []byte) {
	require.NoError(t, os.RemoveAll(path))
	if content != nil {
		require.NoError(t, os.WriteFile(path, content, 0o440))
	}
}

func TestAPackedBlobStaysWhileTheRepositoryNeedsIt(t *testing.T) {
	for _, harm := range []string{"blob changed", "blob short", "blob lost", "list lost", "entry changed"} {
		for _, end := range []string{"repair", "prune"} {
			if end == "prune" && !strings.HasPrefix(harm, "blob") {
				continue
			}
			t.Run(harm+", "+end, func(t *testing.T) {
				s := newPackedSite(t)
				path := s.Shipped.Path(blob.Store.Path(5001, s.old))
				good := restoretest.Read(t, path)
				contents := map[string][]byte{"blob changed": bytes.ToUpper(good), "blob short": good[:3]}
				replaceFile(t, path, contents[harm])
				switch harm {
				case "list lost":
					lists, _ := filepath.Glob(s.Shipped.Path("*.blobs"))
					replaceFile(t, lists[0], nil)
				case "entry changed":
					entries, _ := filepath.Glob(s.Shipped.Path("log/0*"))
					replaceFile(t, entries[1], []byte("damaged"))
				}
				for range 2 {
					require.Regexp(t, "zodbrepl verify.*zodbrepl repair .*--from", s.nextDay())
					record := finding.Open(t.Context(), "", s.Shipped)
					if contents[harm] != nil {
						require.Len(t, record.All(), 1, "check must know")
					}
					require.NoError(t, record.Clear(t.Context(), finding.DamagedRepository, finding.Thorough))
					require.Equal(t, good, restoretest.Read(t, s.blobFile(5001, s.old)))
					require.NoFileExists(t, s.blobFile(5002, s.old))
				}
				if end == "repair" {
					replaceFile(t, path, good)
				} else {
					_, err := retention.Prune(t.Context(), s.Shipped, retention.Options{Keep: retention.Keep{Last: 1}})
					require.NoError(t, err)
				}
				s.requireReleased()
			})
		}
	}
}

func TestAPackedBlobThatIsDamagedOnTheStandbyIsRemoved(t *testing.T) {
	s := newPackedSite(t)
	replaceFile(t, s.blobFile(5001, s.old), []byte("damaged"))
	s.requireReleased()
}

type slowStore struct {
	backend.Place
	wait func()
}

func (s slowStore) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if strings.HasPrefix(name, "blobs/") {
		s.wait()
	}
	return s.Place.Open(ctx, name)
}

func TestPackedBlobsAreComparedInTurns(t *testing.T) {
	s := newPackedSite(t)
	slow := func(o *standby.WatchOptions) { o.Source = slowStore{o.Source, func() { s.Forward(time.Minute) }} }
	require.Empty(t, s.nextDay(slow))
	require.NoFileExists(t, s.blobFile(5001, s.old))
	require.FileExists(t, s.blobFile(5002, s.old))
	require.Empty(t, s.nextDay(slow))
	require.NoFileExists(t, s.blobFile(5002, s.old))
	s.requireReleased()
}

func TestNoPackedBlobGoesWhenTheRepositoryIsUnmountedMeanwhile(t *testing.T) {
	s := newPackedSite(t)
	unmount := sync.OnceFunc(func() {
		assert.NoError(t, os.Rename(string(s.Shipped), string(s.Shipped)+".away"))
		assert.NoError(t, os.Mkdir(string(s.Shipped), 0o755))
	})
	warnings := s.nextDay(func(o *standby.WatchOptions) { o.Source = slowStore{o.Source, unmount} })
	require.Contains(t, warnings, "keeping")
	require.FileExists(t, s.blobFile(5001, s.old))
}

func TestAWatchThatIsKilledAmongPackedBlobsKeepsTheNeededOne(t *testing.T) {
	s := newPackedSite(t)
	path := s.Shipped.Path(blob.Store.Path(5001, s.old))
	good := restoretest.Read(t, path)
	replaceFile(t, path, nil)
	for nth := 1; nth <= 2; nth++ {
		restoretest.Child{Do: "watch", Data: s.Data, Source: string(s.Shipped), Blobs: s.Blobs(),
			Kill: "blob released", Nth: nth}.Killed(t)
		require.Equal(t, good, restoretest.Read(t, s.blobFile(5001, s.old)))
		s.RequireBlobs()
	}
	require.Contains(t, s.nextDay(), "keeping")
	replaceFile(t, path, good)
	s.requireReleased()
}
