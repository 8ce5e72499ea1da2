package restore_test

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"math"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/transport"
	"zodbrepl/transport/encrypted"
)

// sharedTarget is all that the hosts of a site share: a bucket, or an encrypted directory. Every line leads there, and
// the repository of a host has only its own backups.
type sharedTarget struct {
	bucket *s3test.Server // nil: a directory
	keys   string         // the directory of the key files; "": not encrypted
	prefix string

	copy      *siteHost // its repository is a plain copy of the target, for the checks
	copied    atomic.Bool
	simulated atomic.Bool // the hosts are in a bubble of synctest
	opened    []backend.Place

	mu sync.Mutex
	// writesLeft has the accounts whose line is cut, or will be after so many writes.
	writesLeft map[s3test.Account]int
}

// share gives a new site a shared target.
func (s *site) share(bucket *s3test.Server, encrypt bool) {
	s.shared = &sharedTarget{bucket: bucket, prefix: filepath.Base(s.dir), writesLeft: map[s3test.Account]int{}}
	if encrypt {
		s.shared.keys = filepath.Join(s.dir, "keys")
		_, err := encrypted.Generate(s.shared.keys)
		require.NoError(s.t, err)
	}
	if bucket != nil {
		bucket.Reset()
		bucket.Intercept(s.shared.intercept)
	}
	s.newPrefix()
}

// newPrefix moves all hosts to an empty target.
func (s *site) newPrefix() {
	t := s.shared
	t.prefix += "n"
	t.copy = &siteHost{name: "target", repo: backend.Dir(filepath.Join(s.dir, t.prefix+"-copy")),
		kept: map[string][32]byte{}, seen: map[string]remembered{}}
	require.NoError(s.t, os.Mkdir(filepath.Join(s.dir, t.prefix), 0o755))
	for _, h := range append([]*siteHost{t.copy}, s.hosts...) {
		s.connect(h, true)
	}
}

// account tells the hosts apart at the proxy.
func (s *site) account(h *siteHost) s3test.Account {
	return []s3test.Account{s3test.Owner, s3test.Writer, s3test.Pruner, s3test.Reader}[1+slices.Index(s.hosts, h)]
}

func (s *site) mount(h *siteHost) string {
	return filepath.Join(s.dir, "lines", h.name+"-"+s.shared.prefix)
}

func (s *site) sharedURL(h *siteHost, keyFile string) string {
	t := s.shared
	key, profile := "key="+filepath.Join(t.keys, keyFile), "profile="+string(s.account(h))
	switch {
	case t.bucket == nil:
		return "file://" + s.mount(h) + "?" + key
	case t.keys == "":
		return t.bucket.URL(t.prefix, profile)
	}
	return t.bucket.URL(t.prefix, profile, key)
}

// connect mends or cuts the line of a host.
func (s *site) connect(h *siteHost, up bool) {
	t := s.shared
	t.mu.Lock()
	defer t.mu.Unlock()
	t.writesLeft[s.account(h)] = 0
	require.NoError(s.t, os.RemoveAll(s.mount(h)))
	if up {
		delete(t.writesLeft, s.account(h))
		require.NoError(s.t, os.Symlink(filepath.Join(s.dir, t.prefix), s.mount(h)))
	}
}

// cutAfter cuts the line of a host to the bucket after n more writes, before the answer to the last one.
func (s *site) cutAfter(h *siteHost, n int) {
	s.shared.mu.Lock()
	defer s.shared.mu.Unlock()
	s.shared.writesLeft[s.account(h)] = n
}

// cutOff reports whether a host cannot reach the repository that it follows.
func (s *site) cutOff(h *siteHost) bool {
	if s.shared == nil {
		return false
	}
	s.shared.mu.Lock()
	defer s.shared.mu.Unlock()
	left, limited := s.shared.writesLeft[s.account(h)]
	return limited && left == 0
}

// intercept lets each host do everything but delete. A cut line is a refusal, which takes no time for retries.
func (t *sharedTarget) intercept(r *s3test.Request) s3test.Fault {
	t.mu.Lock()
	defer t.mu.Unlock()
	fault, writes := s3test.DenyDelete(r), r.Method != http.MethodGet
	switch left, limited := t.writesLeft[r.Account]; {
	case limited && left == 0:
		fault = s3test.Fault{Status: http.StatusForbidden, Code: "AccessDenied"}
	case limited && writes && fault.Status == 0:
		t.writesLeft[r.Account]--
		fault.LoseAnswer = left == 1
	}
	if writes {
		t.copied.Store(false)
	}
	r.Account = s3test.Owner
	if t.simulated.Load() {
		r.Header.Del("X-Amz-Date")                                // the proxy signs with the real time
		fault.AnswerHeader = http.Header{"Connection": {"close"}} // simulated time stands while a connection is open
	}
	return fault
}

// simulate prepares for a bubble of synctest, or for its end. No open place crosses its boundary.
func (s *site) simulate(on bool) {
	if s.shared != nil {
		s.closePlaces()
		s.shared.simulated.Store(on)
	}
}

// open opens a line or a source, as a new process would.
func (s *site) open(where string) backend.Place {
	if s.shared == nil {
		return backend.Dir(where)
	}
	place, err := transport.Open(where, transport.Options{})
	require.NoError(s.t, err)
	s.shared.opened = append(s.shared.opened, place)
	return place
}

func (s *site) closePlaces() {
	if s.shared == nil {
		return
	}
	for _, place := range s.shared.opened {
		require.NoError(s.t, place.Close())
	}
	s.shared.opened = nil
}

// source opens the repository that a host follows as a standby.
func (s *site) source(h *siteHost) backend.Place {
	if s.shared == nil {
		return h.repo
	}
	return s.open(s.sharedURL(h, encrypted.RecoveryFile))
}

// lines returns the targets of a host.
func (s *site) lines(h *siteHost) (lines []string) {
	for _, other := range s.hosts {
		if other != h {
			lines = append(lines, s.line(h, other))
		}
	}
	return slices.Compact(lines)
}

// followed returns the host whose repository has the files of source(h).
func (s *site) followed(h *siteHost) *siteHost {
	t := s.shared
	if t == nil {
		return h
	}
	dirs := []string{"", history.Dir, journal.Dir}
	update := func() bool {
		source := s.source(t.copy)
		for _, dir := range dirs {
			s.copyDirectory(source, dir)
		}
		clear(s.listed)
		return true
	}
	if t.bucket == nil {
		at := s.mount(t.copy)
		reread(s, t.copy, "copy", update, at, filepath.Join(at, history.Dir), filepath.Join(at, journal.Dir))
	} else if t.bucket.Drain(); !t.copied.Swap(true) {
		update()
	}
	return t.copy
}

// copyDirectory updates the copy of the target, and requires that no entry has changed or vanished.
func (s *site) copyDirectory(source backend.Source, dir string) {
	to := s.shared.copy.repo
	entries, err := source.List(context.Background(), dir)
	if !errors.Is(err, fs.ErrNotExist) {
		require.NoError(s.t, err)
	}
	require.NoError(s.t, os.MkdirAll(to.Path(dir), 0o755))
	gone, err := filepath.Glob(to.Path(path.Join(dir, "[0-9]*")))
	require.NoError(s.t, err)
	for _, e := range entries {
		name := path.Join(dir, e.Name())
		if first := e.Name()[0]; first < '0' || first > '9' || e.IsDir() || strings.HasSuffix(name, ".tmp") {
			continue
		}
		content, err := backend.ReadSmall(context.Background(), source, name, math.MaxInt32)
		require.NoError(s.t, err)
		gone = slices.DeleteFunc(gone, func(path string) bool { return path == to.Path(name) })
		if had, err := os.ReadFile(to.Path(name)); err != nil || !bytes.Equal(had, content) {
			require.False(s.t, err == nil && dir == history.Dir, "the entry %s has changed", name)
			require.NoError(s.t, os.WriteFile(to.Path(name), content, 0o644))
		}
	}
	for _, path := range gone {
		require.NotEqual(s.t, history.Dir, dir, "the entry %s has vanished", path)
		require.NoError(s.t, os.Remove(path))
	}
}
