package browse

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/blob"
	"zodbrepl/internal/browse/graph"
	"zodbrepl/internal/browse/timeline"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/restoretest"
)

// newPlone is newSite with the marks of Plone, and with two earlier chains.
func newPlone(t *testing.T) *site {
	s := newSite(t)
	for range 3 {
		s.commit("", item(plone, "_tree", ploneTree, "_components", free), item(free),
			item(news, "_tree", newsTree, "portal_type", "Folder"))
		s.pack()
	}
	return s
}

func TestWhatPeopleHaveAtHandIsAName(t *testing.T) {
	s := newPlone(t)
	file := fmt.Sprintf("0x%s.blob", s.pdf.TID)
	for want, names := range map[oid][]string{
		pdf: {"/Plone/news/a.pdf/view", "/Plone/news/a.pdf/@@download/file/a.pdf", "/Plone/news/a.pdf?x=/y#z",
			"/Plone/news/a.pdf/%40%40download", "/Plone/news/a.pdf/at_download/file", "/news/a.pdf/view",
			"/Plone/++api++/news/a.pdf", "https://example.com/news/a.pdf",
			"http://u:p@example.com:8080/Plone/news/a.pdf",
			"/Plone/news/a.pdf/PATCH_application_json_", "/Plone/news/a.pdf/object_delete/__call__",
			"oid 0x4/a.pdf", "/any/oid-4/a.pdf"},
		news: {"/Plone/news/folder_contents", "/Plone/news/edit", "/Plone/news/?b_start:int=20",
			"/Plone/news/++add++File"},
		pdfBlob: {s.pdfPath(), file, "0x0a/" + file, "10/0." + s.pdf.TID.String() + ".blob",
			"/backups/" + blob.Store.Path(s.pdf.OID, s.pdf.TID),
			"ZODB.POSException.POSKeyError: 'No blob file at " + s.pdfPath() + "'",
			"0x0a", "000000000000000a", "oid 0xa", "(oid 0xa)", "oid-a", "ZODB.POSException.POSKeyError: 0x0a",
			"Couldn't load state for ZODB.blob.Blob 0x0a", `POSKeyError(b'\x00\x00\x00\x00\x00\x00\x00\n')`},
	} {
		for _, name := range names {
			o, err := History(t.Context(), s.ask(name, since(s.G.LastTID())))
			require.NoError(t, err, name)
			require.Equal(t, want, o.OID, name)
			require.Zero(t, s.chains, name)
		}
	}
}

func TestAPathThatExistsOrExistedIsTakenAsItIs(t *testing.T) {
	s := newPlone(t)
	for _, name := range []string{"view", "a?b", "@@x", "50%/x", "0x0a", "oid-a"} {
		path := "/Plone/news/" + strings.ReplaceAll(name, "/", "%2F")
		s.commit("", smallTree(newsTree, name, page))
		require.Equal(t, path, s.list("/Plone/news").Items[0].Path)
		require.Equal(t, page, s.list(graph.Typable(path)).OID, name)
		s.commit("", smallTree(newsTree))
		require.Equal(t, page, s.list(graph.Typable(path)).OID, name)
	}

	// Zope, unlike Plone, lets an item have the name of a view.
	s.commit("", item(news, "_tree", newsTree), smallTree(newsTree, "edit", page))
	s.commit("", smallTree(newsTree))
	s.backup()
	s.pack()
	files, _, err := s.dump("/Plone/news/edit", "")
	require.NoError(t, err)
	require.Equal(t, map[string]string{"out": "<p>one</p>"}, files)
}

func TestANameThatIsNotClearIsNotGuessed(t *testing.T) {
	s := newPlone(t)
	_, err := Show(t.Context(), s.ask("/news/a.pdf"))
	require.ErrorContains(t, err, "does not have /news/a.pdf, but it has /Plone/news/a.pdf")
	_, err = Show(t.Context(), s.ask("/Plone/nwes/view"))
	require.ErrorContains(t, err, `the nearest names in /Plone are "news"`)
	_, err = Show(t.Context(), s.ask("https://example.com/news/b.pdf"))
	require.ErrorContains(t, err, `the nearest names in /Plone/news are "a.pdf"`)
	_, err = Show(t.Context(), s.ask("https://bob:secret@example.com/nothing"))
	require.ErrorIs(t, err, timeline.ErrNotFound)
	require.NotContains(t, err.Error(), "secret")

	s.commit("", item(application, "_objects", tuple{dict{"id", "Plone"}, dict{"id", "Twin"}}, "Plone", plone,
		"Twin", free+1), item(free+1, "_tree", ploneTree, "_components", free))
	_, err = Show(t.Context(), s.ask("/news/view"))
	require.ErrorContains(t, err, "may be /Plone/news or /Twin/news")

	tid := restoretest.CommitBlobs(t, s.G, s.blobs, free+2, free+3)
	_, err = Show(t.Context(), s.ask(fmt.Sprintf("0x%s.blob", tid)))
	require.ErrorIs(t, err, fault.Usage)
	require.ErrorContains(t, err, "has written 2 blobs")
}

func TestANameSelectsItsFile(t *testing.T) {
	s := newPlone(t)
	s.commit("", item(page, "portal_type", "News Item", "image", pdfFile, "text", dict{"_raw_holder", pageText}))
	was := s.pdfText()
	for _, name := range []string{"/Plone/news/page/@@download/image", "/Plone/news/page/@@images/image-800-f3.png"} {
		files, _, err := s.dump(name, "", onlyFile)
		require.NoError(t, err)
		require.Equal(t, map[string]string{"out": was}, files)
	}

	restoretest.CommitBlobs(t, s.G, s.blobs, pdfBlob)
	files, _, err := s.dump(s.pdfPath(), "", onlyFile)
	require.NoError(t, err)
	require.Equal(t, map[string]string{"out": was}, files, "the blob has had another file since")
}

func TestTheReferrersOfAMissingObjectAreFound(t *testing.T) {
	s := newSite(t)
	s.commit("", item(pageText, "value", oid(0x2a)))
	o, err := Referrers(t.Context(), s.ask("POSKeyError: 0x2a"))
	require.NoError(t, err)
	require.Equal(t, "missing from the database [a part of /Plone/news/page]", fmt.Sprint(o.Place, o.Referrers))
	require.ErrorIs(t, o.Err(), fault.Corrupt)
	_, err = Show(t.Context(), s.ask("", byOID(0x2a)))
	require.Contains(t, fault.Next(err), "--referrers")

	_, err = Show(t.Context(), s.ask("/Plone/news/page/text/_raw_holder/value"))
	require.ErrorContains(t, err, "the path leads to oid 0x2a, which is missing")

	s.commit("", item(pageText))
	_, err = Referrers(t.Context(), s.ask("", byOID(0x2a)))
	require.ErrorIs(t, err, timeline.ErrNotFound)
}

func TestASearchSaysFirstHowMuchItWillRead(t *testing.T) {
	s := newPlone(t)
	var lines []string
	_, _, err := s.dump("/Plone/nothing", "", func(r *Request) {
		r.Tell = func(line string) { lines = append(lines, line) }
	})
	require.ErrorIs(t, err, timeline.ErrNotFound)
	require.Contains(t, lines[0], "does not have /Plone/nothing")
	require.Regexp(t, `^the search goes on in 2 earlier chains, and reads at most [0-9.]+ KiB`, lines[1])
	require.Contains(t, lines[2], "reading the chain")
	require.Equal(t, 2, strings.Count(fmt.Sprint(lines), "reading the chain"))
}
