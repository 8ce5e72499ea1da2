package main

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/internal/testing/testkit"
)

const nextRun = "the next run continues"

// followedSite is a meteredSite whose standby has a configuration.
type followedSite struct {
	*meteredSite
	isReadOnly bool
	read       map[string]bool // the keys that were downloaded
	written    []string
}

const (
	followedLimit = 700 << 10
	onStandby     = " --config b.yaml"
)

// newFollowedSite returns a site whose bucket has so many old chains, and more blobs than one run may download.
func newFollowedSite(t *testing.T, chains int) *followedSite {
	s := &followedSite{meteredSite: newMeteredSite(t), read: map[string]bool{}}
	s.grow(chains, 0)
	for i := range 8 {
		content := make([]byte, 100<<10)
		_, _ = rand.Read(content)
		s.upload(filestorage.OID(500+i), string(content))
	}
	s.run(0, "backup")

	dir, err := filepath.Abs("b")
	require.NoError(t, err)
	settings := fmt.Sprintf("data: %[1]s/Data.fs\nblobs: %[1]s/blobs\nrepository: %[1]s/repo\nfrom: '%s'\n"+
		"node-name: b\nmax-download: %d\n", dir, s.words["READ"], followedLimit)
	require.NoError(t, os.WriteFile("b.yaml", []byte(settings), 0o600))
	s.run(0, "watch --once"+onStandby)

	s.memory.With(func(c *s3test.Contents) { c.Intercept = s.observe })
	return s
}

func (s *followedSite) observe(r *s3test.Request) s3test.Fault {
	switch {
	case r.Method == http.MethodGet || r.Method == http.MethodHead:
		s.read[r.Key] = true
	case s.isReadOnly:
		return s3test.Fault{Status: http.StatusForbidden, Code: "AccessDenied"}
	default:
		s.written = append(s.written, r.Key)
	}
	return s3test.Fault{}
}

// verify runs on the standby, and requires that it stays within the limit.
func (s *followedSite) verify() (code int, out string) {
	s.t.Helper()
	s.wait(time.Minute)
	s.memory.With(func(c *s3test.Contents) { c.Downloaded = 0 })
	s.t.Setenv("ZODBREPL_NODE_NAME", "")
	var printed strings.Builder
	code = runUntil(s.t.Context(), strings.Fields("zodbrepl verify -v"+onStandby), &printed, &printed)
	s.memory.With(func(c *s3test.Contents) { require.LessOrEqual(s.t, c.Downloaded, int64(followedLimit)) })
	return code, printed.String()
}

// round verifies until a round has ended, and returns the highest exit code.
func (s *followedSite) round() (worst int) {
	s.t.Helper()
	for range 50 {
		code, out := s.verify()
		worst = max(worst, code)
		require.Regexp(s.t, `data +good .*\nblobs +good .*\nrepository +(partial|damaged) `, out)
		if records, _ := filepath.Glob("b/*-audit/hints/*.intact"); len(records) == 1 &&
			!strings.Contains(string(s.offsite.read(records[0])), `"round"`) {
			return worst
		}
	}
	require.Fail(s.t, "the round does not end")
	return worst
}

func (s *followedSite) keys(pattern string) (keys []string) {
	s.memory.With(func(c *s3test.Contents) {
		for _, key := range slices.Sorted(maps.Keys(c.Objects)) {
			if ok, _ := path.Match(pattern, key); ok {
				keys = append(keys, key)
			}
		}
	})
	return keys
}

// flip changes the last byte of an object. A second call undoes that.
func (s *followedSite) flip(key string) {
	s.memory.With(func(c *s3test.Contents) {
		o := c.Objects[key]
		content := []byte(o.Content)
		content[len(content)-1] ^= 1
		o.Content = string(content)
		c.Objects[key] = o
	})
}

func TestVerifyOnAStandbyReadsABucketWithinMaxDownload(t *testing.T) {
	for _, chains := range []int{2, 10}[:testkit.Size(1, 2)] {
		t.Run(fmt.Sprint(chains, " chains"), func(t *testing.T) {
			s := newFollowedSite(t, chains)
			s.isReadOnly = true
			require.Zero(t, s.round())
			for _, key := range slices.Concat(s.keys("site/*fsz"), s.keys("site/blobs/*/*")) {
				require.True(t, s.read[key], key)
			}
			vouched := auditstate.OfStandby("b/Data.fs").Read(hostContext(t), auditstate.Intact)
			require.WithinDuration(t, s.now, vouched.Since, 0)

			var part, whole map[string]any
			require.NoError(t, json.Unmarshal([]byte(s.run(0, "verify --json"+onStandby)), &part))
			require.NoError(t, json.Unmarshal([]byte(s.run(0, "verify --json --max-download 1GiB"+onStandby)), &whole))
			require.ElementsMatch(t, slices.Collect(maps.Keys(whole)), slices.Collect(maps.Keys(part)))
			require.Equal(t, []any{true, false}, []any{part["is_partial"], whole["is_partial"]})
			require.NotContains(t, s.run(0, "verify -v -r READ"+onStandby), "next run")
		})
	}
}

func TestVerifyOnAStandbyReportsDamageInALargeBucket(t *testing.T) {
	s := newFollowedSite(t, 2)
	delta := s.keys("site/*.deltafsz")[0]
	s.flip(delta)
	s.isReadOnly = true
	for runs, code := 0, 0; code == 0; runs++ {
		require.Less(t, runs, 20)
		code, _ = s.verify()
	}
	code, _ := s.verify()
	require.Equal(t, 4, code, "without a finding, the next run must not forget the damage")
	require.Contains(t, s.run(2, "check"+onStandby), path.Base(delta))

	s.isReadOnly = false
	require.Equal(t, 4, s.round())
	require.Contains(t, s.run(2, "check"+onStandby), path.Base(delta))

	s.flip(delta)
	s.isReadOnly = true
	code, _ = s.verify()
	require.Zero(t, code, "an account that cannot clear the finding has still found no damage")
	s.isReadOnly = false
	require.Zero(t, s.round())
	require.Empty(t, s.keys("site/findings/*.json"))
	require.NotContains(t, said(t, 0, "status"+onStandby), path.Base(delta))

	losses := []string{s.keys("site/log/*")[2], delta, s.keys("site/blobs/*/*")[0]}
	for _, lost := range losses[:testkit.Size(1, 3)] {
		var was s3test.Object
		s.memory.With(func(c *s3test.Contents) {
			was = c.Objects[lost]
			delete(c.Objects, lost)
		})
		s.run(6, "verify --max-download 1GiB"+onStandby)
		require.Equal(t, 6, s.round(), lost)
		s.memory.With(func(c *s3test.Contents) { c.Objects[lost] = was })
		require.Zero(t, s.round(), lost)
		require.Empty(t, s.keys("site/findings/*.json"), lost)
	}
	for _, key := range s.written {
		require.Regexp(t, `^site/(findings/damaged-repository\.|zodbrepl\.news$)`, key)
	}
}

func TestVerifyOnAStandbyComparesAllItsBlobsInEachRun(t *testing.T) {
	s := newFollowedSite(t, 2)
	s.dir = "b/blobs"
	blobs := s.stored(`\.blob$`)
	last := blobs[len(blobs)-1]
	good := s.offsite.read(last)
	require.NoError(t, os.Remove(last))
	require.NoError(t, os.WriteFile(last, make([]byte, len(good)), 0o600))
	code, out := s.verify()
	require.Equal(t, 4, code)
	require.Regexp(t, `blobs +damaged .*\nrepository +partial `, out)
	require.Contains(t, s.run(2, "check"+onStandby), "damaged or unreadable blob")
	require.Zero(t, auditstate.OfStandby("b/Data.fs").Read(hostContext(t), auditstate.Intact).Since)

	require.NoError(t, os.WriteFile(last, good, 0o600))
	code, _ = s.verify()
	require.Zero(t, code)
	findings, _ := filepath.Glob("b/*-findings/*.json")
	require.Empty(t, findings)
}

func TestVerifyOnAStandbyMissesNoChainThatTheMasterHasRemoved(t *testing.T) {
	s := newFollowedSite(t, 3)
	require.Zero(t, s.round())
	s.verify()
	s.wait(10 * 24 * time.Hour) // the locks have ended
	s.run(0, "prune -r READ --keep-last 1")
	require.Len(t, s.keys("site/*.fsz"), 1)
	for _, mark := range s.keys("site/pruned/*") { // a lifecycle rule leaves none
		s.memory.With(func(c *s3test.Contents) { delete(c.Objects, mark) })
	}
	s.written = nil
	require.Zero(t, s.round())
	require.Zero(t, s.round())
	require.Empty(t, s.written)
}

func TestVerifyOnAStandbyLimitsAnSFTPTargetAndForgetsItAfterAPromotion(t *testing.T) {
	s := newOffsite(t, "sftp")
	s.backup()
	s.run(0, "watch --once B --from READ --node-name b")
	s.data, s.blobs = "b/Data.fs", "b/blobs"
	s.configure("from: READ\nnode-name: b")
	require.Regexp(t, `repository +good `, s.run(0, "verify -v"))
	require.NoDirExists(t, "b/Data.fs.zodbrepl-audit/hints")
	require.Regexp(t, `blobs +good .*\nrepository +partial .*`+nextRun, s.run(0, "verify -v --max-download 1"))
	records, _ := filepath.Glob("b/Data.fs.zodbrepl-audit/hints/*")
	require.NotEmpty(t, records)

	require.NoError(t, os.WriteFile("site.yaml",
		[]byte(strings.Replace(string(s.read("site.yaml")), "/repo\n", "/b/repo\n", 1)), 0o600))
	s.run(0, "promote")
	s.run(0, "backup")
	s.run(0, "verify")
	records, _ = filepath.Glob("b/Data.fs.zodbrepl-audit/hints/*")
	require.Empty(t, records)
}

func TestTheFirstVerifyOnAStandbyReadsTheOldBlobListsInTurns(t *testing.T) {
	s := newFollowedSite(t, 5)
	oldest := s.keys("site/*.blobs")[0]
	for runs := 0; !s.read[oldest]; runs++ {
		require.Less(t, runs, 12, "each run makes progress")
		require.Contains(t, s.run(0, "verify -v --max-download 1"+onStandby), nextRun)
		require.False(t, runs == 0 && s.read[oldest])
	}
}
