package transport

import (
	"errors"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/transport/encrypted"
)

// inBuckets runs a test with a plain bucket and an encrypted one. to has the key of a master, and from that of a
// reader.
func inBuckets(t *testing.T, test func(t *testing.T, s *s3test.Server, to, from string)) {
	t.Run("plain", func(t *testing.T) {
		s := s3test.Start(t)
		test(t, s, s.URL("site"), s.URL("site"))
	})
	t.Run("encrypted", func(t *testing.T) {
		s, keys := s3test.Start(t), t.TempDir()
		_, err := encrypted.Generate(keys)
		require.NoError(t, err)
		test(t, s, WithKey(s.URL("site"), filepath.Join(keys, encrypted.WriterFile)),
			WithKey(s.URL("site"), filepath.Join(keys, encrypted.RecoveryFile)))
	})
}

func openBucket(t *testing.T, where string) backend.Place {
	place, err := Open(where, Options{})
	require.NoError(t, err)
	t.Cleanup(func() { place.Close() })
	return place
}

func requireVerified(t *testing.T, where string) {
	t.Helper()
	_, err := verify.Repository(t.Context(), openBucket(t, where), verify.Options{})
	require.NoError(t, err)
}

// shipAsCommand ships as zodbrepl ship does.
func (m *master) shipAsCommand(to string) error {
	_, err := Ship(clock.With(m.t.Context(), m.clock), ShipOptions{Repository: m.repo, Targets: []string{to},
		Findings: true})
	return err
}

// settle ships until the news of the bucket are known.
func (m *master) settle(to string) {
	for range 2 {
		require.NoError(m.t, m.shipAsCommand(to))
	}
}

func TestASteadyShipmentToABucketNeitherListsNorDeletes(t *testing.T) {
	inBuckets(t, func(t *testing.T, s *s3test.Server, to, from string) {
		m := standard(t) // the bucket gets only the second chain, after a hole
		m.settle(to)
		require.False(t, slices.ContainsFunc(s.Requests(),
			func(r s3test.Request) bool { return r.Method == "DELETE" }))
		for range 2 {
			s.Reset()
			require.NoError(t, m.shipAsCommand(to))
			require.LessOrEqual(t, len(s.Requests()), 3, "%v", s.Requests())
			m.backup(m.withBlobs())
			require.NoError(t, m.shipAsCommand(to))
			require.False(t, slices.ContainsFunc(s.Requests(), s3test.Request.IsListing), "%v", s.Requests())
			puts := slices.DeleteFunc(s.Requests(), func(r s3test.Request) bool { return r.Method == "GET" })
			require.Len(t, puts, 4, "a blob, its list, the data and the entry")
		}
		requireVerified(t, from)
	})
}

func TestAnIdleShipmentToABucketNotices(t *testing.T) {
	inBuckets(t, func(t *testing.T, s *s3test.Server, to, from string) {
		m := newMaster(t)
		m.backup()
		head := "site/" + m.backup().Entry.Path()
		m.settle(to)
		s.Delete(head)
		m.settle(to)
		require.Len(t, s.List(head), 1, "a lost entry is sent again")

		record := finding.Open(t.Context(), "", openBucket(t, from))
		require.NoError(t, record.Add(t.Context(),
			finding.New(finding.DamagedRepository, finding.Thorough, from, errors.New("a bit has flipped"))))
		for range 2 {
			require.ErrorContains(t, m.shipAsCommand(to), "a bit has flipped", "the finding of another host")
		}
		s.Delete(s.List("site/findings/")...)
		m.settle(to)

		news := s.Get("site/zodbrepl.news")
		other := m.twin()
		other.promote()
		other.ship(from)
		s.Put("site/zodbrepl.news", news)
		require.ErrorIs(t, m.shipAsCommand(to), fault.Refused, "a promotion, also without news")
	})
}

func TestAQuietBucketIsListedOnceAnHour(t *testing.T) {
	m, s := standard(t), s3test.Start(t)
	m.settle(s.URL("site"))
	m.clock = clock.Stopped(time.Now().Add(61 * time.Minute))
	for _, isListed := range []bool{true, false} {
		s.Reset()
		require.NoError(t, m.shipAsCommand(s.URL("site")))
		require.Equal(t, isListed, slices.ContainsFunc(s.Requests(), s3test.Request.IsListing))
	}
}

func TestDataWithoutAnEntryInABucketIsUsedOnlyIfItIsTheSame(t *testing.T) {
	inBuckets(t, func(t *testing.T, s *s3test.Server, to, from string) {
		m := newMaster(t)
		m.backup()
		m.ship(to)
		withoutEntries := func(m *master) {
			s.Intercept(func(r *s3test.Request) s3test.Fault {
				if r.Method == "PUT" && strings.HasPrefix(r.Key, "site/log/") {
					return s3test.Fault{Status: http.StatusForbidden, Code: "AccessDenied"}
				}
				return s3test.Fault{}
			})
			defer s.Intercept(nil)
			require.Error(t, m.shipAsCommand(to))
		}
		m.backup()
		withoutEntries(m)
		res := m.ship(to)[0]
		require.Len(t, res.Increments, 1)
		require.Zero(t, res.Sent)

		m.backup()
		inc := m.increments()[2]
		require.NoError(t, backend.WriteFile(t.Context(), openBucket(t, to), inc.File,
			make([]byte, inc.Entry.Data.StoredSize)))
		require.ErrorContains(t, m.shipAsCommand(to), "is a file of another host")
		m.backup(full)
		m.ship(to)
		require.Empty(t, s.List("site/"+inc.Entry.Name.Path()))
	})
}

func TestAStoreThatIgnoresTheConditionIsAnArchiveOnlyByChoice(t *testing.T) {
	inBuckets(t, func(t *testing.T, s *s3test.Server, to, from string) {
		m := standard(t)
		s.Intercept(s3test.IgnoreConditions)
		for range 2 {
			err := m.shipAsCommand(to)
			require.ErrorIs(t, err, backend.ErrNotExclusive)
			require.Contains(t, fault.Next(err), "archive=yes")
			require.Empty(t, s.List("site/log/"))
		}
		m.settle(to + "&archive=yes")
		requireVerified(t, from)
	})
}

func TestAnotherHistoryIsSentToANewPrefix(t *testing.T) {
	m, other, to := newMaster(t), newMaster(t), s3test.Start(t).URL("site")
	m.backup()
	m.ship(to)
	other.backup()
	err := other.shipAsCommand(to)
	require.Contains(t, fault.Next(err), "ship to a new prefix")
	require.NotContains(t, fault.Next(err), "--anew")
}
