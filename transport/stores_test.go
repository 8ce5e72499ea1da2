package transport

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/internal/testing/testkit"
)

func TestALargeFileIsResumedAfterAnOutageAndSentAnewAfterAConflict(t *testing.T) {
	testkit.Long(t, "the short tier has both for the places alone")
	inBuckets(t, func(t *testing.T, s *s3test.Server, to, from string) {
		m := newMaster(t)
		m.backupMuch(3 * batchBytes / 2)
		var dead atomic.Value
		s.Intercept(func(r *s3test.Request) (f s3test.Fault) {
			if r.Query.Get("partNumber") == "2" {
				dead.Store(r.Query.Get("uploadId"))
				f.Status = 507
			}
			return f
		})
		require.Error(t, m.shipAsCommand(to))
		s.Reset()
		s.Intercept(func(r *s3test.Request) s3test.Fault {
			if r.Method == "POST" && r.Query.Get("uploadId") == dead.Load() {
				return s3test.Fault{Status: 409, Code: "ConditionalRequestConflict"}
			}
			return s3test.DenyDelete(r)
		})
		require.NoError(t, m.shipAsCommand(to))
		parts := map[bool]int{} // by whether they are of the first upload
		for _, r := range s.Requests() {
			if r.Query.Has("partNumber") {
				parts[r.Query.Get("uploadId") == dead.Load()]++
			}
		}
		require.Equal(t, map[bool]int{true: 1, false: 2}, parts)
		requireVerified(t, from)
	})
}

func TestAStoreThatHasLostItsConditionalWritesIsRefusedWithinADay(t *testing.T) {
	store, m := s3test.StartMemory(t), newMaster(t)
	to := store.URL("site")
	m.backup()
	m.ship(to)
	h := hints.ReadTarget(t.Context(), m.repo, TargetName(to))
	h.ExclusiveProvenAt = time.Now().Add(-25 * time.Hour)
	require.NoError(t, h.Write(t.Context(), m.repo))

	store.With(func(c *s3test.Contents) { c.Objects["site/zodbrepl.probe"] = s3test.Object{Frozen: true} })
	m.backup()
	require.NoError(t, m.shipAsCommand(to), "a test without a result stops no backup")

	store.With(func(c *s3test.Contents) { c.Intercept = s3test.IgnoreConditions })
	m.backup()
	for range 2 {
		require.ErrorIs(t, m.shipAsCommand(to), backend.ErrNotExclusive)
	}
}
