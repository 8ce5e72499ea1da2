package s3

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/internal/testing/testkit"
)

const aStatus = "standby/a"

// versionedMemory is a bucket with versioning that counts its requests.
type versionedMemory struct {
	*s3test.Memory
	t        *testing.T
	requests struct{ reads, lists, writes int }
	fail     func(*s3test.Request) bool
}

func startVersioned(t *testing.T) *versionedMemory {
	m := &versionedMemory{Memory: s3test.StartMemory(t), t: t}
	m.With(func(c *s3test.Contents) {
		c.IsVersioned = true
		c.Intercept = func(r *s3test.Request) s3test.Fault {
			switch {
			case m.fail != nil && m.fail(r):
				return s3test.Fault{Status: http.StatusForbidden, Code: "AccessDenied"}
			case r.Query.Has("list-type"):
				m.requests.lists++
			case r.Method == http.MethodGet:
				m.requests.reads++
			default:
				m.requests.writes++
			}
			return s3test.Fault{}
		}
	})
	require.NoError(t, openURL(t, m.URL("site"), Options{MayBegin: true}).beginWrite(t.Context(), true))
	return m
}

// process opens the bucket anew.
func (m *versionedMemory) process(options ...string) *Bucket {
	b := openURL(m.t, m.URL("site", options...), Options{})
	require.NoError(m.t, b.mustExist(m.t.Context()))
	return b
}

// cost returns the reads, the listings and the writes of an operation.
func (m *versionedMemory) cost(do func()) (n [3]int) {
	m.With(func(*s3test.Contents) { m.requests.reads, m.requests.lists, m.requests.writes = 0, 0, 0 })
	do()
	m.With(func(*s3test.Contents) { n = [3]int{m.requests.reads, m.requests.lists, m.requests.writes} })
	return n
}

// almostFill makes the next write of a file the last one of its key.
func (m *versionedMemory) almostFill(name string) {
	object, err := m.process().objectOf(m.t.Context(), name)
	require.NoError(m.t, err)
	m.With(func(c *s3test.Contents) {
		o := c.Objects["site/"+object]
		o.Metadata = fmt.Sprint("X-Amz-Meta-Zodbrepl-Writes=", writesPerKey-1)
		c.Objects["site/"+object] = o
	})
}

func (m *versionedMemory) moveOn(b *Bucket, name, content string) {
	m.almostFill(name)
	rewrite(m.t, b, name, content)
}

func (m *versionedMemory) mostVersions() (most int) {
	m.With(func(c *s3test.Contents) { most = slices.Max(slices.Collect(maps.Values(c.Versions))) })
	return most
}

func rewrite(t *testing.T, b *Bucket, name, content string) {
	t.Helper()
	require.NoError(t, backend.WriteFile(t.Context(), b, name, []byte(content)))
}

func requireContent(ctx context.Context, t *testing.T, b *Bucket, name, want string) {
	t.Helper()
	got, err := backend.ReadSmall(ctx, b, name, 100)
	require.NoError(t, err)
	require.Equal(t, want, string(got))
}

func TestNoKeyOfARewrittenFileGetsMoreVersionsThanTheLimit(t *testing.T) {
	for _, name := range []string{aStatus, aStatus + ".damage", newsName, "zodbrepl.site", "zodbrepl.earlier-blobs",
		"findings/prune.held", "findings/source.damage", "findings/entries.faulty", "readers/a",
		"findings/unfinished-drill.3.any.begun"} {
		t.Run(name, func(t *testing.T) {
			m := startVersioned(t)
			hosts := []*Bucket{m.process(), m.process()}
			writes := testkit.Size(2, 2*writesPerKey+10)
			if name == aStatus {
				writes = 2*writesPerKey + 10
			}
			for i := range writes {
				if i == 1 && writes == 2 {
					m.almostFill(name)
				}
				rewrite(t, hosts[i/7%2], name, fmt.Sprint(i))
			}
			require.LessOrEqual(t, m.mostVersions(), writesPerKey)
			require.NotEmpty(t, hosts[0].Bookmarks())

			rewrite(t, hosts[0], name, "last")
			for _, b := range append(hosts, m.process()) {
				requireContent(t.Context(), t, b, name, "last")
				facts, err := b.Facts(t.Context(), name)
				require.NoError(t, err)
				require.EqualValues(t, 4, facts.Size)
			}
			for _, dir := range []string{"", "standby", "findings", "readers"} {
				entries, _ := hosts[0].List(t.Context(), dir)
				require.NotContains(t, fmt.Sprint(entries), generationsExt)
			}
		})
	}
}

func TestABookmarkSavesTheListingForAnHour(t *testing.T) {
	m := startVersioned(t)
	writer, now := m.process(), time.Now()
	rewrite(t, writer, aStatus, "first")
	for range 20 {
		m.moveOn(writer, aStatus, "old")
	}
	reader := m.process()
	require.Equal(t, [3]int{2, 1, 0}, m.cost(func() { requireContent(t.Context(), t, reader, aStatus, "old") }))
	require.Equal(t, [3]int{1, 0, 1}, m.cost(func() { // as without versioning
		requireContent(t.Context(), t, writer, aStatus, "old")
		rewrite(t, writer, aStatus, "new")
	}))

	read := func(after time.Duration, want string) [3]int {
		b := m.process()
		b.UseBookmarks(reader.Bookmarks(), now)
		ctx := clock.With(t.Context(), clock.Stopped(now.Add(after)))
		return m.cost(func() { requireContent(ctx, t, b, aStatus, want) })
	}
	require.Equal(t, [3]int{1, 0, 0}, read(time.Minute, "new"))
	m.moveOn(writer, aStatus, "moved")
	require.Equal(t, [3]int{2, 0, 0}, read(time.Minute, "moved"))
	require.Equal(t, [3]int{2, 1, 0}, read(bookmarkLasts, "moved"))
}

func TestAFileIsReadAndWrittenAfterEachMishap(t *testing.T) {
	remove := func(m *versionedMemory, isGone func(key string) bool) {
		m.With(func(c *s3test.Contents) {
			maps.DeleteFunc(c.Objects, func(key string, _ s3test.Object) bool { return isGone(key) })
		})
	}
	for name, c := range map[string]struct {
		happen func(*versionedMemory)
		want   string // "": the file is missing
	}{
		"a writer dies between two generations": {func(m *versionedMemory) {
			m.almostFill(aStatus)
			m.fail = func(r *s3test.Request) bool { return strings.HasSuffix(r.Key, "996") }
			require.Error(t, backend.WriteFile(t.Context(), m.process(), aStatus, []byte("died")))
			m.fail = nil
		}, "died"},
		"an earlier release writes the file": {func(m *versionedMemory) {
			m.With(func(c *s3test.Contents) { c.Objects["site/"+aStatus] = s3test.Object{Content: "released"} })
		}, "released"},
		"an earlier release removes the file": {func(m *versionedMemory) {
			remove(m, func(key string) bool { return key == "site/"+aStatus })
		}, ""},
		"an operator removes the full generations": {func(m *versionedMemory) {
			remove(m, func(key string) bool { return strings.HasSuffix(key, "998") })
		}, "before"},
		"the directory is emptied": {func(m *versionedMemory) {
			remove(m, func(key string) bool { return strings.HasPrefix(key, "site/standby/") })
		}, ""},
		"versioning is suspended": {func(m *versionedMemory) {
			m.With(func(c *s3test.Contents) { c.IsVersioned = false })
		}, "before"},
	} {
		t.Run(name, func(t *testing.T) {
			m := startVersioned(t)
			rewrite(t, m.process(), aStatus, "first")
			m.moveOn(m.process(), aStatus, "second")
			m.moveOn(m.process(), aStatus, "before")

			c.happen(m)
			got, err := backend.ReadSmall(t.Context(), m.process(), aStatus, 100)
			if c.want == "" {
				require.ErrorIs(t, err, fs.ErrNotExist)
			}
			require.Equal(t, c.want, string(got))

			rewrite(t, m.process(), aStatus, "after")
			requireContent(t.Context(), t, m.process(), aStatus, "after")
			m.With(func(c *s3test.Contents) { c.IsVersioned = true })
			m.moveOn(m.process(), aStatus, "moved")
			requireContent(t.Context(), t, m.process(), aStatus, "moved")
		})
	}
}

func TestAVersionedBucketKeepsTheFilesWhoseWritesAreCounted(t *testing.T) {
	m := startVersioned(t)
	b := m.process()
	require.Equal(t, [3]int{1, 0, 0}, m.cost(func() { require.NoError(t, b.Remove(t.Context(), aStatus)) }))
	rewrite(t, b, aStatus, "a")
	require.ErrorIs(t, b.Remove(t.Context(), aStatus), fs.ErrPermission)
	rewrite(t, b, "readers/a", "a")
	require.NoError(t, b.Remove(t.Context(), "readers/a"))

	m.With(func(c *s3test.Contents) { c.IsVersioned = false })
	b = m.process()
	require.Equal(t, [3]int{0, 0, 1}, m.cost(func() { rewrite(t, b, aStatus, "b") }))
	require.NoError(t, b.Remove(t.Context(), aStatus))
}

func TestTheLocksAreProvenOnTheNewestGenerationOfTheProbe(t *testing.T) {
	m := startVersioned(t)
	require.NoError(t, m.process("lock=5d").ProveLock(t.Context()))
	m.almostFill(lockProbeName)
	for range 3 {
		require.NoError(t, m.process("lock=5d").ProveLock(t.Context()))
	}
	m.With(func(c *s3test.Contents) {
		require.Equal(t, 2, c.Versions["site/"+lockProbeName])
		require.Equal(t, 3, c.Versions["site/"+generation{number: 1}.of(lockProbeName)])
	})
}

func TestARealStoreKeepsTheCountsOfTheWrites(t *testing.T) {
	s := s3test.StartVersioned(t)
	require.NoError(t, writerOf(t, s).beginWrite(t.Context(), true))
	b := writerOf(t, s)
	for i := range writesPerKey + 1 {
		rewrite(t, b, aStatus, fmt.Sprint(i))
	}
	requireContent(t.Context(), t, writerOf(t, s), aStatus, fmt.Sprint(writesPerKey))
	require.Equal(t, fmt.Sprint(writesPerKey-1), string(s.Get("site/"+aStatus)))
	entries, err := b.List(t.Context(), "standby")
	require.NoError(t, err)
	require.Len(t, entries, 1)
}
