package main

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/testing/s3test"
)

func TestOffsiteAMistypedBucketOrPrefixIsNoEmptyRepository(t *testing.T) {
	eachOffsite(t, func(t *testing.T, s *offsite) {
		s.backup()
		before := s.stored("")
		for _, right := range []string{s.bucket.Bucket, "/site"} {
			s.words["WRONG"] = strings.Replace(s.words["READ"], right, right+"x", 1)
			for line, code := range map[string]int{"list -r WRONG": 1, "log -r WRONG": 1, "verify -r WRONG": 1,
				"recover -r WRONG -o out/Data.fs": 1, "recover --if-missing -r WRONG -o out/Data.fs": 1,
				"drill -r WRONG --scratch out": 1, "export -r WRONG --oid 0 -o out/x --scratch out": 1,
				"prune -r WRONG --keep-last 1": 1, "repair -r repo --from WRONG": 1, "repair -r WRONG --from repo": 1,
				"diff WRONG a/Data.fs": 4, "check -r WRONG": 3, "status -r WRONG": 0, "watch --once B --from WRONG": 1,
				"rejoin A --from WRONG": 1, "check --preflight B --from WRONG": 2} {
				require.Contains(t, s.run(code, line), right+"x", line)
			}
		}
		require.Equal(t, before, s.stored(""))
		require.Empty(t, filesBelow(t, "out"))
	}, bucketKinds()...)
}

func TestOffsiteANewSiteStartsOnceItsTargetIsBegun(t *testing.T) {
	eachOffsite(t, func(t *testing.T, s *offsite) {
		t.Setenv("ZODBREPL_TARGETS", s.words["WRITE"])
		const line = "recover --if-missing -r repo -o out/Data.fs"
		require.Contains(t, s.run(1, line), "zodbrepl ship")
		s.run(0, "ship --begin -r repo")
		require.Contains(t, s.run(0, line), "new and empty")
		s.backup()
	}, bucketKinds()...)
}

func TestOffsiteReadersNeedNoRightToWrite(t *testing.T) {
	s := newOffsite(t, "encrypted bucket")
	s.bucket.Intercept(s3test.DenyDelete)
	s.run(0, "check --preflight A -r repo --target WRITE")
	s.backup()
	s.damage(`\.fsz$`, flipLast)
	s.run(4, "verify -r READ")
	s.run(0, "repair -r READ --from repo")
	s.run(0, "check A -r repo --target WRITE")
	s.bucket.Intercept(func(r *s3test.Request) s3test.Fault {
		if r.Method == http.MethodGet {
			return s3test.Fault{}
		}
		return s3test.Fault{Status: http.StatusForbidden, Code: "AccessDenied"}
	})
	s.requireRecovered("-r READ")
	require.Empty(t, s.run(0, "verify -r READ"))
	require.Contains(t, s.run(0, "drill -r READ --scratch out"), "not recorded")
	require.Contains(t, s.run(0, "check --preflight B --from READ"), "read-only")
	s.run(0, "watch --once B --from READ")
	s.damage(`\.fsz$`, flipLast)
	s.run(4, "verify -r READ")
}

func TestOffsiteThePastOfABucketIsOnlyRead(t *testing.T) {
	s := newOffsite(t, "encrypted versioned bucket")
	s.backup()
	then := time.Now().UTC().Truncate(time.Second).Add(time.Second)
	until(t, "a later second", func() bool { return time.Now().After(then.Add(time.Second)) })
	s.bucket.Delete(s.stored("")...)
	s.bucket.Reset()
	s.words["READ"] += "&as-of=" + then.Format(time.RFC3339)
	s.requireRecovered("-r READ")
	require.Empty(t, s.run(0, "verify -r READ"))
	require.Contains(t, s.run(0, "drill -r READ --scratch out"), "not recorded")
	s.run(0, "repair -r repo --from READ")
	for _, r := range s.bucket.Requests() {
		require.Equal(t, http.MethodGet, r.Method, r.String())
	}
}

func TestOffsiteDataWithoutAnEntryIsNoFault(t *testing.T) {
	s := newOffsite(t, "bucket")
	s.backup()
	s.bucket.Put("site/2001-01-01-00-00-00.fsz", []byte("of a run that died"))
	s.bucket.Put("site/2101-01-01-00-00-00.deltafsz", []byte("of a stale master"))
	require.Contains(t, s.run(0, "verify -r READ"), "not published")
	s.run(0, "check A -r repo --target WRITE")
	s.requireRecovered("-r READ")
}

func TestOffsiteNoHandoverGoesThroughAnArchive(t *testing.T) {
	s := newOffsite(t, "bucket")
	s.bucket.Intercept(s3test.IgnoreConditions)
	require.Contains(t, s.run(2, "check --preflight A -r repo --target WRITE"), "archive=yes")
	s.words["WRITE"] += "&archive=yes"
	s.run(0, "check --preflight A -r repo --target WRITE")
	s.backup()
	s.upload(2, "second")
	before := filesBelow(t, "repo/log")
	require.Contains(t, s.run(3, "handover A -r repo --to WRITE"), "is an archive")
	require.Equal(t, before, filesBelow(t, "repo/log"))
}

func TestOffsiteInitGivesEachDatabaseAPrefix(t *testing.T) {
	s := newOffsite(t, "encrypted bucket")
	newBlobSite(t, "c", plainBlob)
	conf := fmt.Sprintf("<zeo>\naddress 8100\n</zeo>\n<filestorage one>\npath %s\nblob-dir %s\n</filestorage>\n"+
		"<filestorage two>\npath %s\n</filestorage>\n", site.Absolute(s.data), site.Absolute(s.blobs),
		site.Absolute("c/Data.fs"))
	require.NoError(t, os.WriteFile("zeo.conf", []byte(conf), 0o600))
	require.Contains(t, s.run(2, "init zeo.conf -r TARGET -o site.yaml"), "not a plain directory")
	const line = "init zeo.conf -r repo --target TARGET --key keys/writer.key -o site.yaml"
	require.Contains(t, s.run(0, line), "--key "+site.Absolute("keys/recovery.key"))
	require.NoError(t, checkJSON("init", []byte(s.run(0, line+" --json"))))
	s.run(0, "backup --config site.yaml")
	require.Len(t, s.stored(`^site/(one|two)/.*fsz$`), 2)
	s.requireRecovered("-r " + s.bucket.URL("site/one") + " --key keys/recovery.key")
}
