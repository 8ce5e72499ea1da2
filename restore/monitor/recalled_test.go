package monitor_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
	"zodbrepl/transport"
	"zodbrepl/transport/encrypted"
)

// bucketPair is a master and a standby that share a bucket.
type bucketPair struct {
	*restoretest.Pair
	t        *testing.T
	s        *s3test.Server
	to, from string
	clock    func() time.Time // of read
}

func newBucketPair(t *testing.T, isEncrypted bool) bucketPair {
	p := bucketPair{Pair: restoretest.NewPair(t), t: t, s: s3test.Start(t)}
	p.to, p.from = p.s.URL("site"), p.s.URL("site")
	if isEncrypted {
		_, err := encrypted.Generate(p.Dir)
		require.NoError(t, err)
		p.to = transport.WithKey(p.to, filepath.Join(p.Dir, encrypted.WriterFile))
		p.from = transport.WithKey(p.from, filepath.Join(p.Dir, encrypted.RecoveryFile))
	}
	p.advance(4)
	return p
}

// advance makes increments, and ships them.
func (p bucketPair) advance(n int) (last incremental.BackupResult) {
	for range n {
		p.CommitBlobs(5001)
		last = p.Backup(p.BackingUpBlobs)
	}
	_, err := transport.Ship(p.t.Context(), transport.ShipOptions{Repository: p.Repo, Targets: []string{p.to}})
	require.NoError(p.t, err)
	return last
}

func (p bucketPair) open(where string) backend.Place {
	place, err := transport.Open(where, transport.Options{})
	require.NoError(p.t, err)
	p.t.Cleanup(func() { place.Close() })
	return place
}

func (p bucketPair) follow(from backend.Place) {
	_, err := p.Watch(p.WithBlobs, func(o *standby.WatchOptions) { o.Source, o.Hint = from, "" })
	require.NoError(p.t, err)
}

func (p bucketPair) read(o monitor.StatusOptions) monitor.Status {
	p.s.Reset()
	s, err := monitor.ReadStatus(clock.With(p.t.Context(), p.clock), o)
	require.NoError(p.t, err)
	return s
}

func (p bucketPair) master() monitor.Status {
	return p.read(monitor.StatusOptions{Data: p.G.Path(),
		Places: []monitor.Place{{Source: p.Repo, Local: string(p.Repo)}, {Source: p.open(p.to)}}})
}

func (p bucketPair) standby() monitor.Status {
	return p.read(monitor.StatusOptions{Data: p.Data, Source: p.open(p.from)})
}

func (p bucketPair) requireBrief(s monitor.Status, copies int) {
	p.t.Helper()
	requests := p.s.Requests()
	require.LessOrEqual(p.t, len(requests), 3, "%v", requests)
	require.False(p.t, slices.ContainsFunc(requests, s3test.Request.IsListing), "%v", requests)
	require.Len(p.t, s.Copies, copies)
	for _, c := range s.Copies {
		require.Empty(p.t, c.Problem)
		require.Equal(p.t, p.G.LastTID(), c.LastTID, c.Where)
	}
}

func TestASteadyCheckOfABucketMakesThreeRequests(t *testing.T) {
	for _, isEncrypted := range []bool{false, true} {
		p := newBucketPair(t, isEncrypted)
		p.master()
		p.advance(3)
		p.requireBrief(p.master(), 2)

		from := p.open(p.from)
		p.follow(from)
		require.Len(t, p.master().Copies, 3, "a new standby is seen at once")
		p.standby()
		p.advance(2)
		require.EqualValues(t, 2, p.standby().Pending)
		require.EqualValues(t, 2, p.master().Copies[2].Missing)
		p.follow(from)
		p.requireBrief(p.master(), 3)
		p.requireBrief(p.standby(), 1)
	}
}

// An account that may not delete cannot remove these.
func TestTheRemainsOfEndedFindingsCostNoRequests(t *testing.T) {
	p := newBucketPair(t, true)
	for name, content := range map[string]string{
		"damaged-repository.1.0123456789abcdef.json":         "{}",
		"damaged-repository.1.0123456789abcdef.json.cleared": "cleared\n",
		"unfinished-comparison.3.any.begun":                  "",
		"entries.faulty":                                     `{"format": 1, "entries": null}`,
		"source.damage":                                      `{"format": 1}`,
	} {
		require.NoError(t, backend.WriteFile(t.Context(), p.open(p.to), "findings/"+name, []byte(content)))
	}
	require.Empty(t, p.master().Findings)
	p.requireBrief(p.master(), 2)
}

func TestASteadyCheckOfABucketNotices(t *testing.T) {
	steady := func(t *testing.T) bucketPair {
		p := newBucketPair(t, true)
		p.master()
		p.requireBrief(p.master(), 2)
		return p
	}
	t.Run("the finding of another host", func(t *testing.T) {
		p := steady(t)
		require.NoError(t, finding.Open(t.Context(), "", p.open(p.from)).Add(t.Context(),
			finding.New(finding.DamagedRepository, finding.Thorough, p.from, errors.New("a bit has flipped"))))
		for range 2 {
			require.Len(t, p.master().Findings, 1)
		}
		p.s.Delete(p.s.List("site/findings/")...)
		require.Empty(t, p.master().Findings)
	})
	t.Run("a standby whose status was removed", func(t *testing.T) {
		p := steady(t)
		p.follow(p.open(p.from))
		p.master()
		p.requireBrief(p.master(), 3)
		p.s.Delete(p.s.List("site/standby/")...)
		require.Len(t, p.master().Copies, 2)
		p.requireBrief(p.master(), 2)
	})
	t.Run("a lost head", func(t *testing.T) {
		p := steady(t)
		p.s.Delete("site/" + p.advance(1).Entry.Path())
		require.EqualValues(t, 1, p.master().Copies[1].Missing)
	})
	t.Run("a bucket that was emptied", func(t *testing.T) {
		p := steady(t)
		p.s.Delete(p.s.List("site/")...)
		require.NotEmpty(t, p.master().Copies[1].Problem)
	})
	t.Run("a promotion, also without news", func(t *testing.T) {
		p := steady(t)
		news := p.s.Get("site/zodbrepl.news")
		p.follow(p.open(p.from))
		_, err := p.Promote(func(o *standby.PromoteOptions) { o.Source = p.open(p.from) })
		require.NoError(t, err)
		p.s.Put("site/zodbrepl.news", news)
		require.Equal(t, "superseded", p.master().Condition.Name)
	})
	t.Run("a lost file, within an hour, and from then on", func(t *testing.T) {
		p := steady(t)
		p.Ship()
		file := p.EntryOf(p.Newest()).Data.File
		p.s.Delete("site/" + file)
		p.clock = clock.Stopped(time.Now().Add(61 * time.Minute))
		for range 2 {
			require.Contains(t, p.master().Copies[1].Problem, file+" is missing")
		}
	})
	t.Run("a damaged memo", func(t *testing.T) {
		p := steady(t)
		memos, _ := filepath.Glob(p.Repo.Path("hints/listed-*"))
		require.NoError(t, os.WriteFile(memos[0], []byte("{}"), 0o600))
		require.Empty(t, p.master().Copies[1].Problem)
		p.requireBrief(p.master(), 2)
	})
}

func TestAMissingFileInABucketIsFoundWithoutReadingEveryEntry(t *testing.T) {
	p := newBucketPair(t, false)
	p.advance(28)
	files := slices.DeleteFunc(p.s.List("site/2"), func(key string) bool { return filepath.Ext(key) == ".blobs" })
	require.Len(t, files, 32)
	for _, key := range []string{files[0], files[1], files[13], files[31]} {
		content := p.s.Get(key)
		p.s.Delete(key)
		s := p.read(monitor.StatusOptions{Places: []monitor.Place{{Source: p.open(p.from)}}})
		require.Contains(t, s.Copies[0].Problem, filepath.Base(key)+" is missing")
		require.Less(t, len(p.s.Requests()), 20, "%v", p.s.Requests())
		p.s.Put(key, content)
	}
}
