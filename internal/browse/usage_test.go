package browse

import (
	"cmp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
)

func TestSpaceBelongsToItsPathClassAndUser(t *testing.T) {
	s := newSite(t)
	size := func(r fixtures.Record) int64 { return filestorage.DataHeaderSize + int64(len(r.Data)) }
	large := item(pageText, "value", strings.Repeat("x", 1<<20))
	before := s.commit("", item(plone, "_tree", ploneTree, "catalog", free), smallTree(free, 1, page, 2, pdf))
	s.commit("writer", large)
	s.commit("remover", smallTree(newsTree, "page", page), smallTree(free, 1, page))
	s.backup()
	measure := func(path, by string, change ...func(*Request)) Usage {
		u, err := Measure(t.Context(), s.ask(path, change...), by, 3)
		require.NoError(t, cmp.Or(err, u.Err()))
		return u
	}
	u, blobs := measure("/", ByPath), int64(len(s.pdfText()))
	require.Equal(t, s.G.Size()+blobs, u.Total.Size)
	require.Equal(t, []any{"/Plone/news/page", size(document("First")) + size(large),
		size(item(pageText, "value", "<p>one</p>"))}, []any{u.Groups[2].Name, u.Groups[2].Current, u.Groups[2].Old})
	require.Greater(t, u.Groups[1].Garbage, blobs, "the deleted file belongs to its folder, not to the catalog")
	for _, by := range []string{ByPath, ByClass, ByUser} {
		require.Equal(t, u.Total, measure("/", by, onlyRepository).Total, by)
		require.Equal(t, u.Groups[1], measure("", by, byOID(news)).Total, by)
	}
	require.Equal(t, "writer", measure("/", ByUser).Groups[0].Name)
	require.Equal(t, size(large), measure("/", ByPath, since(before)).Groups[2].Size)
	removed := measure("/Plone/news/a.pdf", ByPath)
	require.Equal(t, u.Total.Garbage, removed.Total.Current)
	u, err := Measure(t.Context(), s.ask("/", onlyFile, func(r *Request) { r.Blobs = "" }), ByPath, 3)
	require.NoError(t, err)
	require.True(t, u.Unsized == 1 && u.IsPartial)
	require.ErrorContains(t, u.Err(), "leave out 1 blob")
}
