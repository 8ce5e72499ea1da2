package s3test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/stretchr/testify/require"
)

// Server is a new bucket and its proxy. Its clients and its methods bypass the proxy: their requests are neither
// recorded nor intercepted.
type Server struct {
	Bucket   string
	Endpoint string     // of the proxy: http://127.0.0.1:PORT
	Client   *s3.Client // of the Owner

	t         testing.TB
	process   *process
	serving   atomic.Int64
	mu        sync.Mutex
	requests  []*Request
	intercept Interceptor
}

var buckets atomic.Int64

// Start returns an empty bucket, which lasts until the test ends. Parallel tests may call it.
func Start(t testing.TB) *Server {
	t.Helper()
	return start(t, s3.CreateBucketInput{})
}

// named is held by the test that has a bucket of StartNamed.
var named sync.Mutex

// StartNamed is Start for a bucket whose name is in stored data. Such tests take turns, and each may call it once.
func StartNamed(t testing.TB, name string) *Server {
	t.Helper()
	named.Lock()
	t.Cleanup(named.Unlock)
	return start(t, s3.CreateBucketInput{Bucket: &name})
}

// StartVersioned is Start for a bucket that keeps versions.
func StartVersioned(t testing.TB) *Server {
	t.Helper()
	s := Start(t)
	_, err := s.Client.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{Bucket: &s.Bucket,
		VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled}})
	require.NoError(t, err)
	return s
}

// StartLocked is Start for a bucket with object lock, and so with versions. It has no default retention.
func StartLocked(t testing.TB) *Server {
	t.Helper()
	return start(t, s3.CreateBucketInput{ObjectLockEnabledForBucket: new(true)})
}

func start(t testing.TB, bucket s3.CreateBucketInput) *Server {
	t.Helper()
	if os.Getenv("TEST_S3") == "none" {
		t.Skip("only in .ci/run, because it needs an S3 server")
	}
	shared.Do(func() { shared.process = startProcess(t) })
	require.NotNil(t, shared.process, "the S3 server did not start: see the first test that failed")
	if bucket.Bucket == nil {
		bucket.Bucket = new(fmt.Sprintf("bucket-%d", buckets.Add(1)))
	}
	s := &Server{Bucket: *bucket.Bucket, t: t, process: shared.process}
	s.Client = s.ClientOf(Owner)
	_, err := s.Client.CreateBucket(t.Context(), &bucket)
	require.NoError(t, err)
	proxy := httptest.NewServer(http.HandlerFunc(s.serve))
	s.Endpoint = proxy.URL
	t.Cleanup(func() {
		proxy.CloseClientConnections()
		proxy.Close()
		s.freeSpace()
	})
	return s
}

// freeSpace removes the bucket if it can. The watchdog removes the rest.
func (s *Server) freeSpace() {
	if IsSeaweedFS() {
		_, _ = s.Client.DeleteBucket(context.Background(), &s3.DeleteBucketInput{Bucket: &s.Bucket})
		return
	}
	for _, dir := range []string{"buckets", "versions"} {
		_ = os.RemoveAll(filepath.Join(s.process.dir, dir, s.Bucket))
	}
}

// URL returns s3://BUCKET/PREFIX?endpoint=..., with further options such as "key=/dir/writer.key".
func (s *Server) URL(prefix string, options ...string) string {
	query := append([]string{"endpoint=" + s.Endpoint}, options...)
	return "s3://" + s.Bucket + "/" + prefix + "?" + strings.Join(query, "&")
}

// Env returns the AWS_* variables for a child that does not inherit the environment. They select the Owner.
func (s *Server) Env() []string { return slices.Clone(s.process.env) }

// ClientOf returns a client of an account.
func (s *Server) ClientOf(a Account) *s3.Client { return s.process.client(a) }

// SetPolicy sets the bucket policy, in which [Account.Principal] names an account.
func (s *Server) SetPolicy(policy string) {
	s.t.Helper()
	_, err := s.Client.PutBucketPolicy(s.t.Context(), &s3.PutBucketPolicyInput{Bucket: &s.Bucket, Policy: &policy})
	require.NoError(s.t, err)
}

// Get returns an object, which must exist.
func (s *Server) Get(key string) []byte {
	s.t.Helper()
	out, err := s.Client.GetObject(s.t.Context(), &s3.GetObjectInput{Bucket: &s.Bucket, Key: &key})
	require.NoError(s.t, err, key)
	defer out.Body.Close()
	content, err := io.ReadAll(out.Body)
	require.NoError(s.t, err, key)
	return content
}

// Put creates or replaces an object.
func (s *Server) Put(key string, content []byte) {
	s.t.Helper()
	_, err := s.Client.PutObject(s.t.Context(), &s3.PutObjectInput{Bucket: &s.Bucket, Key: &key,
		Body: bytes.NewReader(content)})
	require.NoError(s.t, err, key)
}

// Delete deletes objects.
func (s *Server) Delete(keys ...string) {
	s.t.Helper()
	for _, key := range keys {
		_, err := s.Client.DeleteObject(s.t.Context(), &s3.DeleteObjectInput{Bucket: &s.Bucket, Key: &key})
		require.NoError(s.t, err, key)
	}
}

// List returns all keys that begin with prefix, sorted.
func (s *Server) List(prefix string) (keys []string) {
	s.t.Helper()
	pages := s3.NewListObjectsV2Paginator(s.Client, &s3.ListObjectsV2Input{Bucket: &s.Bucket, Prefix: &prefix})
	for pages.HasMorePages() {
		page, err := pages.NextPage(s.t.Context())
		require.NoError(s.t, err)
		for _, object := range page.Contents {
			keys = append(keys, *object.Key)
		}
	}
	slices.Sort(keys)
	return keys
}

// Uploads returns the keys of the unfinished multipart uploads.
func (s *Server) Uploads() (keys []string) {
	s.t.Helper()
	out, err := s.Client.ListMultipartUploads(s.t.Context(), &s3.ListMultipartUploadsInput{Bucket: &s.Bucket})
	require.NoError(s.t, err)
	for _, upload := range out.Uploads {
		keys = append(keys, *upload.Key)
	}
	return keys
}
