package s3

import (
	"bytes"
	"crypto/sha256"
	"math/rand/v2"
	"net/url"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/testing/s3test"
)

const (
	anEntry = "log/00001-0000000001"
	aFull   = "2024-03-01-10-30-00.fs"
)

func parse(where string) (Location, error) {
	u, err := url.Parse(where)
	if err != nil {
		return Location{}, err
	}
	return ParseURL(u, u.Query())
}

func openURL(t *testing.T, where string, o Options) *Bucket {
	t.Helper()
	at, err := parse(where)
	require.NoError(t, err)
	b := New(at, o)
	t.Cleanup(func() { b.Close() })
	return b
}

func writerOf(t *testing.T, s *s3test.Server, options ...string) *Bucket {
	return openURL(t, s.URL("site", options...), Options{MayBegin: true})
}

// begun returns a repository that has only its marker, under the prefix "site".
func begun(t *testing.T) (*s3test.Server, *Bucket) {
	s := s3test.Start(t)
	b := writerOf(t, s)
	require.NoError(t, b.beginWrite(t.Context(), true))
	s.Reset()
	return s, b
}

func noise(seed byte, size int) []byte {
	content := make([]byte, size)
	rand.NewChaCha8([32]byte{seed}).Read(content)
	return content
}

func inTransit(name string) string {
	return backend.TransitName(name, sha256.Sum256(nil), "0123456789abcdef")
}

func putFull(t *testing.T, b *Bucket, content []byte) (int64, error) {
	return b.Put(t.Context(), inTransit(aFull), bytes.NewReader(content), int64(len(content)), nil)
}

func mustPutFull(t *testing.T, b *Bucket, content []byte) int {
	t.Helper()
	sent, err := putFull(t, b, content)
	require.NoError(t, err)
	return int(sent)
}

func publishFull(t *testing.T, b *Bucket) error {
	return b.Publish(t.Context(), inTransit(aFull), aFull)
}

func requireStored(t *testing.T, s *s3test.Server, name string, content []byte) {
	t.Helper()
	require.True(t, bytes.Equal(content, s.Get("site/"+name)), "%s has other bytes", name)
}

func readFile(t *testing.T, b *Bucket, name string) ([]byte, error) {
	return backend.ReadSmall(t.Context(), b, name, 64<<20)
}

type match func(*s3test.Request) bool

func anyRequest(*s3test.Request) bool     { return true }
func isPut(r *s3test.Request) bool        { return r.Method == "PUT" }
func isCompletion(r *s3test.Request) bool { return r.Method == "POST" && r.Query.Has("uploadId") }
func isPart2(r *s3test.Request) bool      { return r.Query.Get("partNumber") == "2" }

const always = 1 << 30

var accessDenied = s3test.Fault{Status: 403, Code: "AccessDenied"}

// inject applies a fault to the first n requests that match.
func inject(s *s3test.Server, n int64, m match, f s3test.Fault) {
	var seen atomic.Int64
	s.Intercept(func(r *s3test.Request) s3test.Fault {
		if m(r) && seen.Add(1) <= n {
			return f
		}
		return s3test.Fault{}
	})
}

func count(s *s3test.Server, m match) (n int) {
	for _, r := range s.Requests() {
		if m(&r) {
			n++
		}
	}
	return n
}
