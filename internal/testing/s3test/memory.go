package s3test

import (
	"cmp"
	"crypto/md5"
	"encoding/xml"
	"fmt"
	"html"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// Object is the current version of a key in a Memory.
type Object struct {
	Content              string
	Written, LockedUntil time.Time
	Frozen               bool   // in the storage class GLACIER
	Metadata             string // the headers X-Amz-Meta-*, as a query
}

// Contents is the state of a Memory.
type Contents struct {
	Objects   map[string]Object
	Now       time.Time // the store's clock, which only the test moves
	Intercept Interceptor
	// Downloaded counts the bytes in the bodies of all successful answers, also of listings.
	Downloaded int64
	// Versions counts the versions of each key, with its delete markers. With IsVersioned, the answers have their ids.
	Versions    map[string]int
	IsVersioned bool

	uploads []map[int][]byte // the parts by their numbers
}

// Memory is a bucket with object lock in this process, for tests that need a clock or storage classes. It has no
// accounts, contents of earlier versions or listings of uploads, and of a Fault it knows only the error.
type Memory struct {
	endpoint string
	mu       sync.Mutex
	contents Contents
}

// StartMemory returns an empty bucket, and sets the AWS_* variables for it. Call it outside a synctest bubble; its
// clients may be inside.
func StartMemory(t testing.TB) *Memory {
	m := &Memory{contents: Contents{Objects: map[string]Object{}, Versions: map[string]int{}, Now: time.Now()}}
	server := httptest.NewUnstartedServer(http.HandlerFunc(m.serve))
	server.Config.ConnState = idle.track
	go idle.sweep(t.Context())
	server.Start()
	t.Cleanup(server.Close)
	m.endpoint = server.URL
	for _, variable := range append(Owner.Env(), "AWS_REGION="+Region, "AWS_EC2_METADATA_DISABLED=true",
		"AWS_ENDPOINT_URL="+m.endpoint, "AWS_CONFIG_FILE="+os.DevNull, "AWS_SHARED_CREDENTIALS_FILE="+os.DevNull,
		"AWS_PROFILE=", "AWS_SESSION_TOKEN=") {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
	return m
}

// URL is like [Server.URL].
func (m *Memory) URL(prefix string, options ...string) string {
	return (&Server{Bucket: "memory", Endpoint: m.endpoint}).URL(prefix, options...)
}

// With lets a test read and change the bucket between two requests.
func (m *Memory) With(do func(*Contents)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	do(&m.contents)
}

func (m *Memory) serve(w http.ResponseWriter, in *http.Request) {
	body, err := io.ReadAll(in.Body)
	if err != nil {
		hangUp()
	}
	_, key, _ := strings.Cut(in.URL.Path[1:], "/")
	r := &Request{Method: in.Method, Key: key, Query: in.URL.Query(), Header: in.Header}
	var f Fault
	answer := httptest.NewRecorder() // a slow client must not hold the lock
	m.With(func(c *Contents) {
		w.Header().Set("Date", c.Now.UTC().Format(http.TimeFormat))
		if c.Intercept != nil {
			f = c.Intercept(r)
		}
		if f.Status == 0 {
			f.Status, f.Code = c.answer(answer, r, body)
		}
		if c.IsVersioned && c.Versions[key] > 0 {
			w.Header().Set("X-Amz-Version-Id", strconv.Itoa(c.Versions[key]))
		}
		c.Downloaded += int64(answer.Body.Len())
	})
	if f.Status != 0 {
		answerError(w, f)
		return
	}
	maps.Copy(w.Header(), answer.Header())
	w.WriteHeader(answer.Code)
	_, _ = answer.Body.WriteTo(w) // the client may have gone
}

// answer serves a request, or returns its error.
func (c *Contents) answer(w http.ResponseWriter, r *Request, body []byte) (status int, code string) {
	switch o, exists := c.Objects[r.Key]; {
	case r.Query.Has("list-type"):
		c.list(w, r.Query)
	case r.Query.Has("object-lock"):
		fmt.Fprint(w, "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>",
			"</ObjectLockConfiguration>")
	case r.Key == "", r.Query.Has("versionId"), r.Header.Get("X-Amz-Copy-Source") != "":
		return http.StatusNotImplemented, "NotImplemented"
	case r.Query.Has("uploads"):
		fmt.Fprintf(w, "<InitiateMultipartUploadResult><UploadId>%d</UploadId></InitiateMultipartUploadResult>",
			len(c.uploads))
		c.uploads = append(c.uploads, map[int][]byte{})
	case r.Query.Has("uploadId"):
		return c.upload(w, r, body)
	case r.Method == http.MethodDelete: // a lock does not prevent a delete marker
		delete(c.Objects, r.Key)
		c.Versions[r.Key]++
		w.WriteHeader(http.StatusNoContent)
	case r.Method == http.MethodPut && !r.Query.Has("retention"):
		if exists && r.Header.Get("If-None-Match") != "" {
			return http.StatusPreconditionFailed, "PreconditionFailed"
		}
		until, _ := time.Parse(time.RFC3339, r.Header.Get("X-Amz-Object-Lock-Retain-Until-Date"))
		c.Objects[r.Key] = Object{Content: string(body), Written: c.Now, LockedUntil: until,
			Metadata: metadataIn(r.Header)}
		c.Versions[r.Key]++
	case !exists:
		return http.StatusNotFound, "NoSuchKey"
	case r.Method == http.MethodPut:
		var lock struct{ RetainUntilDate time.Time }
		if xml.Unmarshal(body, &lock) != nil || lock.RetainUntilDate.Before(o.LockedUntil) {
			return http.StatusForbidden, "AccessDenied"
		}
		o.LockedUntil = lock.RetainUntilDate
		c.Objects[r.Key] = o
	case r.Query.Has("retention") && o.LockedUntil.IsZero():
		return http.StatusNotFound, "NoSuchObjectLockConfiguration"
	case r.Query.Has("retention"):
		fmt.Fprintf(w, "<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>%s</RetainUntilDate></Retention>",
			o.LockedUntil.UTC().Format(time.RFC3339))
	case o.Frozen:
		return http.StatusForbidden, "InvalidObjectState"
	default:
		in := &http.Request{Method: r.Method, Header: r.Header}
		w.Header().Set("Content-Type", "binary/octet-stream")
		w.Header().Set("ETag", fmt.Sprintf(`"%x"`, md5.Sum([]byte(o.Content))))
		metadata, _ := url.ParseQuery(o.Metadata)
		maps.Copy(w.Header(), http.Header(metadata))
		http.ServeContent(w, in, "", o.Written, strings.NewReader(o.Content))
	}
	return 0, ""
}

func metadataIn(header http.Header) string {
	metadata := url.Values(header.Clone())
	maps.DeleteFunc(metadata, func(name string, _ []string) bool { return !strings.HasPrefix(name, "X-Amz-Meta-") })
	return metadata.Encode()
}

// upload takes a part, or completes an object, which gets no lock.
func (c *Contents) upload(w http.ResponseWriter, r *Request, body []byte) (status int, code string) {
	id, _ := strconv.Atoi(r.Query.Get("uploadId"))
	switch parts := c.uploads[id]; r.Method {
	case http.MethodPut:
		number, _ := strconv.Atoi(r.Query.Get("partNumber"))
		parts[number] = body
		w.Header().Set("ETag", fmt.Sprintf(`"%x"`, md5.Sum(body)))
	case http.MethodPost:
		var whole []byte
		for i := range len(parts) {
			whole = append(whole, parts[i+1]...)
		}
		fmt.Fprint(w, "<CompleteMultipartUploadResult><ETag>parts</ETag></CompleteMultipartUploadResult>")
		return c.answer(w, &Request{Method: http.MethodPut, Key: r.Key, Header: r.Header}, whole)
	}
	return 0, ""
}

func (c *Contents) list(w io.Writer, query url.Values) {
	prefix := query.Get("prefix")
	after := cmp.Or(query.Get("continuation-token"), query.Get("start-after"))
	delimited := query.Has("delimiter")
	var keys []string
	for key := range c.Objects {
		if name, ok := strings.CutPrefix(key, prefix); ok && key > after {
			if delimited {
				name = name[:cmp.Or(strings.Index(name, "/")+1, len(name))]
			}
			keys = append(keys, prefix+name)
		}
	}
	slices.Sort(keys)
	keys = slices.Compact(keys)

	limit, err := strconv.Atoi(query.Get("max-keys"))
	isTruncated := err == nil && len(keys) > limit
	if isTruncated {
		keys = keys[:limit]
	}
	fmt.Fprintf(w, "<ListBucketResult><IsTruncated>%t</IsTruncated>", isTruncated)
	if isTruncated && limit > 0 {
		token := keys[limit-1]
		if strings.HasSuffix(token, "/") {
			token += "~" // after the keys with that prefix
		}
		fmt.Fprintf(w, "<NextContinuationToken>%s</NextContinuationToken>", html.EscapeString(token))
	}
	for _, key := range keys {
		o, exists := c.Objects[key]
		if !exists {
			fmt.Fprintf(w, "<CommonPrefixes><Prefix>%s</Prefix></CommonPrefixes>", html.EscapeString(key))
			continue
		}
		class := "STANDARD"
		if o.Frozen {
			class = "GLACIER"
		}
		fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size><LastModified>%s</LastModified>"+
			"<StorageClass>%s</StorageClass></Contents>",
			html.EscapeString(key), len(o.Content), o.Written.UTC().Format(time.RFC3339), class)
	}
	fmt.Fprint(w, "</ListBucketResult>")
}
