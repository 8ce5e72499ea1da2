package finding_test

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/finding"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/transport"
)

func TestOnlyAnExaminationThatStopsItsRenewalsCounts(t *testing.T) {
	for name, policy := range map[string]s3test.Interceptor{"deletes": nil, "may not delete": s3test.DenyDelete} {
		t.Run(name, func(t *testing.T) {
			store := s3test.StartMemory(t)
			synctest.Test(t, func(t *testing.T) {
				place, err := transport.Open(store.URL("bucket"), transport.Options{MayBegin: true})
				require.NoError(t, err)
				defer place.Close()
				allow := func(p s3test.Interceptor) { store.With(func(c *s3test.Contents) { c.Intercept = p }) }
				open := func() *finding.Record {
					r := finding.Open(t.Context(), "", place)
					require.NoError(t, r.Err())
					return r
				}
				announce := func() func() {
					end, err := open().Announce(t.Context(), finding.UnfinishedDrill, finding.Thorough, "bucket")
					require.NoError(t, err)
					return end
				}
				cutOff := func(end func()) {
					allow(func(*s3test.Request) s3test.Fault { return s3test.Fault{Status: http.StatusForbidden} })
					end()
					allow(policy)
				}
				later := func() []finding.Finding {
					time.Sleep(7*time.Hour + time.Minute)
					return open().All()
				}
				allow(policy)
				end := announce()
				require.Empty(t, later(), "it runs")
				end()
				require.Empty(t, later(), "it has ended")

				cutOff(announce())
				require.NoError(t, open().Clear(t.Context(), finding.UnfinishedDrill, finding.Thorough))
				require.Empty(t, later(), "the next one had a result")

				cutOff(announce())
				announce()()
				require.Len(t, later(), 1, "the next one had no result")
				files, err := place.List(t.Context(), "findings")
				require.NoError(t, err)
				require.Len(t, files, 1)
			})
		})
	}
}
