package s3

import (
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/testing/s3test"
)

func TestABrokenDownloadContinuesWithTheSameVersion(t *testing.T) {
	s, b := begun(t)
	content := noise(1, 100_000)
	s.Put("site/"+aFull, content)
	inject(s, always, anyRequest, s3test.Fault{CutAfter: 40_000})
	got, err := readFile(t, b, aFull)
	require.NoError(t, err)
	require.Equal(t, content, got)
	require.Len(t, s.Requests(), 3)

	r, err := b.Open(t.Context(), aFull)
	require.NoError(t, err)
	defer r.Close()
	s.Put("site/"+aFull, noise(2, 100_000))
	_, err = io.ReadAll(r)
	require.ErrorContains(t, err, "replaced or removed")
}

// mock returns the endpoint of a server that misbehaves in a way that s3test cannot.
func mock(t *testing.T, h http.HandlerFunc) string {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	return server.URL
}

func TestAnUnresponsiveStoreIsUnreachable(t *testing.T) {
	s3test.Start(t) // for the keys
	for _, inBody := range []bool{false, true} {
		endpoint := mock(t, func(w http.ResponseWriter, r *http.Request) {
			if inBody {
				w.Header().Set("Content-Length", "10")
				w.Header().Set("ETag", `"a"`)
				w.(http.Flusher).Flush()
			}
			<-r.Context().Done()
		})
		err := use(t, openURL(t, "s3://bucket?endpoint="+endpoint, Options{Timeout: 200 * time.Millisecond}))
		require.ErrorIs(t, err, fault.Unreachable)
		require.ErrorContains(t, err, "no answer")
	}
}

func TestAWebServerIsNoEmptyRepository(t *testing.T) {
	s3test.Start(t) // for the keys
	b := openURL(t, "s3://bucket?endpoint="+mock(t, http.NotFound), Options{MayBegin: true})
	_, err := b.Open(t.Context(), anEntry)
	require.NotErrorIs(t, err, fs.ErrNotExist)
	require.Contains(t, fault.Next(err), "S3 API")
}

func TestReadsShareAConnection(t *testing.T) {
	s3test.Start(t) // for the keys
	var last atomic.Value
	var connections atomic.Int64
	b := openURL(t, "s3://bucket?endpoint="+mock(t, func(w http.ResponseWriter, r *http.Request) {
		if last.Swap(r.RemoteAddr) != r.RemoteAddr {
			connections.Add(1)
		}
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader("content"))
	}), Options{})
	for range 10 {
		_, err := readFile(t, b, aFull)
		require.NoError(t, err)
		_, err = b.Facts(t.Context(), aFull)
		require.NoError(t, err)
	}
	// If either call lost its connection, there would be ten. On a busy machine there may be more than one, since
	// net/http drops a connection whose writing goroutine is 50 ms late.
	require.Less(t, connections.Load(), int64(5))
}

func TestTailAndFactsKnowTheEndOfAFile(t *testing.T) {
	s, b := begun(t)
	ignoreRanges := func(r *s3test.Request) s3test.Fault { r.Header.Del("Range"); return s3test.Fault{} }
	for _, store := range []s3test.Interceptor{nil, ignoreRanges} {
		s.Intercept(store)
		for _, content := range []string{"", "abc"} {
			s.Put("site/file", []byte(content))
			facts, err := b.Facts(t.Context(), "file")
			require.NoError(t, err)
			require.EqualValues(t, len(content), facts.Size)
			require.NotZero(t, facts.Written)
			for at := range len(content) + 3 {
				got, err := b.Tail(t.Context(), "file", int64(at))
				if at > len(content) {
					require.ErrorIs(t, err, backend.ErrShort)
					continue
				}
				require.NoError(t, err)
				require.Equal(t, content[at:], string(got))
			}
		}
	}
}

func TestAListingHasAllPagesAndOnlyTheRepository(t *testing.T) {
	s, b := begun(t)
	for _, key := range []string{"site/a/1", "site/a/2", "site/a.b", "site/c +%", "site/d", "site/" + probeName,
		"site2/e"} {
		s.Put(key, []byte("x"))
	}
	s.Intercept(s3test.Pages(2))
	entries, err := b.List(t.Context(), "")
	require.NoError(t, err)
	var got []string
	for _, e := range entries {
		got = append(got, fmt.Sprint(e.Name(), " ", e.IsDir()))
	}
	require.Equal(t, []string{"a true", "a.b false", "c +% false", "d false"}, got)
	require.GreaterOrEqual(t, len(s.Requests()), 3)
}

func TestBothDirectionsPassTheRateLimit(t *testing.T) {
	s, _ := begun(t)
	b := openURL(t, s.URL("site"), Options{LimitRate: 1 << 20})
	b.in.SetLimit(1e-9) // so the tokens count the bytes
	b.out.SetLimit(1e-9)
	require.NoError(t, b.Create(t.Context(), anEntry, noise(1, 5000)))
	_, err := readFile(t, b, anEntry)
	require.NoError(t, err)
	require.InDelta(t, b.out.Burst()-5000, b.out.Tokens(), 100)
	require.InDelta(t, b.in.Burst()-5000, b.in.Tokens(), 100)
}

func TestTheRestOfAFileIsOfTheSameVersionAsItsBeginning(t *testing.T) {
	s, b := begun(t)
	s.Put("site/"+aFull, noise(1, 1000))
	r, err := streams.OpenBeginning(t.Context(), b, aFull, 10)
	require.NoError(t, err)
	defer r.Close()
	s.Put("site/"+aFull, noise(2, 1000))
	_, err = io.ReadAll(r)
	require.ErrorContains(t, err, "replaced or removed")
}
