//go:build interop

package stores

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/s3test"
	"zodbrepl/internal/testing/testkit"
)

// lifecycleRule has only the actions that cannot touch a current object.
type lifecycleRule struct {
	ID, Status                     string
	Filter                         struct{ Prefix string }
	NoncurrentVersionExpiration    struct{ NoncurrentDays int }
	Expiration                     struct{ ExpiredObjectDeleteMarker bool }
	AbortIncompleteMultipartUpload struct{ DaysAfterInitiation int }
}

func documentedRule(t *testing.T) lifecycleRule {
	_, section, _ := strings.Cut(reference(t), "\n## The lifecycle rule\n")
	_, block, _ := strings.Cut(section, "```json")
	decoder := json.NewDecoder(strings.NewReader(strings.ReplaceAll(block, "PREFIX", "site")))
	decoder.DisallowUnknownFields()

	var configuration struct{ Rules []lifecycleRule }
	require.NoError(t, decoder.Decode(&configuration))
	require.Len(t, configuration.Rules, 1)
	return configuration.Rules[0]
}

// expire removes what a store removes when the days of the rule have passed, and returns the keys of those versions.
func (s *site) expire(rule lifecycleRule) (keys []string) {
	client := s.bucket.Client
	listed, err := client.ListObjectVersions(s.t.Context(),
		&s3.ListObjectVersionsInput{Bucket: &s.bucket.Bucket, Prefix: &rule.Filter.Prefix})
	require.NoError(s.t, err)
	require.False(s.t, *listed.IsTruncated)
	remove := func(key, version *string) {
		_, err := client.DeleteObject(s.t.Context(),
			&s3.DeleteObjectInput{Bucket: &s.bucket.Bucket, Key: key, VersionId: version})
		require.NoError(s.t, err)
	}

	for _, v := range listed.Versions {
		if !*v.IsLatest && rule.NoncurrentVersionExpiration.NoncurrentDays > 0 {
			remove(v.Key, v.VersionId)
			keys = append(keys, *v.Key)
		}
	}
	for _, marker := range listed.DeleteMarkers {
		if rule.Expiration.ExpiredObjectDeleteMarker {
			remove(marker.Key, marker.VersionId)
		}
	}
	return keys
}

func TestTheLifecycleRuleExpiresNothingThatIsNeeded(t *testing.T) {
	testkit.Long(t, "it runs beside the services of the bill")
	t.Parallel()
	rule := documentedRule(t)
	s := newSite(t, s3test.StartVersioned(t))
	for range 2 {
		s.commitBlob()
		s.run(master, "backup", "--full")
		s.run(standby, "watch", "--once")
	}
	s.run(master, "prune", "-r", s.bucket.URL("site"), "--keep-last", "1")
	s.commitBlob()
	s.run(master, "backup")

	current := s.bucket.List("")
	expired := strings.Join(s.expire(rule), "\n")
	require.Contains(t, expired, ".fsz")
	require.Contains(t, expired, "standby/")
	require.Equal(t, current, s.bucket.List(""), "no object has vanished or returned")

	s.run(standby, "verify", "-r", s.bucket.URL("site"))
	s.run(standby, "drill", "-r", s.bucket.URL("site"))
	s.commitBlob()
	s.run(master, "backup")
	s.run(standby, "watch", "--once")
	s.run(standby, "promote")
}
