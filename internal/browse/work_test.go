package browse

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWorkIsWhatEditorsDid(t *testing.T) {
	for _, c := range []struct {
		name      string
		edit      func(*site)
		want      []string
		isPartial bool
	}{
		{name: "a text changes without the record of its page", edit: func(s *site) {
			s.commit("author", item(pageText, "value", "two"))
			s.commit("editor", document("Second"))
			s.commit("visitor", document("Second"))
		}, want: []string{"changed /Plone/news/page [editor author] [text title]"}},
		{name: "a new item does not change its folder", edit: func(s *site) {
			s.commit("editor", smallTree(newsTree, "a.pdf", pdf, "new", free, "page", page), zopeFile(free, 1, "x"))
		}, want: []string{"created /Plone/news/new [editor] []"}},
		{name: "a catalog is left out", edit: func(s *site) {
			s.commit("editor", smallTree(ploneTree, "catalog", free, "news", news),
				item(free, "_catalog", free+1, "_objects", tuple{}), item(free+1))
		}},
		{name: "a renamed folder is one item", edit: func(s *site) {
			s.commit("editor", smallTree(ploneTree, "old", news))
		}, want: []string{"moved /Plone/old [editor] []/Plone/news"}},
		{name: "a moved item is not deleted", edit: func(s *site) {
			s.commit("editor", smallTree(ploneTree, "news", news, "page", page), smallTree(newsTree))
		}, want: []string{"deleted /Plone/news/a.pdf [editor] []", "moved /Plone/page [editor] []/Plone/news/page"}},
		{name: "a pack since does not hide an edit", edit: func(s *site) {
			s.commit("editor", document("Second"))
			s.pack()
		}, want: []string{"changed /Plone/news/page [editor] []"}, isPartial: true},
		{name: "an unreadable item does not hide the others", edit: func(s *site) {
			s.commit("editor", object(pdf, "site\nItem", raw("\xff")), document("Second"))
		}, want: []string{"changed /Plone/news/page [editor] [title]"}, isPartial: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSite(t)
			r := s.ask("", onlyFile)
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
