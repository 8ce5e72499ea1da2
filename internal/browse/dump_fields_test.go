package browse

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/restore/restoretest"
)

const ofArchetypes = "Archetypes.storage.AnnotationStorage-"

// baseUnit returns a text of Archetypes.
func baseUnit(id oid, mediaType, text string) fixtures.Record {
	return item(id, "raw", text, "mimetype", mediaType, "size", len(text), "filename", "")
}

func upload(id oid, name, mediaType, data string) fixtures.Record {
	return item(id, "filename", name, "content_type", mediaType, "size", len(data), "data", data)
}

func png(id oid, data string) fixtures.Record { return upload(id, "photo.png", "image/png", data) }

func TestADumpHasNoUnsetFieldsAndNoScales(t *testing.T) {
	const a, b, c, d, e = free, free + 1, free + 2, free + 3, free + 4
	described := dict{"uid", "u", "key", "k", "width", 1, "height", 1, "data", c}
	for name, test := range map[string]struct {
		attributes dict
		records    []fixtures.Record
		want       map[string]string
		spare      string // --field still writes it
	}{
		"metadata": {dict{"file", a, "_md", b}, []fixtures.Record{png(a, "upload"),
			mapping(b, "rights", c, "about", d), baseUnit(c, "text/html", ""), baseUnit(d, "text/plain", "written")},
			map[string]string{"out/page.png": "upload", "out/page._md.2.txt": "written"}, "_md.1"},
		"an empty text and an empty upload": {dict{"text", a, "image", b, "other", c, "more", tuple{d}},
			[]fixtures.Record{baseUnit(a, "text/html", ""), png(b, ""), upload(c, "", "text/plain", ""), png(d, "")},
			map[string]string{"out/page.image.png": "", "out/page.more.1.png": ""}, "other"},
		"scales of Archetypes": {dict{"__annotations__", a, "image_icon", e}, []fixtures.Record{
			smallTree(a, ofArchetypes+"image", b, ofArchetypes+"image_back", c, ofArchetypes+"image_thumb", d),
			png(b, "front"), png(c, "back"), png(d, "scale"), png(e, "scale")},
			map[string]string{"out/page.png": "front", "out/page.image_back.png": "back"}, "image_thumb"},
		"scales in blobs": {dict{"image", a, "__blob_scales", dict{"thumb", dict{"blob", pdfBlob}}},
			[]fixtures.Record{png(a, "upload")}, map[string]string{"out/page.png": "upload"}, "__blob_scales.1"},
		"scales of a tile": {dict{"__annotations__", a}, []fixtures.Record{
			smallTree(a, "plone.tiles.data.1", b, "plone.tiles.scale.1", c), png(b, "upload"), png(c, "scale")},
			map[string]string{"out/page.__annotations__[plone.tiles.data.1].1.png": "upload"},
			"__annotations__[plone.tiles.scale.1].1"},
		"scales in an unknown place": {dict{"gallery", a},
			[]fixtures.Record{mapping(a, "photo", b, "small", described), png(b, "upload"), png(c, "scale")},
			map[string]string{"out/page.gallery.1.png": "upload"}, "gallery.2"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			state := append(test.attributes, "portal_type", "Any", "_at_uid", "u")
			s.commit("", append(test.records, item(page, state...), smallTree(newsTree, "page", page))...)

			files, dumped, err := s.dump("/Plone/news", "", onlyFile)
			require.NoError(t, err)
			require.Equal(t, test.want, files)
			require.EqualValues(t, len(files), dumped.Files)
			files, _, err = s.dump("/Plone/news/page", test.spare, onlyFile)
			require.NoError(t, err)
			require.Contains(t, files, "out")
		})
	}
}

func TestAnEmptyBlobIsDumpedOnlyIfItWasUploaded(t *testing.T) {
	s := newSite(t)
	require.NoError(t, os.Remove(s.pdfPath()))
	require.NoError(t, os.WriteFile(s.pdfPath(), nil, 0o600))
	for name, count := range map[any]int{nil: 1, "a.pdf": 2} {
		s.commit("", item(pdfFile, "filename", name, "content_type", "application/pdf", "blob", pdfBlob))
		files, dumped, err := s.dump("/Plone/news", "", onlyFile)
		require.NoError(t, err)
		require.Len(t, files, count)
		require.EqualValues(t, count, dumped.Files)
	}
}

func TestAnUploadInTheLastOfManyAnnotationsIsDumped(t *testing.T) {
	s := newSite(t)
	var entries []any
	for i := range 150 {
		entries = append(entries, fmt.Sprint("setting-", i), i)
	}
	s.commit("", item(page, "portal_type", "Cover", "_at_uid", "u", "__annotations__", free), png(free+1, "upload"),
		png(free+2, "field"), smallTree(free, append(entries, "tile", free+1, ofArchetypes+"image", free+2)...))
	files, _, err := s.dump("/Plone/news", "", onlyFile)
	require.NoError(t, err)
	require.Equal(t, map[string]string{"out/a.pdf": s.pdfText(), "out/page.png": "field",
		"out/page.__annotations__.1.png": "upload"}, files)
}

func TestTheTextOfAFolderIsWrittenOrNamed(t *testing.T) {
	const sentence = "Open at nine"
	for field, value := range map[string]any{"body": sentence, "editor": dict{"nodes", tuple{dict{"t", sentence}}}} {
		s := newSite(t)
		s.commit("", item(page, "portal_type", "Story", "title", "A long title", "description", "What it is about",
			"_tree", free, field, value), smallTree(free))
		note := fmt.Sprintf("/Plone/news/page: its text in the field %s is left out; dump it with --field", field)

		_, dumped, err := s.dump("/Plone/news", "", onlyFile)
		require.NoError(t, err)
		require.Equal(t, []string{note}, dumped.Warnings)
		_, dumped, err = s.dump("/Plone/news/page", "", onlyFile)
		require.NoError(t, err)
		require.Contains(t, dumped.Warnings, note)
		require.Len(t, dumped.Warnings, 2, "an empty result names the description too")
		files, _, err := s.dump("/Plone/news/page", field, onlyFile)
		require.NoError(t, err)
		require.Contains(t, files["out"], sentence)
	}
}

func TestTheExtensionOfTheOutputSelectsAFile(t *testing.T) {
	const members, photo, plain, attached, empty = free, free + 1, free + 2, free + 3, free + 4
	const directory, asHTML = "a directory", "<p>&lt;b&gt; &amp; c</p>"
	blocks := dict{"blocks", dict{"a", plainBlock("<b> & c")}, "image", photo}
	story := dict{"text", dict{"_raw_holder", pageText, "_mimeType", "text/html"}, "image", photo}
	folderish := func(state dict) dict { return append(dict{"_tree", members}, state...) }
	for _, test := range []struct {
		state              dict
		output, want, note string
	}{
		{blocks, "page.html", asHTML, "-o NAME.json writes the blocks"},
		{folderish(blocks), "page.HTM", asHTML, "it also has items in it"},
		{append(dict{"text", empty}, blocks...), "page.html", asHTML, "it also has --field image"},
		{folderish(blocks), "page.json", `{"blocks":`, "it also has items in it"},
		{folderish(blocks), "page.txt", `{"blocks":`, "despite its name, page.txt is of the type .json"},
		{folderish(blocks), "backup.2026", directory, ""},
		{folderish(blocks), "www.example.org", directory, ""},
		{folderish(story), "page.html", "<p>one</p>", "it also has --field image"},
		{story, "lead.jpg", "photo", "despite its name, lead.jpg is of the type .png"},
		{append(dict{"files", tuple{attached}}, story...), "table.csv", "1,2", "it also has --field text"},
		{folderish(dict{"text", plain}), "page.html", "plain", "is of the type .txt"},
		{dict{"body", plain, "photo", photo}, "a.png", "photo", "it also has --field body"},
		{dict{"file", attached, "text", plain}, "a.html", "1,2", "is of the type .csv"},
		{folderish(dict{"_md", tuple{plain}}), "a.txt", directory, "a.txt is a directory"},
	} {
		s := newSite(t)
		s.commit("", item(page, append(dict{"portal_type", "Any"}, test.state...)...),
			smallTree(members, "b.pdf", pdf), png(photo, "photo"), baseUnit(plain, "text/plain", "plain"),
			upload(attached, "t.csv", "text/csv", "1,2"), baseUnit(empty, "text/html", ""))
		output := filepath.Join(s.out, test.output)
		d, err := Dump(t.Context(), s.ask("/Plone/news/page", onlyFile), DumpOptions{Output: output})
		require.NoError(t, cmp.Or(err, d.Err()), test.output)

		if test.want == directory {
			require.FileExists(t, output+"/b.pdf")
		} else {
			require.Contains(t, string(restoretest.Read(t, output)), test.want, test.output)
		}
		require.Equal(t, test.note == "", d.Warnings == nil, d.Warnings)
		require.Contains(t, fmt.Sprint(d.Warnings), test.note)
	}
}

func TestTheNameOfAnExistingDirectorySelectsNoFile(t *testing.T) {
	s := newSite(t)
	s.commit("", item(page, "text", dict{"_raw_holder", pageText, "_mimeType", "text/html"}, "image", free),
		png(free, "photo"))
	dir := filepath.Join(s.out, "all.png")
	require.NoError(t, os.Mkdir(dir, 0o700))
	_, err := Dump(t.Context(), s.ask("/Plone/news/page", onlyFile), DumpOptions{Output: dir})
	require.NoError(t, err)
	require.Equal(t, []string{"page.html"}, restoretest.FileNames(t, dir))
}
