package browse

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
	"zodbrepl/restore/restoretest"
)

func TestEachKindOfFileComesBackAsItself(t *testing.T) {
	huge := strings.Repeat("0123456789abcdef", 1<<20+1)
	for want, records := range map[string][]fixtures.Record{
		"":       {zopeFile(page, 0, "")},
		"chunks": {zopeFile(page, 6, free), item(free, "data", "chu", "next", free+1), item(free+1, "data", "nks")},
		huge:     {zopeFile(page, len(huge), free), compressed(item(free, "data", huge))},
		"Archetypes": {item(page, "_at_uid", "u", "portal_type", "Document", "__annotations__", free),
			smallTree(free, "Archetypes.storage.AnnotationStorage-text", free+1),
			item(free+1, "raw", "Archetypes", "mimetype", "text/html", "size", 9)},
	} {
		s := newSite(t)
		s.commit("", records...)
		files, _, err := s.dump("/Plone/news/page", "", onlyFile)
		require.NoError(t, err)
		require.True(t, len(files) == 1 && files["out"] == want, "%.20s", want)
	}
}

func TestADoubtfulFileIsNotWritten(t *testing.T) {
	for reason, records := range map[string][]fixtures.Record{
		"no new part":         {zopeFile(page, 6, free), item(free, "data", "abc", "next", free)},
		"has 3 bytes, but":    {zopeFile(page, 6, free), item(free, "data", "abc")},
		"--field body  (4 B)": {item(page, "body", "text")},
		"it has several":      {item(page, "left", pdfFile, "right", pdfFile)},
		"is missing":          {item(page, "file", free, "image", pdfFile)},
	} {
		s := newSite(t)
		s.commit("", records...)
		files, _, err := s.dump("/Plone/news/page", "")
		require.Error(t, err, reason)
		require.Contains(t, fault.Explain(err), reason)
		require.Empty(t, files)
	}
}

func TestABlobIsVerifiedWhereverItIsFrom(t *testing.T) {
	s := newSite(t)
	verified := func(change ...func(*Request)) int64 {
		files, d, err := s.dump("/Plone/news/a.pdf", "", change...)
		require.NoError(t, err)
		require.Equal(t, map[string]string{"out": s.pdfText()}, files)
		return d.Verified
	}
	spoil := func(path string) {
		require.NoError(t, os.Remove(path))
		require.NoError(t, os.WriteFile(path, make([]byte, len(s.pdfText())), 0o600))
	}
	require.Zero(t, verified())
	s.backup()
	require.Equal(t, []int64{1, 1, 0}, []int64{verified(), verified(onlyRepository), verified(onlyFile)})
	spoil(s.pdfPath())
	require.EqualValues(t, 1, verified())
	require.Zero(t, s.chains)
	spoil(filepath.Join(s.Repo.String(), blob.Store.Path(s.pdf.OID, s.pdf.TID)))
	var stdout bytes.Buffer
	_, err := Dump(t.Context(), s.ask("/Plone/news/a.pdf"), DumpOptions{Stdout: &stdout})
	require.ErrorIs(t, err, fault.Corrupt)
	require.Zero(t, stdout.Len())
	files, _, err := s.dump("/Plone", "")
	require.ErrorIs(t, err, fault.Corrupt)
	require.Equal(t, map[string]string{"out/news/page.html": "<p>one</p>"}, files)
}

func TestADeletedFileIsFoundBeforeThePack(t *testing.T) {
	s := newSite(t)
	s.commit("remover", smallTree(newsTree))
	s.backup()
	s.pack()
	files, d, err := s.dump("/Plone/news/page", "title")
	require.NoError(t, err)
	require.Equal(t, []any{"First", "remover", 1}, []any{files["out"], d.Removal.User, s.chains})
}

func TestNoNameLeadsOutsideOrReplacesAFile(t *testing.T) {
	s, long := newSite(t), strings.Repeat("ä", 300)
	entries, records := []any{"cycle", news}, []fixtures.Record(nil)
	names := []string{"..", ".", "../../x", "/etc/x", "-rf", "a\x00b", "a\nb", "a%0Ab", long + "1", long + "2", "",
		`a\b`}
	for i, name := range names {
		entries, records = append(entries, name, free+oid(i)), append(records, zopeFile(free+oid(i), len(name), name))
	}
	s.commit("", append(records, smallTree(newsTree, entries...))...)
	files, d, err := s.dump("/Plone/news", "")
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
			_, err = Dump(ctx, s.ask(path), DumpOptions{Output: output})
			require.ErrorContains(t, err, "exists already")
			require.Equal(t, "mine", string(restoretest.Read(t, output)))
		}
	}
}
