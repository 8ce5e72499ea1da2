package s3test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"html"
	"io"
	"maps"
	"net/http"
	"net/url"
	"reflect"
	"runtime"
	"strconv"
	"strings"
	"time"

	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
)

// Request is a request that has reached the proxy with its whole body.
type Request struct {
	Account Account // that has signed it
	Method  string
	Key     string // with its prefix; "" for the bucket itself
	Query   url.Values
	Header  http.Header
	Bytes   int64 // of the request's body
	// Status and AnswerBytes, its Content-Length, describe the answer, also a lost one. They are 0 until there is one.
	Status      int
	AnswerBytes int64
}

// IsListing reports whether the request lists objects, versions or unfinished uploads.
func (r Request) IsListing() bool {
	return r.Method == http.MethodGet && r.Key == "" &&
		(r.Query.Has("list-type") || r.Query.Has("versions") || r.Query.Has("uploads"))
}

// String returns the method, the key and the query.
func (r Request) String() string { return r.Method + " /" + r.Key + "?" + r.Query.Encode() }

// Fault says what happens to a request. The zero value forwards it.
type Fault struct {
	Delay         time.Duration // comes first; a request whose client gives up meanwhile is dropped
	Status        int           // answers with this status, and does not forward the request unless LoseAnswer is set
	Code, Message string        // of the S3 error that goes with Status
	Body          string        // goes with Status instead of an error
	LoseRequest   bool          // closes the connection without forwarding
	LoseAnswer    bool          // forwards, and then closes the connection, or answers with Status
	CutAfter      int64         // if positive, closes the connection after so many bytes of the answer's body
	AnswerHeader  http.Header   // replaces these headers of the answer, such as Date
}

// Interceptor decides about each request, in the request's goroutine. If it changes the account, the query or the
// headers, the proxy signs the request again.
type Interceptor func(r *Request) Fault

// IgnoreConditions is the Interceptor of a store that cannot create exclusively, and does not say so.
func IgnoreConditions(r *Request) Fault {
	r.Header.Del("If-None-Match")
	return Fault{}
}

// DenyDelete is the Interceptor of an account that may neither delete an object nor abort an upload.
func DenyDelete(r *Request) Fault {
	if r.Method == http.MethodDelete || r.Query.Has("delete") {
		return Fault{Status: http.StatusForbidden, Code: "AccessDenied"}
	}
	return Fault{}
}

// Pages returns an Interceptor that asks for pages of n objects, versions, uploads or parts.
func Pages(n int) Interceptor {
	return func(r *Request) Fault {
		switch {
		case r.IsListing() && r.Query.Has("uploads"):
			r.Query.Set("max-uploads", strconv.Itoa(n))
		case r.IsListing():
			r.Query.Set("max-keys", strconv.Itoa(n))
		case r.Method == http.MethodGet && r.Query.Has("uploadId"):
			r.Query.Set("max-parts", strconv.Itoa(n))
		}
		return Fault{}
	}
}

// Intercept replaces the Interceptor; nil forwards everything.
func (s *Server) Intercept(i Interceptor) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.intercept = i
}

// Requests returns the requests since Start or Reset, as the clients sent them, in the order of their arrival.
func (s *Server) Requests() (requests []Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.requests {
		requests = append(requests, *r)
	}
	return requests
}

// Reset forgets the recorded requests.
func (s *Server) Reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests = nil
}

// Drain waits for the requests that the proxy is serving, such as those of a client that has died.
func (s *Server) Drain() {
	for s.serving.Load() > 0 {
		runtime.Gosched() // a sleep would let the time of a synctest bubble pass
	}
}

// hangUp closes the connection of the current request.
func hangUp() { panic(http.ErrAbortHandler) }

func (s *Server) serve(w http.ResponseWriter, in *http.Request) {
	s.serving.Add(1)
	defer s.serving.Add(-1)
	body := bytes.NewBuffer(make([]byte, 0, in.ContentLength+bytes.MinRead))
	size, err := body.ReadFrom(in.Body)
	if err != nil {
		hangUp()
	}
	_, key, _ := strings.Cut(strings.TrimPrefix(in.URL.Path, "/"), "/")
	_, credential, _ := strings.Cut(in.Header.Get("Authorization"), "Credential=")
	account, _, _ := strings.Cut(credential, "/")
	record := &Request{Account: Account(account), Method: in.Method, Key: key, Query: in.URL.Query(),
		Header: in.Header, Bytes: size}
	changed := *record
	changed.Query, changed.Header = in.URL.Query(), in.Header.Clone()
	s.mu.Lock()
	s.requests = append(s.requests, record)
	intercept := s.intercept
	s.mu.Unlock()
	var fault Fault
	if intercept != nil {
		fault = intercept(&changed)
	}
	select {
	case <-time.After(fault.Delay):
	case <-in.Context().Done():
		hangUp()
	}
	if fault.LoseRequest {
		hangUp()
	}
	if fault.Status != 0 && !fault.LoseAnswer {
		s.answered(record, fault.Status, 0)
		answerError(w, fault)
		return
	}
	answer, err := s.forward(in, changed, body, !reflect.DeepEqual(changed, *record))
	if err != nil {
		s.answered(record, http.StatusBadGateway, 0)
		answerError(w, Fault{Status: http.StatusBadGateway, Code: "BadGateway", Message: err.Error()})
		return
	}
	defer answer.Body.Close()
	s.answered(record, answer.StatusCode, max(0, answer.ContentLength))
	relay(w, answer, fault)
}

func (s *Server) answered(r *Request, status int, size int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r.Status, r.AnswerBytes = status, size
}

// forward completes the request even if its client dies, as a server does.
func (s *Server) forward(in *http.Request, r Request, body *bytes.Buffer, sign bool) (*http.Response, error) {
	ctx := context.WithoutCancel(in.Context())
	out, err := http.NewRequestWithContext(ctx, in.Method, "http://"+s.process.address+in.RequestURI, body)
	if err != nil {
		return nil, err
	}
	out.Host, out.Header = in.Host, r.Header
	if sign {
		out.URL.RawQuery = r.Query.Encode()
		signer := v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true })
		hash := r.Header.Get("X-Amz-Content-Sha256")
		if err := signer.SignHTTP(ctx, r.Account.credentials(), out, hash, "s3", Region, time.Now()); err != nil {
			return nil, err
		}
	}
	// A server that refuses a request before it has read the body leaves the connection in an unknown state.
	out.Close = r.Bytes > 0
	return direct.RoundTrip(out)
}

func relay(w http.ResponseWriter, answer *http.Response, fault Fault) {
	if fault.LoseAnswer {
		_, _ = io.Copy(io.Discard, answer.Body)
		if fault.Status == 0 {
			hangUp()
		}
		answerError(w, fault)
		return
	}
	answer.Header.Del("Connection")
	maps.Copy(w.Header(), answer.Header)
	maps.Copy(w.Header(), fault.AnswerHeader)
	w.WriteHeader(answer.StatusCode)
	if fault.CutAfter > 0 {
		_, _ = io.CopyN(w, answer.Body, fault.CutAfter)
		_ = http.NewResponseController(w).Flush()
		hangUp()
	}
	if _, err := io.Copy(w, answer.Body); err != nil {
		hangUp()
	}
}

func answerError(w http.ResponseWriter, fault Fault) {
	w.Header().Set("Content-Type", "application/xml")
	maps.Copy(w.Header(), fault.AnswerHeader)
	w.WriteHeader(fault.Status)
	if fault.Body != "" {
		fmt.Fprint(w, fault.Body)
		return
	}
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", html.EscapeString(fault.Code),
		html.EscapeString(cmp.Or(fault.Message, http.StatusText(fault.Status))))
}
