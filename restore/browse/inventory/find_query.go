package inventory

import (
	"context"
	"fmt"
	"strings"

	"zodbrepl/filestorage/pickle"
	"zodbrepl/restore/browse/content"
	"zodbrepl/restore/browse/graph"
)

// Query is what Find looks for.
type Query struct {
	words words
	uid   string // "": the text is neither a UID nor an address with one
}

// NewQuery returns the query for a text. ok is false if the text has nothing that is compared, such as only spaces.
func NewQuery(text string) (q Query, ok bool) {
	q.words = splitWords(text)
	q.uid, _ = graph.ParseUID(text)
	return q, len(q.words) > 0
}

// The names of an item, in the order in which they are compared. A Match has the one with the last missing word.
const (
	InUID      = "uid"
	InID       = "id"
	InTitle    = "title"
	InFileName = "file_name"
)

// titleAttributes are those in which content.Item looks for its title.
var titleAttributes = []string{"title", "_title"}

func (q Query) isUIDOf(x graph.Value) bool { return q.uid != "" && x.HasUID(q.uid) }

// titlesOf returns the values that may be the title of an item.
func titlesOf(x graph.Value) (titles []graph.Value) {
	mapping, _ := x.Mapping()
	for _, holder := range []graph.Value{x, mapping} {
		for _, name := range titleAttributes {
			if title, ok := holder.Item(name); ok {
				titles = append(titles, title)
			}
		}
	}
	return titles
}

// maxTitle is the size of the largest title that is compared, in bytes.
const maxTitle = 1 << 20

var errLongTitle = fmt.Errorf("its title is not compared: it is longer than %d MiB", maxTitle>>20)

// readTitles returns the titles of an item, separated by spaces. It reads the whole of a long one.
func readTitles(ctx context.Context, v graph.View, x graph.Value) (string, error) {
	var all []string
	for _, title := range titlesOf(x) {
		size, isText := title.Size()
		if !isText {
			continue
		}
		if size > maxTitle {
			return "", errLongTitle
		}

		var text strings.Builder
		if err := v.Walk(ctx).WriteString(&text, title); err != nil {
			return "", err
		}
		all = append(all, graph.Text(text.String()))
	}
	return strings.Join(all, " "), nil
}

// isPloneContent reports whether a state is that of an item of Dexterity or Archetypes.
func isPloneContent(x graph.Value) bool { return x.Text("portal_type") != "" || x.UID() != "" }

// mayHaveFile returns false if no file of an item has a wanted name. It is much faster than fileWith.
// Of Zope's tools only the fields count: the files within their attributes are copies, such as earlier versions.
func mayHaveFile(v graph.View, r graph.Record, x graph.Value, isZope bool, isWanted func(name string) bool) bool {
	filter := graph.FileNameFilter{IsZope: isZope, IsWanted: isWanted}
	return filter.MayHave(v, r, x, !isZope || isPloneContent(x))
}

// fileWith returns the first file of an item that has all words in its name, nil if there is none.
func fileWith(ctx context.Context, wanted words, v graph.View, x graph.Value, isZope bool) (*content.File, error) {
	isWanted := func(name string) bool { return len(wanted.notIn(name)) == 0 }
	r, err := v.Load(x.Record().OID)
	if err != nil || !mayHaveFile(v, r, x, isZope, isWanted) {
		return nil, err
	}

	c, err := content.Read(v.Walk(ctx), r.OID, isZope, content.Brief)
	if err != nil {
		return nil, err
	}
	c.ReadListed()
	for _, f := range c.AllFiles() {
		if isWanted(f.Name) {
			return &f, nil
		}
	}

	for _, o := range c.Omissions {
		if o.IsDamage() {
			return nil, o.Err
		}
	}
	return nil, c.Unread
}

// match returns the name of an item that completes the words, "" if one is missing. file is set for InFileName.
func (q Query) match(ctx context.Context, s sighting, isZope bool) (where string, file *content.File, err error) {
	if q.isUIDOf(s.state) {
		return InUID, nil, nil
	}
	missing := q.words.notIn(spellingsOfID(s.Name))
	if len(missing) == 0 {
		return InID, nil, nil
	}

	titles, err := readTitles(ctx, s.view, s.state)
	if err != nil {
		return "", nil, err
	}
	missing = missing.notIn(titles)
	if len(missing) == 0 {
		return InTitle, nil, nil
	}

	file, err = fileWith(ctx, missing, s.view, s.state, isZope)
	if file == nil {
		return "", nil, err
	}
	return InFileName, file, nil
}

// wordsInState returns the words that an item may have in other names than its id. r is the record of the state x.
func (q Query) wordsInState(v graph.View, r graph.Record, x graph.Value, isZope bool) (found wordSet) {
	all := q.words.fullSet()
	if q.isUIDOf(x) {
		return all
	}
	completes := func(name string) bool {
		found |= q.words.setIn(name)
		return found == all
	}

	for _, title := range titlesOf(x) {
		text, _ := title.V.(string)
		if _, isLong := title.V.(*pickle.Long); isLong || completes(graph.Text(text)) {
			return all
		}
	}
	if mayHaveFile(v, r, x, isZope, completes) {
		return all
	}
	return found
}
