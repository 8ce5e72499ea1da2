package browse_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/blob"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse"
	. "zodbrepl/restore/browse/browsetest"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/timeline"
	"zodbrepl/restore/restoretest"
)

// newPlone is newSite with the marks of Plone, and with two earlier chains.
func newPlone(t *testing.T) *Site {
	s := NewSite(t)
	for range 3 {
		s.Store("", Item(Plone, "_tree", PloneTree, "_components", Free), Item(Free),
			Item(News, "_tree", NewsTree, "portal_type", "Folder"))
		s.Pack()
	}
	return s
}

func TestWhatPeopleHaveAtHandIsAName(t *testing.T) {
	s := newPlone(t)
	file := fmt.Sprintf("0x%s.blob", s.PDF.TID)
	for want, names := range map[OID][]string{
		PDF: {"/Plone/news/a.pdf/view", "/Plone/news/a.pdf/@@download/file/a.pdf", "/Plone/news/a.pdf?x=/y#z",
			"/Plone/news/a.pdf/%40%40download", "/Plone/news/a.pdf/at_download/file", "/news/a.pdf/view",
			"/Plone/++api++/news/a.pdf", "https://example.com/news/a.pdf",
			"http://u:p@example.com:8080/Plone/news/a.pdf",
			"/Plone/news/a.pdf/PATCH_application_json_", "/Plone/news/a.pdf/object_delete/__call__",
			"oid 0x4/a.pdf", "/any/oid-4/a.pdf"},
		News: {"/Plone/news/folder_contents", "/Plone/news/edit", "/Plone/news/?b_start:int=20",
			"/Plone/news/++add++File"},
		PDFBlob: {s.PDFPath(), file, "0x0a/" + file, "10/0." + s.PDF.TID.String() + ".blob",
			"/backups/" + blob.Store.Path(s.PDF.OID, s.PDF.TID),
			"ZODB.POSException.POSKeyError: 'No blob file at " + s.PDFPath() + "'",
			"0x0a", "000000000000000a", "oid 0xa", "(oid 0xa)", "oid-a", "ZODB.POSException.POSKeyError: 0x0a",
			"Couldn't load state for ZODB.blob.Blob 0x0a", `POSKeyError(b'\x00\x00\x00\x00\x00\x00\x00\n')`},
	} {
		for _, name := range names {
			o, err := readHistory(t.Context(), s.Ask(name, Since(s.G.LastTID())))
			require.NoError(t, err, name)
			require.Equal(t, want, o.OID, name)
			require.Zero(t, s.Chains, name)
		}
	}
}

func TestAPathThatExistsOrExistedIsTakenAsItIs(t *testing.T) {
	s := newPlone(t)
	for _, name := range []string{"view", "a?b", "@@x", "50%/x", "0x0a", "oid-a"} {
		path := "/Plone/news/" + strings.ReplaceAll(name, "/", "%2F")
		s.Store("", SmallTree(NewsTree, name, Page))
		require.Equal(t, path, s.List("/Plone/news").Items[0].Path)
		require.Equal(t, Page, s.List(graph.Typable(path)).OID, name)
		s.Store("", SmallTree(NewsTree))
		require.Equal(t, Page, s.List(graph.Typable(path)).OID, name)
	}

	// Zope, unlike Plone, lets an item have the name of a view.
	s.Store("", Item(News, "_tree", NewsTree), SmallTree(NewsTree, "edit", Page))
	s.Store("", SmallTree(NewsTree))
	s.BackupAll()
	s.Pack()
	files, _, err := s.Dump("/Plone/news/edit", "")
	require.NoError(t, err)
	require.Equal(t, map[string]string{"out": "<p>one</p>"}, files)
}

func TestANameThatIsNotClearIsNotGuessed(t *testing.T) {
	s := newPlone(t)
	_, err := browse.Show(t.Context(), s.Ask("/news/a.pdf"))
	require.ErrorContains(t, err, "does not have /news/a.pdf, but it has /Plone/news/a.pdf")
	_, err = browse.Show(t.Context(), s.Ask("/Plone/nwes/view"))
	require.ErrorContains(t, err, `the nearest names in /Plone are "news"`)
	_, err = browse.Show(t.Context(), s.Ask("https://example.com/news/b.pdf"))
	require.ErrorContains(t, err, `the nearest names in /Plone/news are "a.pdf"`)
	_, err = browse.Show(t.Context(), s.Ask("https://bob:secret@example.com/nothing"))
	require.ErrorIs(t, err, timeline.ErrNotFound)
	require.NotContains(t, err.Error(), "secret")

	s.Store("", Item(Application, "_objects", Tuple{Dict{"id", "Plone"}, Dict{"id", "Twin"}}, "Plone", Plone,
		"Twin", Free+1), Item(Free+1, "_tree", PloneTree, "_components", Free))
	_, err = browse.Show(t.Context(), s.Ask("/news/view"))
	require.ErrorContains(t, err, "may be /Plone/news or /Twin/news")

	tid := restoretest.CommitBlobs(t, s.G, s.Blobs, Free+2, Free+3)
	_, err = browse.Show(t.Context(), s.Ask(fmt.Sprintf("0x%s.blob", tid)))
	require.ErrorIs(t, err, fault.Usage)
	require.ErrorContains(t, err, "has written 2 blobs")
}

func TestANameSelectsItsFile(t *testing.T) {
	s := newPlone(t)
	s.Store("", Item(Page, "portal_type", "News Item", "image", PDFFile, "text", Dict{"_raw_holder", PageText}))
	was := s.PDFText()
	for _, name := range []string{"/Plone/news/page/@@download/image", "/Plone/news/page/@@images/image-800-f3.png"} {
		files, _, err := s.Dump(name, "", OnlyFile)
		require.NoError(t, err)
		require.Equal(t, map[string]string{"out": was}, files)
	}

	restoretest.CommitBlobs(t, s.G, s.Blobs, PDFBlob)
	files, _, err := s.Dump(s.PDFPath(), "", OnlyFile)
	require.NoError(t, err)
	require.Equal(t, map[string]string{"out": was}, files, "the blob has had another file since")
}

func TestTheReferrersOfAMissingObjectAreFound(t *testing.T) {
	s := NewSite(t)
	s.Store("", Item(PageText, "value", OID(0x2a)))
	o, err := browse.Referrers(t.Context(), s.Ask("POSKeyError: 0x2a"))
	require.NoError(t, err)
	require.Equal(t, "missing from the database [a part of /Plone/news/page]", fmt.Sprint(o.Place, o.Referrers))
	require.ErrorIs(t, o.Err(), fault.Corrupt)
	_, err = browse.Show(t.Context(), s.Ask("", ByOID(0x2a)))
	require.Contains(t, fault.Next(err), "--referrers")

	_, err = browse.Show(t.Context(), s.Ask("/Plone/news/page/text/_raw_holder/value"))
	require.ErrorContains(t, err, "the path leads to oid 0x2a, which is missing")

	s.Store("", Item(PageText))
	_, err = browse.Referrers(t.Context(), s.Ask("", ByOID(0x2a)))
	require.ErrorIs(t, err, timeline.ErrNotFound)
}

func TestASearchSaysFirstHowMuchItWillRead(t *testing.T) {
	s := newPlone(t)
	var lines []string
	_, _, err := s.Dump("/Plone/nothing", "", func(r *browse.Request) {
		r.Tell = func(line string) { lines = append(lines, line) }
	})
	require.ErrorIs(t, err, timeline.ErrNotFound)
	require.Contains(t, lines[0], "does not have /Plone/nothing")
	require.Regexp(t, `^the search goes on in 2 earlier chains, and reads at most [0-9.]+ KiB`, lines[1])
	require.Contains(t, lines[2], "reading the chain")
	require.Equal(t, 2, strings.Count(fmt.Sprint(lines), "reading the chain"))
}
