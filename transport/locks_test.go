package transport

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/transport/encrypted"
)

// lockedBucket returns a bucket with object lock, and its URL with writer.key and without lock=.
func lockedBucket(t *testing.T) (*s3test.Server, string) {
	s, keys := s3test.StartLocked(t), t.TempDir()
	_, err := encrypted.Generate(keys)
	require.NoError(t, err)
	return s, WithKey(s.URL("site"), filepath.Join(keys, encrypted.WriterFile))
}

// extendedBy ships, and returns the keys whose locks were extended.
func (m *master) extendedBy(s *s3test.Server, to string) []string {
	m.t.Helper()
	s.Reset()
	require.NoError(m.t, m.shipAsCommand(to))
	return extended(s)
}

func extended(s *s3test.Server) (keys []string) {
	for _, r := range s.Requests() {
		if r.Method == "PUT" && r.Query.Has("retention") {
			keys = append(keys, r.Key)
		}
	}
	return keys
}

func (m *master) ageLocks(to string, days int) {
	h := hints.ReadLocking(m.t.Context(), m.repo, TargetName(to))
	h.Locks.Done.Since = h.Locks.Done.Since.AddDate(0, 0, -days)
	require.NoError(m.t, h.Write(m.t.Context(), m.repo))
}

func TestLocksAreExtendedOnceAWeek(t *testing.T) {
	m := newMaster(t)
	s, to := lockedBucket(t)
	to += "&lock=35d"
	blobs := m.withBlobs()
	m.backup(blobs)
	m.name("kept")
	require.NotContains(t, strings.Join(m.extendedBy(s, to), " "), "/blobs/", "they were written with a lock")
	m.backup(blobs, full)
	m.settle(to)
	unneeded := m.increments()[1]
	m.backup(blobs, full)
	require.NotContains(t, strings.Join(m.extendedBy(s, to), " "), "/blobs/", "the chain before has them too")
	m.backup(m.withBlobs())
	m.ageLocks(to, 6)
	require.Empty(t, m.extendedBy(s, to))
	require.Empty(t, m.extendedBy(s, to))
	require.LessOrEqual(t, len(s.Requests()), 3)

	m.ageLocks(to, 1)
	want := slices.DeleteFunc(s.List(""), func(key string) bool {
		return strings.HasPrefix(key, "site/"+string(unneeded.Stamp)) || key == "site/"+unneeded.Entry.Name.Path() ||
			key == "site/zodbrepl.news" || strings.HasSuffix(key, ".probe")
	})
	want = append(want, "site/zodbrepl.locked") // its earlier version, for the test of the times
	require.ElementsMatch(t, want, m.extendedBy(s, to))
	m.clock = clock.Stopped(time.Date(2080, 1, 1, 0, 0, 0, 0, time.UTC))
	require.Empty(t, m.extendedBy(s, to))
}

// The hint of a former master may have a full backup that a promotion has left behind.
func TestLocksCoverTheNewestChainIfTheHintHasALaterOne(t *testing.T) {
	m := newMaster(t)
	s, to := lockedBucket(t)
	to += "&lock=35d"
	m.backup()
	m.extendedBy(s, to)

	h := hints.ReadLocking(t.Context(), m.repo, TargetName(to))
	h.Locks.Chain.Number += 5
	require.NoError(t, h.Write(t.Context(), m.repo))
	m.ageLocks(to, 7)
	require.Contains(t, m.extendedBy(s, to), "site/"+m.increments()[0].File)
}

func TestLocksThatFailHoldNothingBackAndAreContinued(t *testing.T) {
	m := newMaster(t)
	s, to := lockedBucket(t)
	m.backup(m.withBlobs())
	m.ship(to)
	to += "&lock=35d"
	s.Intercept(func(r *s3test.Request) s3test.Fault {
		if r.Query.Has("retention") && strings.Contains(r.Key, "/blobs/") {
			return s3test.Fault{Status: 403, Code: "AccessDenied"}
		}
		return s3test.Fault{}
	})
	require.ErrorContains(t, m.shipAsCommand(to), "s3:PutObjectRetention")
	m.backup(m.withBlobs())
	o := m.to(to)
	log, text := logged()
	o.Log = log
	res, err := Ship(t.Context(), o)
	require.NoError(t, err)
	require.Len(t, res[0].Increments, 1)
	require.Contains(t, text.String(), `WARN msg="not all object locks`)
	s.Intercept(nil)
	keys := m.extendedBy(s, to)
	require.Subset(t, keys, s.List("site/blobs/"))
	require.NotContains(t, keys, "site/"+m.increments()[0].File)

	list := "site/" + m.increments()[0].Entry.Data.Blobs.File
	good := s.Get(list)
	s.Put(list, []byte("damaged"))
	m.ageLocks(to, 7)
	require.ErrorIs(t, m.shipAsCommand(to), fault.Corrupt)
	s.Reset()
	require.ErrorIs(t, m.shipAsCommand(to), fault.Corrupt, "the blobs of that list are still not locked")
	m.ship(to)
	require.NotEmpty(t, hints.ReadLocking(t.Context(), m.repo, TargetName(to)).Locks.Failure)
	for _, r := range s.Requests() {
		require.False(t, r.Query.Has("retention"), "the pass has got past the damage")
	}
	s.Put(list, good)
	require.Subset(t, m.extendedBy(s, to), s.List("site/blobs/"))
	require.Empty(t, m.extendedBy(s, to))
}

func TestBlobsThatDamageHasHiddenAreLockedAfterTheirChainHasEnded(t *testing.T) {
	m := newMaster(t)
	s, to := lockedBucket(t)
	to += "&lock=35d"
	m.backup(m.withBlobs())
	m.ship(to)
	hidden, list := s.List("site/blobs/"), "site/"+m.increments()[0].Entry.Data.Blobs.File
	good := s.Get(list)
	s.Put(list, []byte("damaged"))
	m.ageLocks(to, 7)
	require.ErrorIs(t, m.shipAsCommand(to), fault.Corrupt)
	blobs := m.withBlobs()
	m.pack()
	m.backup(blobs)
	for range 2 {
		require.ErrorIs(t, m.shipAsCommand(to), fault.Corrupt)
	}
	m.ageLocks(to, 7)
	s.Reset()
	m.ship(to)
	require.NotEmpty(t, extended(s))
	require.NotContains(t, extended(s), "site/"+m.increments()[0].File, "the chain must become prunable")

	s.Put(list, good)
	s.Reset()
	m.ship(to)
	require.Empty(t, extended(s), "a backup looks once an hour")
	h := hints.ReadLocking(t.Context(), m.repo, TargetName(to))
	require.NotEmpty(t, h.Locks.Failure)
	h.Hidden.Seen = h.Hidden.Seen.Add(-time.Hour)
	require.NoError(t, h.Write(t.Context(), m.repo))
	m.ship(to)
	require.Subset(t, extended(s), hidden)
	require.Empty(t, hints.ReadLocking(t.Context(), m.repo, TargetName(to)).Locks.Failure)
	require.Empty(t, m.extendedBy(s, to))
}

func TestLocksNeedABucketWithObjectLock(t *testing.T) {
	m, s := standard(t), s3test.StartVersioned(t)
	require.ErrorContains(t, m.shipAsCommand(s.URL("site", "lock=35d")), "does not have object lock")
	require.ErrorContains(t, m.shipAsCommand(s.URL("site", "as-of=2024-03-01%2010:00+01:00")), "cannot be a target")
	require.Empty(t, s.List(""))
}

func TestADeletedBlobIsShippedOverItsDeleteMarker(t *testing.T) {
	s, sealed := lockedBucket(t)
	for prefix, to := range map[string]string{"site": sealed, "plain": s.URL("plain")} {
		m := newMaster(t)
		blobs := m.withBlobs()
		m.backup(blobs)
		m.ship(to)
		s.Delete(s.List(prefix + "/blobs/")...)
		m.backup(blobs, full)
		m.ship(to)
		require.Len(t, s.List(prefix+"/blobs/"), 1)
	}
}

func TestStaleDataInABucketIsPrunedOnlyByItsAge(t *testing.T) {
	m, s := newMaster(t), s3test.Start(t)
	to := s.URL("site")
	m.backup()
	other := m.twin()
	m.backup()
	m.ship(to)
	stale := []string{"site/" + m.increments()[1].File, "site/2024-03-01-11-30-00.deltafsz"}
	s.Put(stale[1], []byte("without an entry"))
	other.promote()
	other.now = m.now
	other.backup(full)
	other.ship(to)
	prune := func(age, later int) []string {
		_, err := retention.Prune(t.Context(), openBucket(t, to), retention.Options{Keep: retention.Keep{Last: 1},
			Quarantine: retention.Age{Days: age}, Now: func() time.Time { return time.Now().AddDate(0, 0, later) }})
		require.NoError(t, err)
		requireVerified(t, to)
		return s.List("site/2024")
	}
	newest := "site/" + other.increments()[1].File
	all := append(stale, "site/"+m.increments()[0].File, newest) // the stale delta needs its full backup
	require.ElementsMatch(t, all, prune(0, 100))
	require.ElementsMatch(t, all, prune(90, 89))
	require.Equal(t, []string{newest}, prune(90, 91))
}
