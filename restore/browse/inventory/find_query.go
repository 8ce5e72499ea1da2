package inventory

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	"zodbrepl/filestorage/pickle"
	"zodbrepl/internal/text/fold"
	"zodbrepl/restore/browse/content"
	"zodbrepl/restore/browse/graph"
)

// Query is what Find looks for.
type Query struct {
	text    string // folded
	decoded string // text without the escapes of an address; "": it has none
	uid     string // "": the text is neither a UID nor an address with one
}

// NewQuery returns the query for a text. ok is false if the text has nothing that is compared, such as only spaces.
func NewQuery(text string) (q Query, ok bool) {
	q.text = fold.Text(graph.Text(text))
	decoded, err := url.PathUnescape(text)
	if err == nil && decoded != text {
		q.decoded = fold.Text(graph.Text(decoded))
	}
	q.uid, _ = graph.ParseUID(text)
	return q, q.text != ""
}

// What a Match has the text in.
const (
	InUID      = "uid"
	InID       = "id"
	InTitle    = "title"
	InFileName = "file_name"
)

// titleAttributes are those in which content.Item looks for its title.
var titleAttributes = []string{"title", "_title"}

func (q Query) isIn(text string) bool {
	folded := fold.Text(text)
	return strings.Contains(folded, q.text) || q.decoded != "" && strings.Contains(folded, q.decoded)
}

// isInID is isIn for the name of a member, in which a slash is escaped.
func (q Query) isInID(name string) bool {
	return q.isIn(name) || strings.Contains(name, "%2F") && q.isIn(strings.ReplaceAll(name, "%2F", "/"))
}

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

// isInTitle reports whether a title of an item has the text. It reads the whole of a long one.
func (q Query) isInTitle(ctx context.Context, v graph.View, x graph.Value) (bool, error) {
	for _, title := range titlesOf(x) {
		size, isText := title.Size()
		if !isText {
			continue
		}
		if size > maxTitle {
			return false, errLongTitle
		}

		var text strings.Builder
		if err := v.Walk(ctx).WriteString(&text, title); err != nil {
			return false, err
		}
		if q.isIn(graph.Text(text.String())) {
			return true, nil
		}
	}
	return false, nil
}

// isPloneContent reports whether a state is that of an item of Dexterity or Archetypes.
func isPloneContent(x graph.Value) bool { return x.Text("portal_type") != "" || x.UID() != "" }

// mayBeInFileName returns false if no file of an item has the text in its name. It is much faster than fileOf.
// Of Zope's tools only the fields count: the files within their attributes are copies, such as earlier versions.
func (q Query) mayBeInFileName(v graph.View, r graph.Record, x graph.Value, isZope bool) bool {
	filter := graph.FileNameFilter{IsZope: isZope, IsWanted: q.isIn}
	return filter.MayHave(v, r, x, !isZope || isPloneContent(x))
}

// fileOf returns the first file of an item that has the text in its name, nil if there is none.
func (q Query) fileOf(ctx context.Context, v graph.View, x graph.Value, isZope bool) (*content.File, error) {
	r, err := v.Load(x.Record().OID)
	if err != nil || !q.mayBeInFileName(v, r, x, isZope) {
		return nil, err
	}

	c, err := content.Read(v.Walk(ctx), r.OID, isZope, content.Brief)
	if err != nil {
		return nil, err
	}
	c.ReadListed()
	for _, f := range c.AllFiles() {
		if q.isIn(f.Name) {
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

// match returns where an item has the text, "" if it does not. file is set for InFileName.
func (q Query) match(ctx context.Context, s sighting, isZope bool) (where string, file *content.File, err error) {
	if q.isUIDOf(s.state) {
		return InUID, nil, nil
	}
	if q.isInID(s.Name) {
		return InID, nil, nil
	}

	isInTitle, err := q.isInTitle(ctx, s.view, s.state)
	if err != nil {
		return "", nil, err
	}
	if isInTitle {
		return InTitle, nil, nil
	}

	file, err = q.fileOf(ctx, s.view, s.state, isZope)
	if file == nil {
		return "", nil, err
	}
	return InFileName, file, nil
}

// mayBeInState returns false if an item can match only by its id. r is the record of the state x.
func (q Query) mayBeInState(v graph.View, r graph.Record, x graph.Value, isZope bool) bool {
	if q.isUIDOf(x) {
		return true
	}
	for _, title := range titlesOf(x) {
		text, _ := title.V.(string)
		if _, isLong := title.V.(*pickle.Long); isLong || q.isIn(graph.Text(text)) {
			return true
		}
	}
	return q.mayBeInFileName(v, r, x, isZope)
}
