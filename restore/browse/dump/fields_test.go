package dump_test

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	. "zodbrepl/restore/browse/browsetest"
	"zodbrepl/restore/browse/dump"
	"zodbrepl/restore/restoretest"
)

const ofArchetypes = "Archetypes.storage.AnnotationStorage-"

// baseUnit returns a text of Archetypes.
func baseUnit(id OID, mediaType, text string) fixtures.Record {
	return Item(id, "raw", text, "mimetype", mediaType, "size", len(text), "filename", "")
}

func upload(id OID, name, mediaType, data string) fixtures.Record {
	return Item(id, "filename", name, "content_type", mediaType, "size", len(data), "data", data)
}

func png(id OID, data string) fixtures.Record { return upload(id, "photo.png", "image/png", data) }

func TestADumpHasNoUnsetFieldsAndNoScales(t *testing.T) {
	const a, b, c, d, e = Free, Free + 1, Free + 2, Free + 3, Free + 4
	described := Dict{"uid", "u", "key", "k", "width", 1, "height", 1, "data", c}
	for name, test := range map[string]struct {
		attributes Dict
		records    []fixtures.Record
		want       map[string]string
		spare      string // --field still writes it
	}{
		"metadata": {Dict{"file", a, "_md", b}, []fixtures.Record{png(a, "upload"),
			Mapping(b, "rights", c, "about", d), baseUnit(c, "text/html", ""), baseUnit(d, "text/plain", "written")},
			map[string]string{"out/page.png": "upload", "out/page._md.2.txt": "written"}, "_md.1"},
		"an empty text and an empty upload": {Dict{"text", a, "image", b, "other", c, "more", Tuple{d}},
			[]fixtures.Record{baseUnit(a, "text/html", ""), png(b, ""), upload(c, "", "text/plain", ""), png(d, "")},
			map[string]string{"out/page.image.png": "", "out/page.more.1.png": ""}, "other"},
		"scales of Archetypes": {Dict{"__annotations__", a, "image_icon", e}, []fixtures.Record{
			SmallTree(a, ofArchetypes+"image", b, ofArchetypes+"image_back", c, ofArchetypes+"image_thumb", d),
			png(b, "front"), png(c, "back"), png(d, "scale"), png(e, "scale")},
			map[string]string{"out/page.png": "front", "out/page.image_back.png": "back"}, "image_thumb"},
		"scales in blobs": {Dict{"image", a, "__blob_scales", Dict{"thumb", Dict{"blob", PDFBlob}}},
			[]fixtures.Record{png(a, "upload")}, map[string]string{"out/page.png": "upload"}, "__blob_scales.1"},
		"scales of a tile": {Dict{"__annotations__", a}, []fixtures.Record{
			SmallTree(a, "plone.tiles.data.1", b, "plone.tiles.scale.1", c), png(b, "upload"), png(c, "scale")},
			map[string]string{"out/page.__annotations__[plone.tiles.data.1].1.png": "upload"},
			"__annotations__[plone.tiles.scale.1].1"},
		"scales in an unknown place": {Dict{"gallery", a},
			[]fixtures.Record{Mapping(a, "photo", b, "small", described), png(b, "upload"), png(c, "scale")},
			map[string]string{"out/page.gallery.1.png": "upload"}, "gallery.2"},
	} {
		t.Run(name, func(t *testing.T) {
			s := NewSite(t)
			state := append(test.attributes, "portal_type", "Any", "_at_uid", "u")
			s.Store("", append(test.records, Item(Page, state...), SmallTree(NewsTree, "page", Page))...)

			files, dumped, err := s.Dump("/Plone/news", "", OnlyFile)
			require.NoError(t, err)
			require.Equal(t, test.want, files)
			require.EqualValues(t, len(files), dumped.Files)
			files, _, err = s.Dump("/Plone/news/page", test.spare, OnlyFile)
			require.NoError(t, err)
			require.Contains(t, files, "out")
		})
	}
}

func TestAnEmptyBlobIsDumpedOnlyIfItWasUploaded(t *testing.T) {
	s := NewSite(t)
	require.NoError(t, os.Remove(s.PDFPath()))
	require.NoError(t, os.WriteFile(s.PDFPath(), nil, 0o600))
	for name, count := range map[any]int{nil: 1, "a.pdf": 2} {
		s.Store("", Item(PDFFile, "filename", name, "content_type", "application/pdf", "blob", PDFBlob))
		files, dumped, err := s.Dump("/Plone/news", "", OnlyFile)
		require.NoError(t, err)
		require.Len(t, files, count)
		require.EqualValues(t, count, dumped.Files)
	}
}

func TestAnUploadInTheLastOfManyAnnotationsIsDumped(t *testing.T) {
	s := NewSite(t)
	var entries []any
	for i := range 150 {
		entries = append(entries, fmt.Sprint("setting-", i), i)
	}
	s.Store("", Item(Page, "portal_type", "Cover", "_at_uid", "u", "__annotations__", Free), png(Free+1, "upload"),
		png(Free+2, "field"), SmallTree(Free, append(entries, "tile", Free+1, ofArchetypes+"image", Free+2)...))
	files, _, err := s.Dump("/Plone/news", "", OnlyFile)
	require.NoError(t, err)
	require.Equal(t, map[string]string{"out/a.pdf": s.PDFText(), "out/page.png": "field",
		"out/page.__annotations__.1.png": "upload"}, files)
}

func TestTheTextOfAFolderIsWrittenOrNamed(t *testing.T) {
	const sentence = "Open at nine"
	for field, value := range map[string]any{"body": sentence, "editor": Dict{"nodes", Tuple{Dict{"t", sentence}}}} {
		s := NewSite(t)
		s.Store("", Item(Page, "portal_type", "Story", "title", "A long title", "description", "What it is about",
			"_tree", Free, field, value), SmallTree(Free))
		note := fmt.Sprintf("/Plone/news/page: its text in the field %s is left out; dump it with --field", field)

		_, dumped, err := s.Dump("/Plone/news", "", OnlyFile)
		require.NoError(t, err)
		require.Equal(t, []string{note}, dumped.Warnings)
		_, dumped, err = s.Dump("/Plone/news/page", "", OnlyFile)
		require.NoError(t, err)
		require.Contains(t, dumped.Warnings, note)
		require.Len(t, dumped.Warnings, 2, "an empty result names the description too")
		files, _, err := s.Dump("/Plone/news/page", field, OnlyFile)
		require.NoError(t, err)
		require.Contains(t, files["out"], sentence)
	}
}

func TestTheExtensionOfTheOutputSelectsAFile(t *testing.T) {
	const members, photo, plain, attached, empty = Free, Free + 1, Free + 2, Free + 3, Free + 4
	const directory, asHTML = "a directory", "<p>&lt;b&gt; &amp; c</p>"
	blocks := Dict{"blocks", Dict{"a", PlainBlock("<b> & c")}, "image", photo}
	story := Dict{"text", Dict{"_raw_holder", PageText, "_mimeType", "text/html"}, "image", photo}
	folderish := func(state Dict) Dict { return append(Dict{"_tree", members}, state...) }
	for _, test := range []struct {
		state              Dict
		output, want, note string
	}{
		{blocks, "page.html", asHTML, "-o NAME.json writes the whole blocks"},
		{folderish(blocks), "page.HTM", asHTML, "it also has items in it"},
		{append(Dict{"text", empty}, blocks...), "page.html", asHTML, "it also has --field image"},
		{folderish(blocks), "page.json", `{"blocks":`, "it also has items in it"},
		{folderish(blocks), "page.txt", `{"blocks":`, "rename page.txt so that it ends in .json"},
		{folderish(blocks), "backup.2026", directory, ""},
		{folderish(blocks), "www.example.org", directory, ""},
		{folderish(story), "page.html", "<p>one</p>", "it also has --field image"},
		{story, "lead.jpg", "photo", "has no .jpg file, and dump does not convert"},
		{append(Dict{"files", Tuple{attached}}, story...), "table.csv", "1,2", "it also has --field text"},
		{folderish(Dict{"text", plain}), "page.html", "plain", "ends in .txt"},
		{Dict{"body", plain, "photo", photo}, "a.png", "photo", "it also has --field body"},
		{Dict{"file", attached, "text", plain}, "a.html", "1,2", "ends in .csv"},
		{folderish(Dict{"_md", Tuple{plain}}), "a.txt", directory, "a.txt is a directory"},
	} {
		s := NewSite(t)
		s.Store("", Item(Page, append(Dict{"portal_type", "Any"}, test.state...)...),
			SmallTree(members, "b.pdf", PDF), png(photo, "photo"), baseUnit(plain, "text/plain", "plain"),
			upload(attached, "t.csv", "text/csv", "1,2"), baseUnit(empty, "text/html", ""))
		output := filepath.Join(s.Out, test.output)
		d, err := dump.Write(t.Context(), s.Ask("/Plone/news/page", OnlyFile), dump.Options{Output: output})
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
	s := NewSite(t)
	s.Store("", Item(Page, "text", Dict{"_raw_holder", PageText, "_mimeType", "text/html"}, "image", Free),
		png(Free, "photo"))
	dir := filepath.Join(s.Out, "all.png")
	require.NoError(t, os.Mkdir(dir, 0o700))
	_, err := dump.Write(t.Context(), s.Ask("/Plone/news/page", OnlyFile), dump.Options{Output: dir})
	require.NoError(t, err)
	require.Equal(t, []string{"page.html"}, restoretest.FileNames(t, dir))
}
