package export

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/restoretest"
)

func at(tid filestorage.TID) func(*Options) {
	return func(o *Options) { o.At = new(catalog.MomentAt(tid)) }
}

// counting counts the chains that are read.
func counting(n *int) func(*Options) {
	return func(o *Options) {
		o.Tell = func(line string) {
			if strings.HasPrefix(line, "reading") {
				*n++
			}
		}
	}
}

func TestTheNewestMomentWithThePathIsExported(t *testing.T) {
	s := newSite(t)
	s.deleteNews()
	s.commit("again", smallTree(ploneTree, "news", news, "other", other))
	last := s.commit("edit", item(page, "image", picture, "title", "the last words"))
	want := s.newsExport()
	removal := s.deleteNews()
	s.commit("in the deleted folder", item(page))
	s.commit("a sibling", smallTree(ploneTree, "new", other, "other", other))
	s.backup()

	for _, source := range []func(*Options){func(*Options) {}, s.fromFile} {
		res := s.requireExport(want, source)
		assert.Equal(t, &Removal{Change: Change{removal, removal.Time(), "editor", "/Plone/news/delete"}}, res.Removal)
		assert.Equal(t, []any{last, news, "site.Item", int64(4), int64(1), true},
			[]any{res.LastTID, res.OID, res.Class, res.Objects, res.Blobs, res.IsZope})

		assert.Nil(t, s.requireExport(want, source, at(last)).Removal)
		err := s.requireRefusal(source, at(s.G.LastTID()))
		require.ErrorIs(t, err, ErrNotFound)
		assert.Equal(t, "give --at before:"+removal.String(), fault.Next(err))
		s.requireExport(want, source, at(last), func(o *Options) { o.OID = new(news) })
	}
}

func TestAnObjectThatStillExistsIsExportedAsItIs(t *testing.T) {
	s := newSite(t)
	s.backup()
	assert.Nil(t, s.requireExport(s.newsExport()).Removal)
}

func TestAMissingContainerIsNamed(t *testing.T) {
	s := newSite(t)
	s.deleteNews()
	res := s.requireExport(s.zexp(page, picture), s.fromFile, withPath("/Plone/news/page"))
	assert.Equal(t, "/Plone/news", res.Removal.Container)
}

func TestTheSearchContinuesInTheChainsBeforeAPack(t *testing.T) {
	s := newSite(t)
	s.backup()
	removal := s.deleteNews()
	s.backup()
	for n := range 2 {
		s.commit("edit", item(other, "n", n))
		s.backup()
		s.pack()
		s.backup()
	}
	s.backup(restoretest.AsFull) // it has all of the chain before it

	read := 0
	assert.Equal(t, removal, s.requireExport(s.newsExport(), counting(&read)).Removal.TID)
	assert.Equal(t, 3, read)

	require.ErrorIs(t, s.requireRefusal(s.fromFile), ErrNotFound)
	require.ErrorIs(t, s.requireRefusal(s.fromFile, at(removal-1)), fault.Gap)
}

func TestARemovalThatAPackHasHiddenIsNotGuessed(t *testing.T) {
	s := newSite(t)
	s.backup()
	s.deleteNews()
	s.pack()
	require.NoError(t, os.Remove(s.G.Path()+".old"))
	s.backup()
	assert.Equal(t, &Removal{}, s.requireExport(s.newsExport()).Removal)
}

// A pack keeps an old revision to which a later undo points. The state around it is gone.
func TestNoStateBeforeAPackIsPutTogether(t *testing.T) {
	s := newSite(t)
	s.commit("edit", item(page, "image", picture, "title", "packed away"))
	s.deleteNews()
	s.pack()
	s.commit("edit", item(other))
	require.ErrorIs(t, s.requireRefusal(s.fromFile), ErrNotFound)
	err := s.requireRefusal(s.fromFile, func(o *Options) { o.RemovedIn = restoretest.TIDs(t, s.G.Path())[3] })
	require.ErrorIs(t, err, fault.Gap)
}

func TestADamagedChainIsNotTakenForOneWithoutThePath(t *testing.T) {
	s := newSite(t)
	s.backup()
	s.commit("edit", item(page, "title", "newer"))
	s.pack()
	s.backup()
	all := s.Increments()
	restoretest.Overwrite(t, s.Repo.Path(all[len(all)-1].File), 40, []byte("damage"))
	require.ErrorIs(t, s.requireRefusal(), fault.Corrupt)
}

func TestAWrongPathNamesTheNearestChildren(t *testing.T) {
	s := newSite(t)
	s.deleteNews()
	s.backup()
	for wrong, want := range map[string]string{
		"/Plone/nwes":      `the nearest names in /Plone are "news", "other"`,
		"/plone/news":      `the nearest names in / are "Plone"`,
		"/Plone/news/Page": `the nearest names in /Plone/news are "page"`,
	} {
		err := s.requireRefusal(withPath(wrong))
		require.ErrorIs(t, err, ErrNotFound)
		assert.Contains(t, err.Error(), want)
	}
	assert.Contains(t, s.requireRefusal(withPath("/Plone/news/title")).Error(), "an attribute of /Plone/news")
}

func TestANameIsFoundAsPeopleTypeIt(t *testing.T) {
	for _, c := range []struct {
		key   any
		typed []string
	}{
		{"Grüße", []string{"Grüße", "Gru\u0308ße", "Gr%C3%BC%C3%9Fe", "/Grüße//"}},
		{"Gru\u0308n", []string{"Grün"}},
		{raw("U\x05Gr\xc3\xbcn"), []string{"Grün"}}, // a str of Python 2
		{raw("U\x04Gr\xfcn"), []string{"Grün"}},
		{"50%", []string{"50%"}},
		{"a/b", []string{"a%2Fb"}},
		{-7, []string{"-7"}},
		{"data", []string{"data"}},
	} {
		s := newSite(t)
		s.commit("rename", smallTree(ploneTree, c.key, news))
		for _, typed := range c.typed {
			s.requireExport(s.newsExport(), s.fromFile, withPath("Plone/"+typed))
		}
	}
}

func TestAChildNamedDataHoldsNoChildrenOfItsFolder(t *testing.T) {
	s := newSite(t)
	s.commit("add", item(application, "_objects", tuple{dict{"id", "data"}}, "data", free), mapping(free, "x", page))
	require.ErrorIs(t, s.requireRefusal(s.fromFile, withPath("/x")), ErrNotFound)
	s.requireExport(s.zexp(page, picture), s.fromFile, withPath("/data/x"))
}

func TestWithoutAnApplicationAPathBeginsAtTheRoot(t *testing.T) {
	s := newSite(t)
	s.commit("another root", mapping(0, "sites", dict{"one", plone}))
	assert.False(t, s.requireExport(s.newsExport(), s.fromFile, withPath("/sites/one/news")).IsZope)
}

func TestABTreeThatIsDamagedIsNotEmpty(t *testing.T) {
	for name, child := range map[string]oid{"a part is missing": free, "a cycle": ploneTree} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.commit("damage", object(ploneTree, "BTrees.OOBTree\nOOBTree", tuple{tuple{child}, child}))
			require.ErrorIs(t, s.requireRefusal(s.fromFile), fault.Corrupt)
		})
	}
}

func TestTheObjectThatATransactionRemovedIsFound(t *testing.T) {
	s := newSite(t)
	removedIn := func(tid filestorage.TID, within string) func(*Options) {
		return func(o *Options) { o.RemovedIn, o.Path = tid, within }
	}
	moved := s.commit("move", smallTree(ploneTree, "news", news), smallTree(newsTree, "other", other, "page", page))
	s.commit("back", smallTree(ploneTree, "news", news, "other", other), smallTree(newsTree, "page", page))
	want, wantPage := s.newsExport(), s.zexp(page, picture)
	one := s.commit("one", smallTree(newsTree))
	s.commit("back", smallTree(newsTree, "page", page))
	two := s.commit("two", smallTree(ploneTree))
	s.backup()

	res := s.requireExport(wantPage, removedIn(one, ""))
	assert.Equal(t, []any{"/Plone/news/page", one}, []any{res.Path, res.Removal.TID})
	assert.Contains(t, s.requireRefusal(removedIn(moved, "")).Error(), "removed no object")
	assert.Contains(t, fault.Next(s.requireRefusal(removedIn(two, ""))),
		"--path /Plone/news -o news-4.zexp\n--path /Plone/other -o other-8.zexp")
	s.requireExport(want, removedIn(two, "/Plone/news"))
	require.ErrorIs(t, s.requireRefusal(removedIn(one+1, "")), fault.Gap)
}

func TestARemovalIsFoundInAHashedFolderAndDoubtedInAnUnknownOne(t *testing.T) {
	s := newSite(t)
	removedIn := func(tid filestorage.TID, within string) func(*Options) {
		return func(o *Options) { o.RemovedIn, o.Path = tid, within }
	}
	s.commit("hash", item(news, "_htree", newsTree), smallTree(newsTree, "a", free), smallTree(free, "a-1", page),
		item(page, "image", picture, "portal_type", "Order"))
	want := s.zexp(page, picture)
	hashed := s.commit("delete", smallTree(free))
	s.commit("shelve", item(news, "_shelf", newsTree), smallTree(free, "a-1", page))
	unknown := s.commit("delete", smallTree(free))

	assert.Equal(t, "/Plone/news/a-1", s.requireExport(want, s.fromFile, removedIn(hashed, "")).Path)
	assert.ErrorContains(t, s.requireRefusal(s.fromFile, removedIn(unknown, "")),
		"but /Plone/news has an unknown layout")
	s.requireExport(want, s.fromFile, removedIn(unknown, "/Plone/news/_shelf"))
}

func TestAnUndoneRemovalIsFollowed(t *testing.T) {
	s := newSite(t)
	want := s.newsExport()
	s.deleteNews()
	s.commit("edit", item(page))
	undo := s.G.Begin("editor", "undo", nil)
	undo.BackTo(ploneTree)
	undo.BackTo(page)
	require.NoError(t, undo.Vote())
	_, err := undo.Finish()
	require.NoError(t, err)
	s.requireExport(want, s.fromFile)

	removal := s.commit("collect", fixtures.Record{OID: news})
	assert.Equal(t, removal, s.requireExport(want, s.fromFile, func(o *Options) { o.OID = new(news) }).Removal.TID)
}

func TestAnObjectThatAPlainValueHasReplacedIsFound(t *testing.T) {
	s := newSite(t)
	s.commit("add", mapping(0, "data", news, "k", news, "page", other))
	s.commit("remove", mapping(0, "k", nil, "page", other))
	s.requireExport(s.newsExport(), s.fromFile, withPath("/k"))
	s.requireExport(s.newsExport(), s.fromFile, withPath("/data"))
	s.requireExport(s.zexp(page, picture), s.fromFile, withPath("/data/page"))
}

func TestAMoveIsNotCalledARemoval(t *testing.T) {
	s := newSite(t)
	s.commit("move", smallTree(ploneTree, "other", other), item(other, "_tree", free), smallTree(free, "old", news))
	assert.Equal(t, "/Plone/other/old", s.requireExport(s.newsExport(), s.fromFile).Removal.MovedTo)
	assert.Equal(t, "/Plone/other/old/page",
		s.requireExport(s.zexp(page, picture), s.fromFile, withPath("/Plone/news/page")).Removal.MovedTo)

	s.commit("delete", smallTree(free), item(other, "_tree", free, "stale", news))
	assert.Empty(t, s.requireExport(s.newsExport(), s.fromFile, withPath("/Plone/other/old")).Removal.MovedTo)
}

func TestAnEarlierObjectWithTheSamePathIsReported(t *testing.T) {
	s := newSite(t)
	assert.Nil(t, s.requireExport(s.newsExport(), s.fromFile).EarlierRemoval)
	removal := s.deleteNews()
	s.commit("another", smallTree(ploneTree, "news", free), item(free))
	assert.Equal(t, removal, s.requireExport(s.zexp(free), s.fromFile).EarlierRemoval.TID)
}

func TestAnExportByOIDNamesTheChangeThatMayBeTheDeletion(t *testing.T) {
	s := newSite(t)
	removal := s.commit("delete", smallTree(ploneTree), item(page, "image", picture, "comments", nil))
	s.commit("edit", item(other))
	res := s.requireExport(s.newsExport(), s.fromFile, func(o *Options) { o.OID = new(news) })
	assert.Equal(t, removal, res.LastChange.TID)
}
