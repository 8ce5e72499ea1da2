package s3

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/internal/testing/testkit"
)

// inStore returns a new repository in a store with a peculiarity, which may be nil.
func inStore(t *testing.T, quirk s3test.Interceptor, options ...string) (*s3test.Memory, *Bucket) {
	m := s3test.StartMemory(t)
	m.With(func(c *s3test.Contents) { c.Intercept = quirk })
	return m, openURL(t, m.URL("site", options...), Options{MayBegin: true})
}

func refusing(m match, f s3test.Fault) s3test.Interceptor {
	return func(r *s3test.Request) s3test.Fault {
		if m(r) {
			return f
		}
		return s3test.Fault{}
	}
}

// sendInParts makes a multipart upload of one byte.
func sendInParts(t *testing.T, b *Bucket, name string) error {
	return b.uploadBlob(t.Context(), name, inMemory([]byte("a")), true, func(int64) {})
}

func setsLock(r *s3test.Request) bool { return isPut(r) && r.Query.Has("retention") }

func TestAFileFitsIntoAThousandPartsWhereTheirSizeAllowsIt(t *testing.T) {
	for _, size := range []int64{1, 5000 << 20, 5000<<20 + 1, 700 << 30, 5000 << 30} {
		require.GreaterOrEqual(t, 1000*partSize(size), size)
	}
	require.EqualValues(t, 5<<20, partSize(5000<<20), "as in the uploads of earlier releases")
	require.EqualValues(t, 5<<30, partSize(16<<40))
}

func TestAnUploadWithTheSmallerPartsOfAnEarlierReleaseIsNotResumed(t *testing.T) {
	s3test.StartMemory(t) // for the keys
	b := openURL(t, "s3://bucket?endpoint="+mock(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "<Result><Upload><Key>a</Key><UploadId>old</UploadId></Upload><Part><PartNumber>1</PartNumber>"+
			"<Size>%d</Size><ETag>5f363e0e58a95f06cbe9bbc662c5dfb6</ETag></Part></Result>", minPart)
	}), Options{})
	for size, resumed := range map[int64]bool{5000 << 20: true, 5001 << 20: false} {
		u := &upload{bucket: b, key: "a", size: size, parts: make([]part, 1000)}
		require.NoError(t, u.resume(t.Context(), bytes.NewReader(make([]byte, minPart))))
		require.Equal(t, resumed, u.id == "old")
		require.Equal(t, resumed, len(u.others) == 0, "the completion aborts it")
	}
}

func TestRequestsSuitAStoreThatRefuses(t *testing.T) {
	for name, refused := range map[string]match{
		"a signed Accept-Encoding": signedWith("accept-encoding"),
		"the SDK's headers":        signedWith("amz-sdk-"),
		"the SDK's checksums":      signedWith("checksum"),
		"x-id":                     func(r *s3test.Request) bool { return r.Query.Has("x-id") },
		"a PUT without an MD5":     func(r *s3test.Request) bool { return isPut(r) && !signedWith("content-md5")(r) },
		"to choose an encoding":    func(r *s3test.Request) bool { return r.Header.Get("Accept-Encoding") == "" },
	} {
		t.Run(name, func(t *testing.T) {
			_, b := inStore(t, refusing(refused, accessDenied), "lock=1d")
			require.NoError(t, b.ProveLock(t.Context()))
			require.NoError(t, sendInParts(t, b, aFull))
		})
	}
}

func TestEveryNewObjectAndNoOtherRequestAsksForServerSideEncryption(t *testing.T) {
	const header, arn = "X-Amz-Server-Side-Encryption", "arn:aws:kms:eu-west-1:111122223333:key/a-1"
	for value, want := range map[string][2]string{"aes256": {"AES256"}, "aws:kms": {"aws:kms"},
		arn: {"aws:kms", arn}} {
		m, b := inStore(t, refusing(func(r *s3test.Request) bool {
			got := [2]string{r.Header.Get(header), r.Header.Get(header + "-Aws-Kms-Key-Id")}
			isNew := isPut(r) && len(r.Query) == 0 || r.Method == "POST" && !isCompletion(r)
			return isNew != (got == want)
		}, accessDenied), "lock=1d", "sse="+value)
		require.NoError(t, sendInParts(t, b, aFull))
		again, err := parse(b.String())
		require.NoError(t, err)
		require.Equal(t, b.at, again)
		without := openURL(t, m.URL("site"), Options{})
		require.Equal(t, b.at.Name(), without.at.Name())
		require.Contains(t, fault.Next(without.Create(t.Context(), anEntry, nil)), "\nif the bucket demands")
	}
	for _, value := range []string{"yes", "arn:a\nb"} {
		_, err := parse("s3://bucket?sse=" + url.QueryEscape(value))
		require.ErrorContains(t, err, "sse must be")
	}
}

func TestAConflictAtCompletionBeginsANewUploadTwiceAtMost(t *testing.T) {
	for dead, want := range map[string]error{"0 1": nil, "0 1 2": backend.ErrSendAgain} {
		m, _ := inStore(t, refusing(func(r *s3test.Request) bool {
			return isCompletion(r) && strings.Contains(dead, r.Query.Get("uploadId"))
		}, s3test.Fault{Status: 409, Code: "ConditionalRequestConflict"}))
		require.ErrorIs(t, sendInParts(t, openURL(t, m.URL("site"), Options{MayBegin: true}), aFull), want)
	}
}

func TestAnUploadWhosePartALateRequestHasReplacedIsBegunAgain(t *testing.T) {
	_, b := inStore(t, refusing(func(r *s3test.Request) bool {
		return isCompletion(r) && r.Query.Get("uploadId") == "0"
	}, s3test.Fault{Status: 400, Code: "InvalidPart"}))
	require.NoError(t, sendInParts(t, b, aFull))
}

func TestTheLockOfAMultipartUploadIsReadBack(t *testing.T) {
	_, b := inStore(t, refusing(func(r *s3test.Request) bool { return setsLock(r) && r.Key == "site/blobs/a" },
		s3test.Fault{Status: 204}), "lock=35d")
	require.NoError(t, sendInParts(t, b, aFull))
	left, err := b.LockLeft(t.Context(), aFull)
	require.NoError(t, err)
	require.Equal(t, 43*day, left.Round(day))
	require.ErrorIs(t, sendInParts(t, b, "blobs/a"), errors.ErrUnsupported)
}

func TestARecentBlobThatWasSentInPartsMayLackItsLock(t *testing.T) {
	s, b := begun(t)
	require.NoError(t, sendInParts(t, b, "blobs/a"))
	b = writerOf(t, s)
	_, err := b.Facts(t.Context(), "blobs/a")
	require.NoError(t, err)
	require.True(t, b.reused.Load())
}

// warnsOfTimes proves the locks in a new process.
func warnsOfTimes(t *testing.T, where string) bool {
	var log bytes.Buffer
	b := openURL(t, where, Options{MayBegin: true, Log: slog.New(slog.NewTextHandler(&log, nil))})
	require.NoError(t, b.ProveLock(t.Context()))
	return strings.Contains(log.String(), "so as-of= cannot")
}

func TestAStoreThatRedatesAVersionWithItsLockIsReported(t *testing.T) {
	for _, redates := range []bool{false, true} {
		m := s3test.StartMemory(t)
		require.False(t, warnsOfTimes(t, m.URL("site", "lock=35d")))
		m.With(func(c *s3test.Contents) {
			c.Now = c.Now.Add(8 * day)
			c.Intercept = func(r *s3test.Request) s3test.Fault {
				if o := c.Objects[r.Key]; redates && setsLock(r) {
					o.Written = c.Now
					c.Objects[r.Key] = o
				}
				return s3test.Fault{}
			}
		})
		require.Equal(t, redates, warnsOfTimes(t, m.URL("site", "lock=35d")))
	}
}

func TestAStoreThatRedatesOnlyInItsListingIsReported(t *testing.T) {
	for _, step := range []time.Duration{0, day} {
		_, b := inStore(t, nil, "lock=35d")
		require.NoError(t, b.ProveLock(t.Context()))
		store, err := url.Parse(b.at.endpoint)
		require.NoError(t, err)
		var listings atomic.Int64
		b.at.endpoint = mock(t, func(w http.ResponseWriter, r *http.Request) {
			if !r.URL.Query().Has("versions") {
				httputil.NewSingleHostReverseProxy(store).ServeHTTP(w, r)
				return
			}
			fmt.Fprintf(w, "<Result><IsTruncated>false</IsTruncated><Version><VersionId>1</VersionId>"+
				"<LastModified>%s</LastModified></Version></Result>",
				time.Unix(1e9, 0).Add(step*time.Duration(listings.Add(1))).UTC().Format(time.RFC3339))
		})
		require.Equal(t, step != 0, warnsOfTimes(t, b.String()))
	}
}

func TestTheIdDatesAVersionOnlyInSeaweedFS(t *testing.T) {
	const id = "67097557fac9fc7aa857ac982c688ff6"
	b, created := New(Location{}, Options{}), time.Unix(1798777555, 0)
	extended := created.Add(8 * day)
	require.Equal(t, extended, b.creationOf(id, extended, extended))
	b.isSeaweedFS.Store(true)
	require.Equal(t, created, b.creationOf(id, extended, extended))
}

func TestAnExtensionDoesNotHideAVersionFromThePast(t *testing.T) {
	if !s3test.IsSeaweedFS() {
		testkit.Long(t, "it waits for the clock of the server")
	}
	s := s3test.StartLocked(t)
	require.False(t, warnsOfTimes(t, s.URL("site", "lock=1d")))
	asOf := "as-of=" + time.Now().UTC().Format(time.RFC3339)
	require.NoError(t, use(t, writerOf(t, s, asOf))) // waits for the end of the second
	require.False(t, warnsOfTimes(t, s.URL("site", "lock=2d")))
	s.Put("site/"+markerName, []byte("garbage"))
	require.NoError(t, use(t, writerOf(t, s, asOf)))
}

func TestARefusedWriteNamesItsCause(t *testing.T) {
	for says, f := range map[string]s3test.Fault{
		"set region=":          {Status: 400, Code: "AuthorizationHeaderMalformed", Message: "unexpected scope: a/b"},
		"kms:Decrypt":          {Status: 403, Code: "AccessDenied", Message: "may not perform: kms:GenerateDataKey"},
		"kind of encryption":   {Status: 501, Code: "NotImplemented", Message: "but KMS is not configured"},
		"and its key":          {Status: 400, Code: "KMS.DisabledException"},
		"account s3:PutObject": {Status: 403, Code: "AccessDenied", Message: "user/backup-kms is not authorized"},
	} {
		_, b := inStore(t, refusing(isPut, f))
		require.Contains(t, fault.Next(b.Create(t.Context(), anEntry, nil)), says)
	}
}

func TestCredentialsMayEndWithALineBreak(t *testing.T) {
	s, _ := begun(t)
	t.Setenv("AWS_ACCESS_KEY_ID", string(s3test.Owner)+"\n")
	t.Setenv("AWS_SECRET_ACCESS_KEY", s3test.Owner.Secret()+"\r\n")
	t.Setenv("AWS_REGION", s3test.Region+"\n")
	require.NoError(t, use(t, writerOf(t, s)))
	t.Setenv("AWS_ACCESS_KEY_ID", "id\nhunter2")
	err := use(t, writerOf(t, s))
	require.ErrorContains(t, err, "contains a line break")
	require.NotContains(t, fault.Explain(err), "hunter2")
}

func TestFilesOfRepozoAreNamed(t *testing.T) {
	for name, says := range map[string]string{aFull + "z": "files of repozo", "Data.fs": "has no repository"} {
		m := s3test.StartMemory(t)
		m.With(func(c *s3test.Contents) { c.Objects["site/"+name] = s3test.Object{} })
		require.ErrorContains(t, use(t, openURL(t, m.URL("site"), Options{})), says)
	}
}

func TestAStoreThatDoesNotConfirmServerSideEncryptionIsReportedOnce(t *testing.T) {
	s3test.StartMemory(t) // for the keys
	for answer, warnings := range map[string]int{"aws:kms": 0, "AES256": 1, "": 1} {
		var log bytes.Buffer
		b := openURL(t, "s3://bucket?sse=aws:kms&endpoint="+mock(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Amz-Server-Side-Encryption", answer)
		}), Options{Log: slog.New(slog.NewTextHandler(&log, nil))})
		for range 2 {
			require.NoError(t, b.overwrite(t.Context(), anEntry, inMemory(nil)))
		}
		require.Equal(t, warnings, strings.Count(log.String(), "does not confirm"), answer)
	}
}
