package s3

import (
	"fmt"
	"io/fs"
	"net/url"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/sys/timezone"
	"zodbrepl/internal/testing/s3test"
)

func TestLockAndAsOfAreResolvedOrRefused(t *testing.T) {
	synctest.Test(t, testLockAndAsOf)
}

func testLockAndAsOf(t *testing.T) {
	time.Sleep(time.Until(time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)))
	for _, c := range [][3]string{{"lock", "5w", "35d"}, {"lock", "2mo", "60d"}, {"lock", "1440m"}, {"lock", "35y"},
		{"lock", "35"}, {"lock", "0"}, {"lock", "-1d"}, {"lock", "36h"}, {"as-of", "latest"}, {"as-of", "03/04/2026"},
		{"as-of", "2026-03-01T10:30:00+01:00", "2026-03-01T09:30:00Z"},
		{"as-of", "2026-02-01", "2026-02-01T23:59:59Z"},
		{"as-of", "2 hours ago", "2026-03-01T10:00:00Z"}} {
		at, err := parse("s3://b/p?" + c[0] + "=" + url.QueryEscape(c[1]))
		if c[2] == "" {
			require.Error(t, err, c)
			continue
		}
		require.Equal(t, "s3://b/p?"+c[0]+"="+c[2], at.String())
		require.Equal(t, c[0] == "lock", at.Name() == "s3://b/p")
	}
}

func TestAsOfWithoutAZoneIsInThatOfTheSite(t *testing.T) {
	timezone.SetSite(func() (*time.Location, error) { return timezone.Load("Europe/Berlin") })
	defer timezone.SetSite(nil)
	at, err := parse("s3://b/p?as-of=2026-03-01T10:30:00")
	require.NoError(t, err)
	require.Equal(t, "s3://b/p?as-of=2026-03-01T09:30:00Z", at.String())
}

func viewOf(t *testing.T, s *s3test.Server, at time.Time) *Bucket {
	return writerOf(t, s, "as-of="+at.UTC().Format(time.RFC3339))
}

func TestAViewShowsTheVersionsOfItsTime(t *testing.T) {
	t.Parallel()
	s := s3test.StartVersioned(t)
	require.NoError(t, writerOf(t, s).beginWrite(t.Context(), true))
	want := map[string]string{}
	for i := range 12 {
		name := fmt.Sprintf("blobs/00/%d", i)
		s.Put("site/"+name, []byte("earlier"))
		s.Put("site/"+name, []byte(name))
		want[name] = name
	}
	s.Put("site/gone/file", []byte("pruned"))
	s.Delete("site/gone/file")
	then := time.Now()
	_, err := viewOf(t, s, then).List(t.Context(), "") // waits for the end of the second
	require.NoError(t, err)
	s.Delete("site/"+markerName, "site/blobs/00/2", "site/blobs/00/3")
	for range 7 {
		for _, name := range []string{"blobs/00/1", "blobs/00/3", "blobs/00/new", "later/dir/file"} {
			s.Put("site/"+name, []byte("later"))
		}
	}
	for _, c := range []struct{ page, indexed int }{{fullPage, 0}, {3, 0}, {4, maxIndexed - 3}} {
		s.Intercept(s3test.Pages(c.page))
		s.Reset()
		b := viewOf(t, s, then)
		b.past.indexed.Store(int64(c.indexed))
		for name, content := range want {
			got, err := readFile(t, b, name)
			require.NoError(t, err, c)
			require.Equal(t, content, string(got), c)
		}
		if c.page == fullPage {
			require.Equal(t, 1, count(s, (*s3test.Request).IsListing))
		}
		for _, name := range []string{"gone/file", "blobs/00/new", "later/dir/file"} {
			_, err := readFile(t, b, name)
			require.ErrorIs(t, err, fs.ErrNotExist)
		}
		for dir, n := range map[string]int{"": 1, "blobs": 1, "blobs/00": len(want)} {
			entries, err := b.List(t.Context(), dir)
			require.NoError(t, err)
			require.Len(t, entries, n, "%q %v", dir, c)
		}
		_, err = putFull(t, b, nil)
		for _, err := range []error{err, b.Create(t.Context(), anEntry, nil), b.Remove(t.Context(), "blobs/00/1")} {
			require.ErrorIs(t, err, fs.ErrPermission)
		}
	}
	for text, b := range map[string]*Bucket{"had no repository": viewOf(t, s, then.Add(-time.Hour)),
		"in the future": viewOf(t, s, then.Add(time.Hour)), "with versioning": viewOf(t, s3test.Start(t), then)} {
		_, err := readFile(t, b, anEntry)
		require.ErrorContains(t, err, text)
		require.NotErrorIs(t, err, fs.ErrNotExist)
	}
}
