package period

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/restore/browse"
	. "zodbrepl/restore/browse/browsetest"
)

// pageWith returns the record of a page whose workflow history is the next one.
func pageWith(attributes ...any) fixtures.Record {
	return Item(Page, append(attributes, "portal_type", "Document", "workflow_history", Free)...)
}

func historyOf(states ...string) fixtures.Record {
	var history Tuple
	for _, state := range states {
		history = append(history, Dict{"review_state", state})
	}
	return Mapping(Free, "simple", history)
}

func actionTexts(rows []ChangedItem) (texts []string) {
	for _, it := range rows {
		for _, a := range it.Actions {
			text := fmt.Sprintf("%s by %s: %s%v%s", a.Kind, a.User, a.ReviewState, a.Changed, a.FormerPath)
			texts = append(texts, text)
		}
	}
	return texts
}

func TestEachActionHasItsOwnUser(t *testing.T) {
	published := historyOf("private", "published")
	for _, c := range []struct {
		name string
		edit func(*Site)
		want []string
	}{
		{"a transition stands for its permissions", func(s *Site) {
			s.Store("author", pageWith("title", "A"))
			s.Store("reviewer", pageWith("title", "B", "_View_Permission", 1), published)
		}, []string{"changed by author: [title]", "transition by reviewer: published[]",
			"changed by reviewer: [title]"}},
		{"a transition in a gap is found by its two states", func(s *Site) {
			s.BackupAll()
			s.Store("reviewer", pageWith("_View_Permission", 1), published)
			s.Pack()
		}, []string{"transition by reviewer: published[]"}},
		{"an editor of a moved item has not moved it", func(s *Site) {
			s.Store("mover", pageWith("id", "b"), SmallTree(NewsTree, "a.pdf", PDF, "b", Page))
			s.Store("author", pageWith("id", "b", "title", "A"))
		}, []string{"moved by mover: []/Plone/news/page", "changed by author: [title]"}},
		{"the last user in a gap is not called the creator", func(s *Site) {
			s.BackupAll()
			s.Store("author", SmallTree(NewsTree, "a.pdf", PDF, "new", Free+1, "page", Page), ZopeFile(Free+1, 1, "x"))
			s.Store("corrector", ZopeFile(Free+1, 1, "y"))
			s.Pack()
		}, []string{"created by : []", "unknown by corrector: []"}},
		{"the revisions past the limit are unknown", func(s *Site) {
			for i := range maxEdits + 1 {
				s.Store("author", pageWith("title", i))
			}
		}, []string{"unknown by : []", "changed by author: [title]"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := NewSite(t)
			after := s.Store("creator", pageWith(), historyOf("private"))
			c.edit(s)
			require.Equal(t, c.want, actionTexts(changesOf(s, "", after).Changed))
		})
	}
}

func TestAnAccountsEditIsFoundHoweverManyFollowIt(t *testing.T) {
	s := NewSite(t)
	after := s.Store("creator", Item(Page, "title", 0))
	s.Store("Plone eve", Item(Page, "title", 0, "text", "spam"))
	for i := range maxEdits + 1 {
		s.Store("Plone steve", Item(Page, "title", i%2))
	}

	l := changesOf(s, "", after, func(r *browse.Request) { r.User = "eve" })
	require.Equal(t, []string{"changed by Plone eve: [text]"}, actionTexts(l.Changed))
}

func TestTheAttributesOfAnActionStayWithinTheirLimit(t *testing.T) {
	var many []string
	for i := range browse.MaxListed {
		many = append(many, fmt.Sprintf("a%03d", i))
	}
	cut := append(many[:len(many):len(many)], browse.FurtherAttributes)

	require.Equal(t, cut, union(many, []string{"b"}))
	require.Equal(t, cut, union(cut, many[:1]))
}
