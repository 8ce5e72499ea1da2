package diskusage

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/blob"
	"zodbrepl/restore/browse"
	. "zodbrepl/restore/browse/browsetest"
	"zodbrepl/restore/restoretest"
)

func TestSpaceBelongsToItsPathClassAndUser(t *testing.T) {
	s := NewSite(t)
	size := func(r fixtures.Record) int64 { return filestorage.DataHeaderSize + int64(len(r.Data)) }
	large := Item(PageText, "value", strings.Repeat("x", 1<<20))
	before := s.Store("", Item(Plone, "_tree", PloneTree, "catalog", Free), SmallTree(Free, 1, Page, 2, PDF))
	s.Store("writer", large)
	s.Store("remover", SmallTree(NewsTree, "page", Page), SmallTree(Free, 1, Page))
	s.BackupAll()
	measure := func(path, by string, change ...func(*browse.Request)) Result {
		u, err := Measure(t.Context(), s.Ask(path, change...), by, 3)
		require.NoError(t, cmp.Or(err, u.Err()))
		return u
	}
	u, blobs := measure("/", ByPath), int64(len(s.PDFText()))
	require.Equal(t, s.G.Size()+blobs, u.Total.Size)
	require.Equal(t, []any{"/Plone/news/page", size(Document("First")) + size(large),
		size(Item(PageText, "value", "<p>one</p>"))}, []any{u.Groups[2].Name, u.Groups[2].Current, u.Groups[2].Old})
	require.Greater(t, u.Groups[1].Garbage, blobs, "the deleted file belongs to its folder, not to the catalog")
	for _, by := range []string{ByPath, ByClass, ByUser} {
		require.Equal(t, u.Total, measure("/", by, OnlyRepository).Total, by)
		require.Equal(t, u.Groups[1], measure("", by, ByOID(News)).Total, by)
	}
	require.Equal(t, "writer", measure("/", ByUser).Groups[0].Name)
	require.Equal(t, size(large), measure("/", ByPath, Since(before)).Groups[2].Size)
	removed := measure("/Plone/news/a.pdf", ByPath)
	require.Equal(t, u.Total.Garbage, removed.Total.Current)
	u, err := Measure(t.Context(), s.Ask("/", OnlyFile, func(r *browse.Request) { r.Blobs = "" }), ByPath, 3)
	require.NoError(t, err)
	require.True(t, u.Unsized == 1 && u.IsPartial)
	require.ErrorContains(t, u.Err(), "leave out 1 blob")
}

func TestTheLargestItemsAreTheSameWhenTheyAreSelectedFirst(t *testing.T) {
	s := NewSite(t)
	s.Store("writer", Item(PageText, "value", strings.Repeat("x", 1000)))
	defer func(was int) { measuredReserve = was }(measuredReserve)
	measure := func(reserve, top int) Result {
		measuredReserve = reserve
		u, err := Measure(t.Context(), s.Ask("/"), ByPath, top)
		require.NoError(t, cmp.Or(err, u.Err()))
		return u
	}

	for top := 1; top <= 5; top++ {
		all := measure(100, top)
		require.Equal(t, 4, all.GroupCount)
		require.Len(t, all.Groups, min(top, 4))
		require.Equal(t, all, measure(0, top))
	}
}

func TestTheTwoRecordsThatZEOWritesForABlobHaveOneFile(t *testing.T) {
	s := NewSite(t)
	second := blob.ID{OID: PDFBlob, TID: restoretest.CommitBlobs(t, s.G, s.Blobs, PDFBlob, PDFBlob)}
	before, now := int64(len(s.PDFText())), int64(len(restoretest.BlobContent(second)))
	for _, by := range []string{ByPath, ByClass, ByUser} {
		u, err := Measure(t.Context(), s.Ask("/Plone/news/a.pdf"), by, 3)
		require.NoError(t, err)
		require.Equal(t, before+now, u.Total.Blobs)
		require.InDelta(t, before, u.Total.Old, 200)
	}
}

func TestWhatElseFillsTheDiskIsShown(t *testing.T) {
	s := NewSite(t)
	write := func(path string, size int) {
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, make([]byte, size), 0o600))
	}
	name := filestorage.Bushy.Path
	write(filepath.Join(s.Blobs, name(PDFBlob, s.PDF.TID-1)), 10)
	write(filepath.Join(s.Blobs, name(0x1234, s.PDF.TID)), 20)
	write(filepath.Join(s.Blobs, name(0x1234, s.G.LastTID()+1)), 40) // its commit is under way
	write(filepath.Join(s.Blobs+".old", name(PDFBlob, s.PDF.TID-2)), 100)
	require.NoError(t, os.Link(s.PDFPath(), filepath.Join(s.Blobs+".old", name(PDFBlob, s.PDF.TID))))
	write(s.G.Path()+".old", 1000)
	leftovers := func(path string, change ...func(*browse.Request)) []Leftover {
		u, err := Measure(t.Context(), s.Ask(path, change...), ByPath, 3)
		require.NoError(t, err)
		return u.Leftovers
	}

	all := []Leftover{{UnnamedBlobs, s.Blobs, 2, 30}, {OldBlobs, s.Blobs + ".old", 1, 100},
		{OldData, s.G.Path() + ".old", 1, 1000}}
	require.Equal(t, all, leftovers("/"))
	require.Empty(t, leftovers("/Plone"))
	require.Empty(t, leftovers("/", Since(s.PDF.TID)))

	ofAnother := t.TempDir()
	require.NoError(t, filestorage.MakeBlobDir(ofAnother, filestorage.Bushy))
	write(filepath.Join(ofAnother, name(1, s.PDF.TID)), 10)
	require.Equal(t, all[2:], leftovers("/", func(r *browse.Request) { r.Blobs, r.IsBlobsGuessed = ofAnother, true }))

	s.Store("", fixtures.Record{OID: PDFBlob, Data: []byte(".e secret")})
	require.Equal(t, all[1:], leftovers("/"), "an encrypted record may name any file")
}
