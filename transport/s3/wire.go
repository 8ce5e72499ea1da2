package s3

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"zodbrepl/internal/streams"
)

// tuned prepares a transport for many requests at once. Each has a connection of its own: with HTTP/2, the retry of a
// stalled request would use the same dead connection.
func tuned(t *http.Transport) *http.Transport {
	t.MaxIdleConns, t.MaxIdleConnsPerHost = 2*blobsAtOnce, 2*blobsAtOnce
	t.MaxConnsPerHost = 0
	t.DisableCompression = true
	t.Protocols = new(http.Protocols)
	t.Protocols.SetHTTP1(true)
	if t.TLSClientConfig != nil {
		t.TLSClientConfig.NextProtos = nil
	}
	return t
}

// wire sends the SDK's requests. It limits their rate, ends those that stall, and follows no redirect.
type wire struct {
	bucket    *Bucket
	transport *http.Transport
	transfer  *transfer
}

// stalled is the error of a request that made no progress for at least so long.
type stalled time.Duration

func (s stalled) Error() string { return fmt.Sprintf("no answer for %v", time.Duration(s)) }

// promptBody is the largest body whose answer is expected at once. A larger one may wait in the buffers of a slow
// connection.
const promptBody = 16 << 10

// Do implements the SDK's HTTPClient.
func (w wire) Do(req *http.Request) (*http.Response, error) {
	o := w.bucket.options
	limit := o.Timeout / 2 // which leaves time for a second connection
	answer := limit
	if req.ContentLength > promptBody || req.Method == http.MethodPost && req.ContentLength > 0 {
		answer = max(limit, o.WriteTimeout)
	}
	ctx, cancel := context.WithCancelCause(req.Context())
	req = req.WithContext(ctx)
	answered := make(chan struct{})
	timer := time.AfterFunc(limit, func() {
		select {
		case <-answered: // the transport may read the request's body, and so set the timer, after the answer
		default:
			cancel(stalled(limit))
		}
	})
	defer timer.Stop()
	if req.ContentLength > 0 {
		req.Body = &requestBody{paced(ctx, w.bucket.out, req.Body), timer, req.ContentLength, limit, answer}
	}
	req.Header.Set("Accept-Encoding", "identity") // see withoutExtras
	req, stop := w.transfer.gauged(req)
	resp, err := w.transport.RoundTrip(req)
	stop()
	close(answered)
	if err != nil {
		cancel(err)
		return nil, context.Cause(ctx)
	}
	w.bucket.clock.observe(resp)
	if strings.HasPrefix(resp.Header.Get("Server"), "SeaweedFS") {
		w.bucket.isSeaweedFS.Store(true)
	}
	if showsVersions(req.Method, resp.Header) {
		w.bucket.hasVersions.Store(true)
	}
	if req.Method == http.MethodPost { // a completion sends its status first, and its result when it is done
		limit = answer
	}
	resp.Body = paced(ctx, w.bucket.in, &responseBody{resp.Body, ctx, cancel, limit})
	return resp, nil
}

// paced limits a body in small pieces, so that none of many connections is idle until the store closes it.
func paced(ctx context.Context, l *streams.Limiter, body io.ReadCloser) io.ReadCloser {
	if l == nil {
		return body
	}
	return pieces{l.Reader(ctx, body), 1 + l.Piece(1<<20)/16}
}

type pieces struct {
	io.ReadCloser
	size int
}

func (r pieces) Read(p []byte) (int, error) { return r.ReadCloser.Read(p[:min(len(p), r.size)]) }

// requestBody runs the timer between its reads, while the connection has to take the bytes.
type requestBody struct {
	io.ReadCloser
	timer         *time.Timer
	left          int64
	limit, answer time.Duration
}

func (r *requestBody) Read(p []byte) (int, error) {
	r.timer.Stop()
	n, err := r.ReadCloser.Read(p)
	if r.left -= int64(n); r.left > 0 {
		r.timer.Reset(r.limit)
	} else {
		r.timer.Reset(r.answer)
	}
	return n, err
}

// responseBody runs a timer during its reads: a slow consumer is no stall.
type responseBody struct {
	io.ReadCloser
	ctx    context.Context
	cancel context.CancelCauseFunc
	limit  time.Duration
}

func (r *responseBody) Read(p []byte) (int, error) {
	defer time.AfterFunc(r.limit, func() { r.cancel(stalled(r.limit)) }).Stop()
	n, err := r.ReadCloser.Read(p)
	if err != nil && err != io.EOF && r.ctx.Err() != nil {
		err = context.Cause(r.ctx)
	}
	return n, err
}

func (r *responseBody) Close() error {
	defer r.cancel(nil)
	return r.ReadCloser.Close()
}
