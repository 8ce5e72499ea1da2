package inventory_test

import (
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/restore/browse"
	. "zodbrepl/restore/browse/browsetest"
	"zodbrepl/restore/browse/inventory"
	"zodbrepl/restore/browse/itemhistory"
	"zodbrepl/restore/restoretest"
)

func TestAnOIDThatIsGivenOutAgainIsAnotherItem(t *testing.T) {
	for name, c := range map[string]struct {
		old, reused   fixtures.Record
		isPackedAgain bool
	}{
		"without a UID":               {Item(Free), Item(Free), false},
		"imported with the same UID":  {Item(Free, "_plone.uuid", "a"), Item(Free, "_plone.uuid", "a"), false},
		"without a UID, packed":       {Item(Free), Item(Free), true},
		"with another UID, packed":    {Item(Free, "_plone.uuid", "a"), Item(Free, "_plone.uuid", "b"), true},
		"with another class, packed":  {Item(Free), Object(Free, "site\nOther", Dict{}), true},
		"and only one has a UID":      {Item(Free), Item(Free, "_plone.uuid", "b"), true},
		"and each is an empty folder": {SmallTree(Free), SmallTree(Free), false},
	} {
		t.Run(name, func(t *testing.T) {
			s := NewSite(t)
			s.Store("first", SmallTree(NewsTree, "a.pdf", PDF, "old", Free, "page", Page), c.old)
			s.Store("remover", SmallTree(NewsTree, "a.pdf", PDF, "page", Page))
			s.Collect(Free)
			s.Store("second", SmallTree(PloneTree, "new", Free, "news", News), c.reused)
			if c.isPackedAgain { // no backup has the creation of the second
				s.Store("", Document("Second"))
				s.Pack()
			}

			rows, _ := s.Removed("/")
			isBack := name == "imported with the same UID"
			require.Equal(t, []string{fmt.Sprintf(`/Plone/news/old by "remover" moved %t`, isBack)}, rows)
			o, err := itemhistory.Read(t.Context(), s.Ask("", ByOID(Free)), itemhistory.Options{})
			require.NoError(t, err)
			require.Len(t, o.Revisions, 1)
			require.Equal(t, "second", o.Revisions[0].User)
		})
	}
}

func TestAnItemThatIsEditedAndMovedStaysTheSame(t *testing.T) {
	for name, c := range map[string]struct {
		old, edited fixtures.Record
		isAfterPack bool // else no backup has the edit as it was committed
	}{
		"it gets a UID":           {Item(Free), Item(Free, "_plone.uuid", "a"), true},
		"it gets a UID in a gap":  {Item(Free), Item(Free, "_plone.uuid", "a"), false},
		"it gets another UID":     {Item(Free, "_plone.uuid", "a"), Item(Free, "_plone.uuid", "b"), true},
		"it gets another class":   {Item(Free), Object(Free, "site\nRenamed", Dict{}), true},
		"it has no UID, in a gap": {Item(Free, "id", "old"), Item(Free, "id", "new"), false},
		"its UID outlasts its class": {Item(Free, "_at_uid", "a"),
			Object(Free, "site\nNew", Dict{"_at_uid", "a"}), false},
	} {
		t.Run(name, func(t *testing.T) {
			s := NewSite(t)
			s.Store("first", SmallTree(NewsTree, "a.pdf", PDF, "old", Free, "page", Page), c.old)
			s.BackupAll()
			if c.isAfterPack {
				s.Pack()
			}
			s.Store("second", SmallTree(NewsTree, "a.pdf", PDF, "new", Free, "page", Page), c.edited)
			if !c.isAfterPack {
				s.Pack()
			}

			rows, _ := s.Removed("/")
			require.Empty(t, rows)
			o, err := itemhistory.Read(t.Context(), s.Ask("/Plone/news/new"), itemhistory.Options{})
			require.NoError(t, err)
			require.Len(t, o.Revisions, 2)
		})
	}
}

func TestAnItemThatIsRemovedAgainAfterARollbackIsListedOnce(t *testing.T) {
	s := NewSite(t)
	s.Store("", Document("Second"))
	s.Pack()
	s.Store("", SmallTree(NewsTree, "a.pdf", PDF, "new", Free, "page", Page), Item(Free))
	s.Store("", Item(Free, "title", "Edited"))
	kept := s.Bytes()
	s.Pack() // the chain that is abandoned does not have the creation
	s.Store("abandoned", SmallTree(NewsTree, "a.pdf", PDF, "page", Page))
	s.BackupAll()

	require.NoError(t, s.G.Close())
	require.NoError(t, os.WriteFile(s.G.Path(), kept, 0o600))
	g, err := fixtures.Open(s.G.Path(), fixtures.Options{NoSync: true, Now: s.Now})
	require.NoError(t, err)
	defer g.Close()
	s.G = g
	s.Backup(restoretest.Replaced)
	s.Store("again", SmallTree(NewsTree, "a.pdf", PDF, "page", Page))

	rows, _ := s.Removed("/")
	require.Equal(t, []string{`/Plone/news/new by "again" moved false`}, rows)
}

func TestAFolderThatWasMovedIsSearchedInItsLastState(t *testing.T) {
	const folder, tree, inner = Free, Free + 1, Free + 2
	s := NewSite(t)
	s.Store("", SmallTree(NewsTree, "folder", folder), Item(folder, "_tree", tree), SmallTree(tree))
	s.Store("mover", SmallTree(NewsTree), SmallTree(PloneTree, "folder", folder, "news", News))
	s.Store("", SmallTree(tree, "inner", inner), Item(inner))
	s.Store("first", SmallTree(tree))
	s.Store("second", SmallTree(PloneTree, "news", News))

	rows, _ := s.Removed("/")
	require.Equal(t, []string{`/Plone/folder by "second" moved false`, `/Plone/folder/inner by "first" moved false`},
		rows[:2])
}

func TestTheRemovalsOfAFileAreReportedBeforeTheNextIsRead(t *testing.T) {
	s := NewSite(t)
	s.Store("first", SmallTree(NewsTree, "page", Page))
	s.BackupAll()
	s.Pack()
	s.Store("second", SmallTree(NewsTree))

	chainsRead := map[string]int{}
	l, err := inventory.Removed(t.Context(), s.Ask("/"), func(_ *browse.Answer, some []inventory.Removal) error {
		require.Len(t, some, 1)
		chainsRead[some[0].Name] = s.Chains
		return nil
	})
	require.NoError(t, err)
	require.Len(t, l.Removed, 2)
	require.Equal(t, map[string]int{"page": 0, "a.pdf": 1}, chainsRead)
}

func TestRemovalsAreListedAcrossPacks(t *testing.T) {
	s := NewSite(t)
	s.Store("", SmallTree(PloneTree, "gap", Free, "news", News, "old", Free+1), Item(Free), Item(Free+1))
	s.Store("first", SmallTree(NewsTree, "a.pdf", PDF))
	s.Store("mover", SmallTree(NewsTree),
		SmallTree(PloneTree, "a.pdf", PDF, "gap", Free, "new", Free+1, "news", News))
	s.BackupAll()
	packed := s.Store("unseen", SmallTree(PloneTree, "a.pdf", PDF, "new", Free+1, "news", News),
		fixtures.Record{OID: Page})
	s.Pack()
	s.Store("", SmallTree(NewsTree, "inner", Free+2), Item(Free+2))
	// A new object gets the oid of the page.
	s.Store("last", SmallTree(PloneTree, "a.pdf", PDF, "new", Free+1, "z", Page), Item(Page, "_plone.uuid", "z"))
	rows, l := s.Removed("/")
	require.Equal(t, []string{`/Plone/news by "last" moved false`, `/Plone/gap by "" moved false`,
		`/Plone/news/a.pdf by "mover" moved true`, `/Plone/news/page by "first" moved false`}, rows)
	require.Equal(t, 1, s.Chains)
	require.NoError(t, l.Err())
	require.Contains(t, fmt.Sprint(l.Warnings), "no backup here has the changes between")

	inNews, _ := s.Removed("/Plone/news")
	require.Equal(t, []string{rows[0], rows[2], rows[3]}, inNews)
	recent, l := s.Removed("/", Since(packed))
	require.Equal(t, rows[:1], recent)
	require.Zero(t, s.Chains+len(l.Warnings))
	_, l = s.Removed("/", OnlyFile)
	require.Equal(t, packed, l.Since)
	recent, l = s.Removed("/", func(r *browse.Request) { r.Scratch += "/missing" })
	require.Equal(t, rows[:1], recent)
	require.ErrorContains(t, l.Err(), "scratch")
}

func TestARemovalIsFoundThroughEachContainerOfItsFolder(t *testing.T) {
	const first, second, shared, unnamed, gone = Free, Free + 1, Free + 2, Free + 3, Free + 4
	s := NewSite(t)
	s.Store("", Mapping(0, "first", first, "second", second), Mapping(first, "shared", shared),
		Mapping(second, "shared", shared), Mapping(shared, nil, unnamed), Mapping(unnamed, "gone", gone), Item(gone))
	s.Pack()
	s.Store("remover", Mapping(unnamed))
	for _, path := range []string{"/first", "/second"} {
		rows, _ := s.Removed(path, OnlyFile)
		want := fmt.Sprintf(`%s/shared/oid-%x/gone by "remover" moved false`, path, uint64(unnamed))
		require.Equal(t, []string{want}, rows)
	}
}
