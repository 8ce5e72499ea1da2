package s3

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/testing/s3test"
)

func TestOnlyARuleForAllOldVersionsOfThePrefixCounts(t *testing.T) {
	const (
		on     = "<Status>Enabled</Status>"
		days   = "<NoncurrentDays>35</NoncurrentDays>"
		expiry = "<NoncurrentVersionExpiration>" + days + "</NoncurrentVersionExpiration>"
		tag    = "<Tag><Key>a</Key><Value>b</Value></Tag>"
	)
	filter := func(inner string) string { return on + expiry + "<Filter>" + inner + "</Filter>" }
	store := s3test.StartMemory(t)
	bucket := versioning{openURL(t, store.URL("site"), Options{})}
	for rule, want := range map[string]backend.OldVersions{
		filter(""):                                  backend.RuleExpires,
		filter("<Prefix>site/</Prefix>"):            backend.RuleExpires,
		filter("<And><Prefix>si</Prefix></And>"):    backend.RuleExpires,
		on + expiry + "<Prefix>site</Prefix>":       backend.RuleExpires,
		on + expiry + "<Prefix>site2/</Prefix>":     backend.NoRule,
		filter("<Prefix>site/log/</Prefix>"):        backend.NoRule,
		filter("<And><Prefix>other</Prefix></And>"): backend.NoRule,
		filter(tag):                                    backend.NoRule,
		filter("<And>" + tag + "</And>"):               backend.NoRule,
		"<Status>Disabled</Status>" + expiry:           backend.NoRule,
		on + "<Expiration><Days>9</Days></Expiration>": backend.NoRule,

		filter("<ObjectSizeLessThan>9</ObjectSizeLessThan>"): backend.NoRule,
		on + "<NoncurrentVersionExpiration>" + days + "<NewerNoncurrentVersions>1</NewerNoncurrentVersions>" +
			"</NoncurrentVersionExpiration>": backend.NoRule,
	} {
		store.With(func(c *s3test.Contents) {
			c.Intercept = func(r *s3test.Request) (f s3test.Fault) {
				if r.Query.Has("lifecycle") {
					f.Status = http.StatusOK
					f.Body = "<LifecycleConfiguration><Rule>" + rule + "</Rule></LifecycleConfiguration>"
				}
				return f
			}
		})
		answer, err := bucket.AskOldVersions(t.Context())
		require.NoError(t, err)
		require.Equal(t, want, answer, rule)
	}
}
