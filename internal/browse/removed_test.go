package browse

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/restore/restoretest"
)

func TestAnOIDThatIsGivenOutAgainIsAnotherItem(t *testing.T) {
	for name, c := range map[string]struct {
		old, reused   fixtures.Record
		isPackedAgain bool
	}{
		"without a UID":               {item(free), item(free), false},
		"imported with the same UID":  {item(free, "_plone.uuid", "a"), item(free, "_plone.uuid", "a"), false},
		"without a UID, packed":       {item(free), item(free), true},
		"with another UID, packed":    {item(free, "_plone.uuid", "a"), item(free, "_plone.uuid", "b"), true},
		"with another class, packed":  {item(free), object(free, "site\nOther", dict{}), true},
		"and only one has a UID":      {item(free), item(free, "_plone.uuid", "b"), true},
		"and each is an empty folder": {smallTree(free), smallTree(free), false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.commit("first", smallTree(newsTree, "a.pdf", pdf, "old", free, "page", page), c.old)
			s.commit("remover", smallTree(newsTree, "a.pdf", pdf, "page", page))
			s.collect(free)
			s.commit("second", smallTree(ploneTree, "new", free, "news", news), c.reused)
			if c.isPackedAgain { // no backup has the creation of the second
				s.commit("", document("Second"))
				s.pack()
			}

			rows, _ := s.removed("/")
			require.Equal(t, []string{`/Plone/news/old by "remover" moved false`}, rows)
			o, err := History(t.Context(), s.ask("", byOID(free)))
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
		"it gets a UID":           {item(free), item(free, "_plone.uuid", "a"), true},
		"it gets a UID in a gap":  {item(free), item(free, "_plone.uuid", "a"), false},
		"it gets another UID":     {item(free, "_plone.uuid", "a"), item(free, "_plone.uuid", "b"), true},
		"it gets another class":   {item(free), object(free, "site\nRenamed", dict{}), true},
		"it has no UID, in a gap": {item(free, "id", "old"), item(free, "id", "new"), false},
		"its UID outlasts its class": {item(free, "_at_uid", "a"),
			object(free, "site\nNew", dict{"_at_uid", "a"}), false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.commit("first", smallTree(newsTree, "a.pdf", pdf, "old", free, "page", page), c.old)
			s.backup()
			if c.isAfterPack {
				s.pack()
			}
			s.commit("second", smallTree(newsTree, "a.pdf", pdf, "new", free, "page", page), c.edited)
			if !c.isAfterPack {
				s.pack()
			}

			rows, _ := s.removed("/")
			require.Empty(t, rows)
			o, err := History(t.Context(), s.ask("/Plone/news/new"))
			require.NoError(t, err)
			require.Len(t, o.Revisions, 2)
		})
	}
}

func TestAnItemThatIsRemovedAgainAfterARollbackIsListedOnce(t *testing.T) {
	s := newSite(t)
	s.commit("", document("Second"))
	s.pack()
	s.commit("", smallTree(newsTree, "a.pdf", pdf, "new", free, "page", page), item(free))
	s.commit("", item(free, "title", "Edited"))
	kept := s.Bytes()
	s.pack() // the chain that is abandoned does not have the creation
	s.commit("abandoned", smallTree(newsTree, "a.pdf", pdf, "page", page))
	s.backup()

	require.NoError(t, s.G.Close())
	require.NoError(t, os.WriteFile(s.G.Path(), kept, 0o600))
	g, err := fixtures.Open(s.G.Path(), fixtures.Options{NoSync: true, Now: s.Now})
	require.NoError(t, err)
	defer g.Close()
	s.G = g
	s.Backup(restoretest.Replaced)
	s.commit("again", smallTree(newsTree, "a.pdf", pdf, "page", page))

	rows, _ := s.removed("/")
	require.Equal(t, []string{`/Plone/news/new by "again" moved false`}, rows)
}

func TestAFolderThatWasMovedIsSearchedInItsLastState(t *testing.T) {
	const folder, tree, inner = free, free + 1, free + 2
	s := newSite(t)
	s.commit("", smallTree(newsTree, "folder", folder), item(folder, "_tree", tree), smallTree(tree))
	s.commit("mover", smallTree(newsTree), smallTree(ploneTree, "folder", folder, "news", news))
	s.commit("", smallTree(tree, "inner", inner), item(inner))
	s.commit("first", smallTree(tree))
	s.commit("second", smallTree(ploneTree, "news", news))

	rows, _ := s.removed("/")
	require.Equal(t, []string{`/Plone/folder by "second" moved false`, `/Plone/folder/inner by "first" moved false`},
		rows[:2])
}

func TestTheRemovalsOfAFileAreReportedBeforeTheNextIsRead(t *testing.T) {
	s := newSite(t)
	s.commit("first", smallTree(newsTree, "page", page))
	s.backup()
	s.pack()
	s.commit("second", smallTree(newsTree))

	chainsRead := map[string]int{}
	l, err := Removed(t.Context(), s.ask("/"), func(_ *Answer, some []Removal) error {
		require.Len(t, some, 1)
		chainsRead[some[0].Name] = s.chains
		return nil
	})
	require.NoError(t, err)
	require.Len(t, l.Removed, 2)
	require.Equal(t, map[string]int{"page": 0, "a.pdf": 1}, chainsRead)
}
