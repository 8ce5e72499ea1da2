package dump_test

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore/browse"
	. "zodbrepl/restore/browse/browsetest"
	"zodbrepl/restore/browse/dump"
	"zodbrepl/restore/restoretest"
)

func TestEachKindOfFileComesBackAsItself(t *testing.T) {
	huge := strings.Repeat("0123456789abcdef", 1<<20+1)
	for want, records := range map[string][]fixtures.Record{
		"":       {ZopeFile(Page, 0, "")},
		"chunks": {ZopeFile(Page, 6, Free), Item(Free, "data", "chu", "next", Free+1), Item(Free+1, "data", "nks")},
		huge:     {ZopeFile(Page, len(huge), Free), Compressed(Item(Free, "data", huge))},
		"Archetypes": {Item(Page, "_at_uid", "u", "portal_type", "Document", "__annotations__", Free),
			SmallTree(Free, "Archetypes.storage.AnnotationStorage-text", Free+1),
			Item(Free+1, "raw", "Archetypes", "mimetype", "text/html", "size", 9)},
	} {
		s := NewSite(t)
		s.Store("", records...)
		files, _, err := s.Dump("/Plone/news/page", "", OnlyFile)
		require.NoError(t, err)
		require.True(t, len(files) == 1 && files["out"] == want, "%.20s", want)
	}
}

func TestADoubtfulFileIsNotWritten(t *testing.T) {
	for reason, records := range map[string][]fixtures.Record{
		"no new part":         {ZopeFile(Page, 6, Free), Item(Free, "data", "abc", "next", Free)},
		"has 3 bytes, but":    {ZopeFile(Page, 6, Free), Item(Free, "data", "abc")},
		"--field body  (4 B)": {Item(Page, "body", "text")},
		"it has several":      {Item(Page, "left", PDFFile, "right", PDFFile)},
		"is missing":          {Item(Page, "file", Free, "image", PDFFile)},
	} {
		s := NewSite(t)
		s.Store("", records...)
		files, _, err := s.Dump("/Plone/news/page", "")
		require.Error(t, err, reason)
		require.Contains(t, fault.Explain(err), reason)
		require.Empty(t, files)
	}
}

func TestABlobIsVerifiedWhereverItIsFrom(t *testing.T) {
	s := NewSite(t)
	verified := func(change ...func(*browse.Request)) int64 {
		files, d, err := s.Dump("/Plone/news/a.pdf", "", change...)
		require.NoError(t, err)
		require.Equal(t, map[string]string{"out": s.PDFText()}, files)
		return d.Verified
	}
	spoil := func(path string) {
		require.NoError(t, os.Remove(path))
		require.NoError(t, os.WriteFile(path, make([]byte, len(s.PDFText())), 0o600))
	}
	require.Zero(t, verified())
	s.BackupAll()
	require.Equal(t, []int64{1, 1, 0}, []int64{verified(), verified(OnlyRepository), verified(OnlyFile)})
	spoil(s.PDFPath())
	require.EqualValues(t, 1, verified())
	require.Zero(t, s.Chains)
	spoil(filepath.Join(s.Repo.String(), blob.Store.Path(s.PDF.OID, s.PDF.TID)))
	var stdout bytes.Buffer
	_, err := dump.Write(t.Context(), s.Ask("/Plone/news/a.pdf"), dump.Options{Stdout: &stdout})
	require.ErrorIs(t, err, fault.Corrupt)
	require.Zero(t, stdout.Len())
	files, _, err := s.Dump("/Plone", "")
	require.ErrorIs(t, err, fault.Corrupt)
	require.Equal(t, map[string]string{"out/news/page.html": "<p>one</p>"}, files)
}

func TestADeletedFileIsFoundBeforeThePack(t *testing.T) {
	s := NewSite(t)
	s.Store("remover", SmallTree(NewsTree))
	s.BackupAll()
	s.Pack()
	files, d, err := s.Dump("/Plone/news/page", "title")
	require.NoError(t, err)
	require.Equal(t, []any{"First", "remover", 1}, []any{files["out"], d.Removal.User, s.Chains})
}

func TestNoNameLeadsOutsideOrReplacesAFile(t *testing.T) {
	s, long := NewSite(t), strings.Repeat("ä", 300)
	entries, records := []any{"cycle", News}, []fixtures.Record(nil)
	names := []string{"..", ".", "../../x", "/etc/x", "-rf", "a\x00b", "a\nb", "a%0Ab", long + "1", long + "2", "",
		`a\b`}
	for i, name := range names {
		entries, records = append(entries, name, Free+OID(i)), append(records, ZopeFile(Free+OID(i), len(name), name))
	}
	s.Store("", append(records, SmallTree(NewsTree, entries...))...)
	files, d, err := s.Dump("/Plone/news", "")
	require.NoError(t, err)
	require.ElementsMatch(t, names, slices.Collect(maps.Values(files)))
	for name := range files {
		require.Regexp(t, `^out/[^-./][^/\\\x00-\x1f]*$`, name)
	}
	require.Contains(t, fmt.Sprint(d.Warnings), "/Plone/news/cycle is left out")

	for _, path := range []string{"/Plone/news/-rf", "/Plone/news"} {
		output := filepath.Join(t.TempDir(), "out")
		ctx := crashpoint.With(t.Context(),
			func(string) { require.NoError(t, os.WriteFile(output, []byte("mine"), 0o600)) })
		for range 2 { // it is taken meanwhile, and then from the start
			_, err = dump.Write(ctx, s.Ask(path), dump.Options{Output: output})
			require.ErrorContains(t, err, "exists already")
			require.Equal(t, "mine", string(restoretest.Read(t, output)))
		}
	}
}
