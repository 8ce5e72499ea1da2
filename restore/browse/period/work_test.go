package period

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	. "zodbrepl/restore/browse/browsetest"
)

func TestWorkIsWhatEditorsDid(t *testing.T) {
	for _, c := range []struct {
		name      string
		edit      func(*Site)
		want      []string
		isPartial bool
	}{
		{name: "a text changes without the record of its page", edit: func(s *Site) {
			s.Store("author", Item(PageText, "value", "two"))
			s.Store("editor", Document("Second"))
			s.Store("visitor", Document("Second"))
		}, want: []string{"changed /Plone/news/page [editor author] [text title]"}},
		{name: "a new item does not change its folder", edit: func(s *Site) {
			s.Store("editor", SmallTree(NewsTree, "a.pdf", PDF, "new", Free, "page", Page), ZopeFile(Free, 1, "x"))
		}, want: []string{"created /Plone/news/new [editor] []"}},
		{name: "a catalog is left out", edit: func(s *Site) {
			s.Store("editor", SmallTree(PloneTree, "catalog", Free, "news", News),
				Item(Free, "_catalog", Free+1, "_objects", Tuple{}), Item(Free+1))
		}},
		{name: "a renamed folder is one item", edit: func(s *Site) {
			s.Store("editor", SmallTree(PloneTree, "old", News))
		}, want: []string{"moved /Plone/old [editor] []/Plone/news"}},
		{name: "a moved item is not deleted", edit: func(s *Site) {
			s.Store("editor", SmallTree(PloneTree, "news", News, "page", Page), SmallTree(NewsTree))
		}, want: []string{"deleted /Plone/news/a.pdf [editor] []", "moved /Plone/page [editor] []/Plone/news/page"}},
		{name: "a pack since does not hide an edit", edit: func(s *Site) {
			s.Store("editor", Document("Second"))
			s.Pack()
		}, want: []string{"changed /Plone/news/page [editor] []"}, isPartial: true},
		{name: "an unreadable item does not hide the others", edit: func(s *Site) {
			s.Store("editor", Object(PDF, "site\nItem", Raw("\xff")), Document("Second"))
		}, want: []string{"changed /Plone/news/page [editor] [title]"}, isPartial: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := NewSite(t)
			r := s.Ask("", OnlyFile)
			r.Since = s.G.LastTID()
			c.edit(s)

			work := WorkSince(t.Context(), r)
			var got []string
			for _, it := range work.Items {
				got = append(got, fmt.Sprintf("%s %s %v %v%s", it.Kind, it.Path, it.Users, it.Changed, it.FormerPath))
			}
			require.Equal(t, c.want, got)
			require.Equal(t, c.isPartial, work.IsPartial, work.Problems)
		})
	}
}
