package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/restore/restoretest"
)

// newImmutable returns a site whose bucket has object lock, and the policy of docs/immutable.md. WRITE, READ and PRUNE
// have its accounts. SPARE is a standby that may be promoted.
func newImmutable(t *testing.T, kind string) *offsite {
	s := newOffsite(t, kind)
	s.bucket = s3test.StartLocked(t)
	_, policy, _ := strings.Cut(s.immutablePage(), "```json")
	policy, _, _ = strings.Cut(policy, "```")
	if s3test.IsSeaweedFS() {
		policy = regexp.MustCompile(`\{"AWS": ("\w+")\}`).ReplaceAllString(policy, "$1")
	}
	s.bucket.SetPolicy(strings.NewReplacer("BUCKET", s.bucket.Bucket, "PREFIX", "site",
		"WRITER", s3test.Writer.Principal(), "READER", s3test.Reader.Principal(),
		"PRUNER", s3test.Pruner.Principal()).Replace(strings.TrimSpace(policy)))
	url := func(a s3test.Account, key string) string {
		if kind == "bucket" {
			return s.bucket.URL("site", "profile="+string(a), "key=none")
		}
		return s.bucket.URL("site", "profile="+string(a), "key="+site.Absolute("keys/"+key+".key"))
	}
	s.words["WRITE"], s.words["SPARE"] = url(s3test.Writer, "writer"), url(s3test.Writer, "recovery")
	s.words["READ"], s.words["PRUNE"] = url(s3test.Reader, "recovery"), url(s3test.Pruner, "writer")
	return s
}

func (s *offsite) immutablePage() string {
	return string(s.read(filepath.Join(sources, "docs/immutable.md")))
}

// commitLive leaves a commit and its blob in the journal of the bucket, and in no increment.
func (s *offsite) commitLive() {
	live := s.start("backup --live A -r repo --target WRITE")
	until(s.t, "a journal", func() bool { return app.IsPresent("repo/journal") })
	s.upload(9, "live")
	until(s.t, "the commit in the bucket", func() bool {
		if len(s.stored("/journal/")) > 0 {
			s.run(0, "watch --once B --from READ --node-name b")
		}
		return app.IsPresent("b/Data.fs") && same(s.t, s.data, "b/Data.fs")
	})
	s.stop(live)
}

// destroy overwrites and deletes every object and version that an account can. It counts the removed versions.
func (s *offsite) destroy(a s3test.Account) (removed int) {
	ctx, c, bucket := s.t.Context(), s.bucket.ClientOf(a), &s.bucket.Bucket
	before, err := s.bucket.Client.ListObjectVersions(ctx, &s3.ListObjectVersionsInput{Bucket: bucket})
	require.NoError(s.t, err)
	for _, key := range append(s.stored(""), "site/pruned/00001-0000000001_00001-0000000099",
		"site/log/00002-0000000000") {
		_, err := c.PutObject(ctx, &s3.PutObjectInput{Bucket: bucket, Key: &key, Body: strings.NewReader("garbage")})
		require.NoError(s.t, err)
		_, err = c.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: bucket, Key: &key})
		require.Equal(s.t, a == s3test.Owner, err == nil, "%s: %v", key, err)
	}
	for _, v := range before.Versions {
		if _, err := c.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: bucket, Key: v.Key,
			VersionId: v.VersionId}); err == nil {
			removed++
		}
	}
	return removed
}

func TestImmutableHistoryIsRecoveredAfterABreakIn(t *testing.T) {
	for _, kind := range bucketKinds() {
		for _, account := range []s3test.Account{s3test.Writer, s3test.Owner} {
			t.Run(kind+" "+string(account), func(t *testing.T) { breakIn(t, newImmutable(t, kind), account) })
		}
	}
}

func breakIn(t *testing.T, s *offsite, account s3test.Account) {
	s.backup()
	if account == s3test.Owner {
		s.words["WRITE"] += "&lock=1d"
	}
	s.upload(2, "second")
	s.run(0, "backup A -r repo --name second")
	second := s.read(s.data)
	s.upload(3, "third")
	s.run(0, "backup --full A -r repo --target WRITE")
	s.commitLive()
	s.words["PAST"] = s.words["READ"] + "&as-of=" + time.Now().Format(time.RFC3339)
	listed := s.run(0, "log -r PAST") // waits for the end of the second
	require.Equal(t, account == s3test.Owner, s.destroy(account) > 0)

	require.Equal(t, listed, s.run(0, "log -r PAST"))
	require.Contains(t, s.run(0, "list -r PAST"), "second")
	s.run(0, "recover -r PAST --at name:second -o out/Data.fs --blobs out/blobs")
	require.Equal(t, second, s.read("out/Data.fs"))
	s.run(0, "export -r PAST --oid 0 -o out/root.zexp --scratch out")
	s.run(0, "drill -r PAST --scratch out")
	require.NoError(t, os.MkdirAll("new/repo", 0o750))
	s.words["NEW"] = s.bucket.URL("new", "key=none")
	_, runbook, _ := strings.Cut(s.immutablePage(), "## After a break-in")
	for _, line := range regexp.MustCompile(`(?m)^ +zodbrepl (.*)`).FindAllStringSubmatch(runbook, -1) {
		require.NotRegexp(t, "(?i)warn.*s3:", s.run(0, line[1]))
	}
	s.requireRecovered("-r NEW")
}

func TestImmutableNewestChainOutlastsTheUnlockedOnes(t *testing.T) {
	s := newImmutable(t, "encrypted bucket")
	s.backup()
	s.upload(2, "second")
	s.run(0, "backup --full A -r repo --target WRITE")
	s.run(0, "ship -r repo --target WRITE&lock=1d")
	s.requireLocked()
	require.Equal(t, 1, strings.Count(s.run(0, "log --json -r PAST"), ".fsz"), "the first chain had no lock")
}

func TestImmutablePolicyAllowsAllWork(t *testing.T) {
	for _, kind := range bucketKinds() {
		t.Run(kind, func(t *testing.T) {
			s := newImmutable(t, kind)
			for _, word := range []string{"WRITE", "SPARE", "PRUNE"} {
				s.words[word] += "&lock=1d"
			}
			s.run(0, "check --preflight A -r repo --target WRITE")
			s.backup()
			s.commitLive()
			s.backup()
			s.upload(2, "second")
			for _, line := range []string{"backup --full A -r repo --target WRITE",
				"watch --once B --from SPARE --node-name b",
				"ship -r repo --target WRITE&keep-last=1 --prune-targets", "verify -r READ",
				"drill -r READ --scratch out",
				"check A -r repo --target WRITE"} {
				s.run(0, line)
			}
			require.Contains(t, s.run(1, "prune -r WRITE --keep-last 1"), "s3:DeleteObject")
			require.Empty(t, s.stored(`/pruned/|\.hole`))
			require.NotEmpty(t, s.stored("/journal/"))
			s.run(0, "prune -r PRUNE --keep-last 1")
			require.Len(t, s.stored("fsz$|/journal/"), 1)
			s.run(0, "promote B --node-name b")
			require.NotRegexp(t, "(?i)warn|not recorded", s.printed.String())
			s.run(0, "backup B -r b/repo --target WRITE --node-name b")
			restoretest.RequireExpired(t, s.read(s.data), s.read("b/Data.fs"))
			s.data = "b/Data.fs"
			s.requireRecovered("-r READ")
		})
	}
}

func TestImmutableLocksAreExtendedByAnIdleLiveBackup(t *testing.T) {
	s := newImmutable(t, "bucket")
	s.backup()
	live := s.start("backup --live --increment-every 100ms A -r repo --target WRITE&lock=1d")
	for range 2 {
		var hint []string
		until(t, "a finished extension", func() bool {
			hint, _ = filepath.Glob("repo/hints/locks-????????????????")
			return len(hint) == 1 && strings.Contains(string(s.read(hint[0])), `"done"`)
		})
		require.NoError(t, os.Remove(hint[0]))
	}
	s.stop(live)
}

func TestImmutableCheckWarnsOfLocksThatAreNotExtended(t *testing.T) {
	const ship = "backup A -r repo --target WRITE&lock=35d"
	const check = "check A -r repo --target READ --max-audit-age 0d --max-copy-verify-age 0d"
	for _, kind := range offsiteKinds[:2] {
		t.Run(kind, func(t *testing.T) {
			s := newImmutable(t, kind)
			s.backup()
			s.bucket.Intercept(func(r *s3test.Request) s3test.Fault {
				if r.Query.Has("retention") && strings.Contains(r.Key, "/blobs/") {
					return s3test.Fault{Status: 403, Code: "AccessDenied"}
				}
				return s3test.Fault{}
			})
			s.run(0, ship)
			require.Regexp(t, "not all object locks were extended.*s3:PutObjectRetention", s.run(1, check))
			s.bucket.Intercept(nil)
			s.run(0, ship)
			s.run(0, check)

			// Nothing is committed, so only the locks show that the shipments have stopped.
			t.Setenv("ZODBREPL_NOW", time.Now().AddDate(0, 0, 34).Format(time.RFC3339))
			s.run(0, check)
			t.Setenv("ZODBREPL_NOW", time.Now().AddDate(0, 0, 36).Format(time.RFC3339))
			require.Contains(t, s.run(1, check), "the object locks were last extended at")
			require.Contains(t, s.run(0, "ship -r repo --target WRITE"), "no longer has lock=")
			s.run(0, check)
		})
	}
}

func TestImmutableExtensionThatIsKilledIsFinishedByTheNextShipment(t *testing.T) {
	s := newImmutable(t, "bucket")
	s.backup()
	var reached atomic.Bool
	s.bucket.Intercept(func(r *s3test.Request) s3test.Fault {
		if r.Query.Has("retention") && strings.Contains(r.Key, "/blobs/") {
			reached.Store(true)
			return s3test.Fault{Status: 503, Code: "SlowDown"}
		}
		return s3test.Fault{}
	})
	ship := s.start("ship -r repo --target WRITE&lock=1d")
	until(t, "the lock of a blob", reached.Load)
	ship.stop(t, syscall.SIGKILL)
	s.bucket.Drain()
	s.bucket.Intercept(nil)
	require.Contains(t, s.run(1, "check A -r repo --target WRITE"), "not all object locks")
	s.run(0, "ship -r repo --target WRITE&lock=1d")
	s.run(0, "check A -r repo --target WRITE")
	s.requireLocked()
}

// requireLocked recovers after the owner has removed all that has no lock.
func (s *offsite) requireLocked() {
	s.words["PAST"] = s.words["READ"] + "&as-of=" + time.Now().Format(time.RFC3339)
	s.run(0, "log -r PAST") // waits for the end of the second
	s.destroy(s3test.Owner)
	s.requireRecovered("-r PAST")
}
