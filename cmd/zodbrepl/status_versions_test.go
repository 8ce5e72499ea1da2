package main

import (
	"net/http"
	"slices"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/s3test"
)

func TestStatusNotesATargetWithPatchesThatNobodyPrunes(t *testing.T) {
	metered := newUnlockedSite(t)
	s := &packing{offsite: metered.offsite}
	const settings = "targets: ['WRITE&patches=yes']\nprune: true\nkeep-last: 1"
	s.configure(settings)
	s.commit(s.data, 1, 20_000, false)
	s.run(0, "backup")
	addPatches := func(count int) {
		for range count {
			s.pack()
			s.run(0, "backup")
			metered.waitDays(1)
		}
		metered.waitDays(9)
		s.run(0, "backup")
	}

	addPatches(2)
	require.Equal(t, []int{1, 3}, s.chainCounts(""))
	require.Empty(t, s.statusJSON("").Notes, "a prune would keep the bases too")

	s.run(0, "backup --full")
	addPatches(1)
	require.Regexp(t, `was never pruned: 3 chains expired .*\n.*set prune-targets: true`, s.run(0, "status"))
	s.run(0, "check")
	require.Equal(t, metered.measure("check"), metered.measure("status"))

	s.configure(settings + "\nprune-targets: true")
	s.run(0, "backup")
	require.Equal(t, []int{1, 2}, s.chainCounts(""))
	require.Empty(t, s.statusJSON("").Notes)
}

// answerLifecycle replaces the answer about the lifecycle rules, which versitygw does not implement.
func (s *offsite) answerLifecycle(answer s3test.Fault) {
	s.bucket.Intercept(func(r *s3test.Request) s3test.Fault {
		if r.Query.Has("lifecycle") {
			return answer
		}
		return s3test.Fault{}
	})
}

func (s *offsite) hasAskedForSettings() bool {
	return slices.ContainsFunc(s.bucket.Requests(), func(r s3test.Request) bool {
		return r.Query.Has("lifecycle") || r.Query.Has("versioning")
	})
}

func TestStatusAndPruneSayThatABucketKeepsVersions(t *testing.T) {
	s := newOffsite(t, "encrypted versioned bucket")
	s.configure("targets: ['WRITE']")
	s.run(0, "backup")
	s.run(0, "backup --full")
	const prune = "prune -v -r READ --keep-last 1"
	require.Contains(t, s.run(0, prune+" --dry-run --json"), `"keeps_versions": true`)
	pruned := s.run(0, prune)
	require.Contains(t, pruned, "removed; the store keeps the old versions")
	require.NotContains(t, pruned, "freed")

	s.run(0, "check")
	require.Contains(t, s.statusJSON("").Notes[0].Message, "the rules have not been read")
	require.False(t, s.hasAskedForSettings())

	for _, c := range []struct {
		answer s3test.Fault
		note   string
	}{
		{s3test.Fault{Status: http.StatusNotImplemented, Code: "NotImplemented"}, "does not show its rules"},
		{s3test.Fault{Status: http.StatusForbidden, Code: "AccessDenied"}, "may not read the rules"},
		{s3test.Fault{Status: http.StatusNotFound, Code: "NoSuchLifecycleConfiguration"}, "no lifecycle rule expires"},
	} {
		s.answerLifecycle(c.answer)
		require.Regexp(t, `(?s)^OK .*`+c.note, s.run(0, "status"))
		require.Contains(t, s.run(0, "status -r READ"), c.note)
		s.bucket.Reset()
		require.Contains(t, s.statusJSON("").Notes[0].Message, c.note)
		require.False(t, s.hasAskedForSettings(), "a program may poll")
	}

	s.answerLifecycle(s3test.Fault{Status: http.StatusOK, Body: `<LifecycleConfiguration><Rule><Status>Enabled</Status>
		<Filter><Prefix>site/</Prefix></Filter><NoncurrentVersionExpiration><NoncurrentDays>35</NoncurrentDays>
		</NoncurrentVersionExpiration></Rule></LifecycleConfiguration>`})
	require.NotContains(t, s.run(0, "status"), "old versions")
	require.Empty(t, s.statusJSON("").Notes)

	s.bucket.Intercept(nil)
	require.Contains(t, s.run(0, "status"), "keeps what prune removes as old versions")
	_, err := s.bucket.Client.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{Bucket: &s.bucket.Bucket,
		VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusSuspended}})
	require.NoError(t, err)
	require.NotContains(t, s.run(0, "status"), "old versions")
}

func TestABucketWithoutVersionsIsNotAskedForItsSettings(t *testing.T) {
	s := newOffsite(t, "encrypted bucket")
	s.configure("targets: ['WRITE']")
	s.run(0, "backup")
	s.run(0, "backup --full")
	require.Contains(t, s.run(0, "prune -v -r READ --keep-last 1"), ") freed")
	require.NotContains(t, s.run(0, "status"), "old versions")
	require.False(t, s.hasAskedForSettings())
}
