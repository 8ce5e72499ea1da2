package s3

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/repo/layers"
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
	for rule, want := range map[string]layers.OldVersions{
		filter(""):                                  layers.RuleExpires,
		filter("<Prefix>site/</Prefix>"):            layers.RuleExpires,
		filter("<And><Prefix>si</Prefix></And>"):    layers.RuleExpires,
		on + expiry + "<Prefix>site</Prefix>":       layers.RuleExpires,
		on + expiry + "<Prefix>site2/</Prefix>":     layers.NoRule,
		filter("<Prefix>site/log/</Prefix>"):        layers.NoRule,
		filter("<And><Prefix>other</Prefix></And>"): layers.NoRule,
		filter(tag):                                    layers.NoRule,
		filter("<And>" + tag + "</And>"):               layers.NoRule,
		"<Status>Disabled</Status>" + expiry:           layers.NoRule,
		on + "<Expiration><Days>9</Days></Expiration>": layers.NoRule,

		filter("<ObjectSizeLessThan>9</ObjectSizeLessThan>"): layers.NoRule,
		on + "<NoncurrentVersionExpiration>" + days + "<NewerNoncurrentVersions>1</NewerNoncurrentVersions>" +
			"</NoncurrentVersionExpiration>": layers.NoRule,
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
