package audit_test

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/audit"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/restore/restoretest"
)

// site has two chains with blobs, in a repository and a target.
type site struct {
	*restoretest.Pair
	audit.Site
	t           *testing.T
	ctx         context.Context // its clock shows now
	now         time.Time
	own, target audit.Copy
	counted     *counted
	warnings    bytes.Buffer
}

func newSite(t *testing.T) *site {
	s := restoretest.NewPair(t)
	s.StepBlobs(901)
	s.StepBlobs(902)
	s.StepBlobs(903)
	s.Step(2, restoretest.AsFull, s.BackingUpBlobs)
	s.StepBlobs(904)
	s.StepBlobs(1020)
	return siteOf(t, s)
}

func siteOf(t *testing.T, p *restoretest.Pair) *site {
	s := &site{Pair: p, t: t}
	s.ctx = clock.With(t.Context(), func() time.Time { return s.now })
	s.counted = &counted{Place: s.Shipped}
	s.own, s.target = audit.Copy{Place: s.Repo, Dir: string(s.Repo), IsOwn: true}, audit.Copy{Place: s.counted}
	s.Site = audit.Site{Repository: s.Repo, Copies: []audit.Copy{s.own, s.target}, MayWrite: true,
		Log: slog.New(slog.NewTextHandler(&s.warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))}
	s.wait(0)
	return s
}

func (s *site) wait(d time.Duration) { s.now = s.Forward(d).Truncate(time.Second) }

func (s *site) turn(c audit.Copy) audit.Result {
	s.t.Helper()
	res := s.Turn(s.ctx, c, audit.Occasion{})
	require.NoError(s.t, res.Failure)
	return res
}

func (s *site) nextDay(c audit.Copy) audit.Result {
	s.t.Helper()
	s.wait(24 * time.Hour)
	return s.turn(c)
}

func (s *site) record(c audit.Copy, d auditstate.Depth) auditstate.Record {
	return auditstate.Of{Repository: s.Repo, Copy: c.Place.String()}.Read(s.ctx, d)
}

func (s *site) findings(c audit.Copy) []finding.Finding {
	return finding.Open(s.ctx, "", c.Place).All()
}

// files returns the contents of the files of a copy that match a regular expression.
func (s *site) files(c audit.Copy, pattern string) map[string]string {
	files, re := restoretest.Tree(s.t, c.Place.String()), regexp.MustCompile(pattern)
	for name, content := range files {
		if _, files[name], _ = strings.Cut(content, " "); !re.MatchString(name) {
			delete(files, name)
		}
	}
	return files
}

const needed = `^log/|^blobs/../|fsz$|\.blobs$`

// first returns the path of the first file that matches.
func (s *site) first(c audit.Copy, pattern string) string {
	return filepath.Join(c.Place.String(), slices.Sorted(maps.Keys(s.files(c, pattern)))[0])
}

func (s *site) harm(path, how string) {
	b := restoretest.Read(s.t, path)
	require.NoError(s.t, os.Remove(path))
	switch how {
	case "cut":
		require.NoError(s.t, os.WriteFile(path, b[:len(b)/2], 0o640))
	case "changed":
		b[len(b)/2] ^= 0x80
		require.NoError(s.t, os.WriteFile(path, b, 0o640))
	}
}

// counted counts the reads of a place as a bucket would.
type counted struct {
	backend.Place
	requests atomic.Int64
	list     func(dir string) []fs.DirEntry // nil, or a nil result: the real listing
	refusal  error                          // of uploads
}

func (c *counted) List(ctx context.Context, dir string) (entries []fs.DirEntry, err error) {
	if c.list != nil {
		entries = c.list(dir)
	}
	if entries == nil {
		entries, err = c.Place.List(ctx, dir)
	}
	c.requests.Add(int64(1 + len(entries)/1000))
	return entries, err
}

func (c *counted) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	c.requests.Add(1)
	return c.Place.Open(ctx, name)
}

func (c *counted) Put(ctx context.Context, name string, content io.ReaderAt, size int64,
	progress backend.Progress) (int64, error) {
	if c.refusal != nil {
		return 0, c.refusal
	}
	return c.Place.Put(ctx, name, content, size, progress)
}
