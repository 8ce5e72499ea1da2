package export

import (
	"bytes"
	"log/slog"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/restoretest"
)

// configured gives Data.fs together with its backups.
func (s *site) configured(o *Options) { o.Data, o.Blobs = s.G.Path(), s.blobs }

func logging(to *bytes.Buffer) func(*Options) {
	return func(o *Options) { o.Log = slog.New(slog.NewTextHandler(to, nil)) }
}

// requirePartial is requireExport for an export that is written in spite of a problem.
func (s *site) requirePartial(want []byte, problem string, change ...func(*Options)) Result {
	s.T.Helper()
	res, err := Run(s.T.Context(), s.options(change...))
	require.ErrorContains(s.T, err, problem)
	require.True(s.T, res.IsPartial)
	require.Contains(s.T, res.Problems[0], problem)
	restoretest.RequireSame(s.T, want, restoretest.Read(s.T, s.output))
	require.NoError(s.T, os.Remove(s.output))
	return res
}

// damageData changes the last occurrence of a text in Data.fs, and leaves a valid record.
func (s *site) damageData(text string) {
	restoretest.Overwrite(s.T, s.G.Path(), int64(bytes.LastIndex(s.Bytes(), []byte(text))), []byte("X"))
}

func TestAnObjectThatTheBackupsHaveIsExportedFromThem(t *testing.T) {
	s := newSite(t)
	s.backup()
	want := s.requireExport(s.newsExport())
	require.Equal(t, []int64{4, 1}, []int64{want.VerifiedObjects, want.VerifiedBlobs})

	require.Equal(t, want, s.requireExport(s.newsExport(), s.configured))
	s.commit("elsewhere", item(other))
	require.Equal(t, want, s.requireExport(s.newsExport(), s.configured))
	s.pack()
	require.Equal(t, want, s.requireExport(s.newsExport(), s.configured))

	removal := s.deleteNews()
	want.Removal = &Removal{Change: Change{removal, removal.Time(), "editor", "/Plone/news/delete"}}
	require.Equal(t, want, s.requireExport(s.newsExport(), s.configured))
	require.Equal(t, want, s.requireExport(s.newsExport(), s.configured, func(o *Options) {
		o.Path, o.RemovedIn = "", removal
	}))
}

func TestAnEditAfterTheLastBackupIsExported(t *testing.T) {
	s := newSite(t)
	s.backup()
	backedUp := s.newsExport()
	edit := s.commit("edit", item(page, "image", picture, "title", "vandalised"))

	require.Empty(t, s.requireExport(backedUp, s.configured, func(o *Options) { o.At = &catalog.Moment{} }).Data)
	require.NotEmpty(t, s.requireExport(s.newsExport(), s.configured).Data)
	s.requireExport(s.newsExport(), s.configured, func(o *Options) {
		o.Path = ""
		o.OID = new(filestorage.OID(news))
	})
	s.requireExport(s.newsExport(), s.configured, at(edit))

	s.commit("replace", smallTree(ploneTree, "news", free), item(free))
	s.requireExport(s.zexp(free), s.configured)
}

func TestWhatOnlyDataFsHasIsExportedFromThere(t *testing.T) {
	s := newSite(t)
	s.backup()
	backedUp := s.newsExport()
	edit := s.commit("edit", item(page, "image", picture, "title", "the last words"))
	edited := s.newsExport()
	s.commit("create", smallTree(ploneTree, "new", free, "news", news), item(free))
	removal := s.deleteNews()

	res := s.requireExport(edited, s.configured)
	require.Equal(t, []any{s.G.Path(), s.Repo.String(), removal, int64(3), int64(1)},
		[]any{res.Data, res.Repository, res.Removal.TID, res.VerifiedObjects, res.VerifiedBlobs})
	require.NotEmpty(t, res.Chain)
	s.requireExport(edited, s.configured, at(edit))
	s.requireExport(s.zexp(free), s.configured, withPath("/Plone/new"))
	s.requireExport(backedUp, s.configured, at(edit-1))
	s.requireExport(backedUp, s.configured, func(o *Options) { o.At = &catalog.Moment{} })

	err := s.requireRefusal(s.configured, func(o *Options) { o.Path, o.RemovedIn = "", removal })
	require.ErrorContains(t, err, "removed 2 objects")
	require.ErrorIs(t, s.requireRefusal(s.configured, withPath("/Plone/never")), ErrNotFound)
}

func TestDamageOfTheServerDoesNotGetIntoAnExport(t *testing.T) {
	blobFile := func(s *site, id blob.ID) string { return s.blobs + "/" + filestorage.Bushy.Path(id.OID, id.TID) }
	for name, c := range map[string]struct {
		spoil   func(*site)
		isLater bool // the export has the edit after the backup
	}{
		"a text":  {func(s *site) { s.damageData("News") }, false},
		"a class": {func(s *site) { s.damageData("\x80\x03csite") }, false},
		"a blob": {func(s *site) {
			require.NoError(s.T, os.Chmod(blobFile(s, s.pictureID()), 0o600))
			restoretest.Overwrite(s.T, blobFile(s, s.pictureID()), 3, []byte("!"))
		}, true},
		"a new blob": {func(s *site) {
			id := blob.ID{OID: picture, TID: restoretest.CommitBlobs(s.T, s.G, s.blobs, picture)}
			require.NoError(s.T, os.Remove(blobFile(s, id)))
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.backup()
			want := s.newsExport()
			s.commit("edit", item(page, "image", picture, "title", "edited"))
			if c.isLater {
				want = s.newsExport()
			}
			c.spoil(s)
			s.commit("delete", smallTree(ploneTree))

			if c.isLater {
				s.requireExport(want, s.configured)
			} else {
				s.requirePartial(want, "Data.fs may have a later state", s.configured)
			}
		})
	}
}

func TestAFolderThatOnlyDataFsHasRenamedIsNotGone(t *testing.T) {
	s := newSite(t)
	want := s.zexp(page, picture)
	s.commit("delete", smallTree(newsTree))
	s.backup()
	s.commit("rename", smallTree(ploneTree, "stories", news))

	res := s.requireExport(want, s.configured, withPath("/Plone/stories/page"))
	require.Equal(t, []string{"/Plone/stories/page", ""}, []string{res.LaterPath, res.Removal.Container})
}

func TestAnUnreadableDataFsLeavesTheExportOfTheBackups(t *testing.T) {
	s := newSite(t)
	s.backup()
	want := s.newsExport()
	restoretest.Overwrite(t, s.G.Path(), 0, []byte("junk"))

	s.requirePartial(want, "not a FileStorage file", s.configured)

	err := s.requireRefusal(s.configured, withPath("/Plone/new"))
	require.ErrorIs(t, err, ErrNotFound)
	require.ErrorContains(t, err, `"news"`)
	require.ErrorContains(t, err, "not a FileStorage file")
}

func TestAMomentWithinTheBackupsDoesNotOpenDataFs(t *testing.T) {
	s := newSite(t)
	want := s.newsExport()
	removal := s.deleteNews()
	s.backup()
	restoretest.Overwrite(t, s.G.Path(), 0, []byte("junk"))

	var log bytes.Buffer
	s.requireExport(want, s.configured, at(removal-1), logging(&log))
	require.Empty(t, log.String())
}

func TestADataFsOfAnotherHistoryIsTheLastResort(t *testing.T) {
	s, replaced := newSite(t), newSite(t)
	s.commit("edit", item(page, "image", picture, "title", "backed up"))
	s.backup()
	replaced.Tick()
	replaced.commit("edit", item(page, "image", picture, "title", "of another history"))
	replaced.commit("create", smallTree(ploneTree, "new", free, "news", news), item(free))

	s.requirePartial(s.newsExport(), "does not have the last transaction", replaced.configured)
	res := s.requireExport(replaced.zexp(free), replaced.configured, withPath("/Plone/new"))
	require.Equal(t, []any{replaced.G.Path(), int64(0)}, []any{res.Data, res.VerifiedObjects})
}

func TestANewObjectThatIsRefusedCostsOneChain(t *testing.T) {
	s := newSite(t)
	for range 2 {
		s.backup()
		s.commit("edit", item(other))
		s.pack()
	}
	s.backup()
	s.commit("create", smallTree(ploneTree, "new", free), item(free, "__parent__", plone))

	read := 0
	err := s.requireRefusal(s.configured, withPath("/Plone/new"), counting(&read))
	require.Contains(t, fault.Next(err), "--cut-parents")
	require.Equal(t, 1, read)
}

func TestARemovalIsFoundInEachKindOfContainer(t *testing.T) {
	const holder, inner = free, free + 1
	for name, c := range map[string]struct{ container, entry []any }{
		"a mapping":            {[]any{"data", holder}, []any{"page", page}},
		"an old mapping":       {[]any{"_container", holder}, []any{"page", page}},
		"zope.container":       {[]any{"_SampleContainer__data", holder}, []any{"page", page}},
		"an ordered container": {[]any{"_data", holder, "_order", inner}, []any{"page", page}},
		"a hashed folder":      {[]any{"_htree", holder}, []any{"page", page}},
		"a key without a name": {[]any{"_tree", holder}, []any{tuple{1, 2}, page}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.commit("convert", item(news, c.container...), smallTree(holder, c.entry...), item(inner))
			removal := s.commit("delete", smallTree(holder))
			s.requireExport(s.zexp(page, picture), s.fromFile, func(o *Options) { o.Path, o.RemovedIn = "", removal })
		})
	}
}
