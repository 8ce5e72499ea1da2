package content

import (
	"slices"
	"strings"

	"zodbrepl/filestorage/pickle"
	"zodbrepl/restore/browse/graph"
)

// AllFiles returns Files, and then Listed.
func (it *Item) AllFiles() []File { return slices.Concat(it.Files, it.Listed) }

// Field returns one of Fields, or a file that AllFiles leaves out.
func (it *Item) Field(name string) (f File, ok bool) {
	for f := range it.Fields {
		if f.Field == name {
			return f, true
		}
	}
	for _, f := range it.spare {
		if f.Field == name {
			return f, true
		}
	}
	return f, false
}

// Fields iterates over the files, and then over the other attributes that are strings, or dicts or lists with a
// sentence. Those are written as JSON.
func (it *Item) Fields(yield func(File) bool) {
	for _, f := range it.AllFiles() {
		if !yield(f) {
			return
		}
	}
	for _, a := range it.Attributes {
		f, ok := it.plainField(a)
		if ok && !yield(f) {
			return
		}
	}
}

func (it *Item) plainField(a Attribute) (File, bool) {
	if slices.ContainsFunc(it.Files, func(f File) bool { return f.Field == a.Name }) {
		return File{}, false
	}
	size, isString := a.Size()
	if isString {
		return File{Field: a.Name, Size: size, data: a.Value}, true
	}
	return jsonFile(a.Name, a.Value), !strings.HasPrefix(a.Name, "_") && hasSentence(a.Value)
}

// OtherTexts returns the public attributes but the title that have a sentence, and are no file. Field returns each.
func (it *Item) OtherTexts() (names []string) {
	for _, a := range it.Attributes {
		_, isField := it.plainField(a)
		if isField && a.Name != "title" && !strings.HasPrefix(a.Name, "_") && hasSentence(a.Value) {
			names = append(names, a.Name)
		}
	}
	return names
}

// HasEmptyText reports whether the item is a page of Plone in which nobody has written more than a title.
func (it *Item) HasEmptyText() bool {
	text, hasText := it.Item("text")
	_, hasBlocks := it.Item(blocksField)
	isPage := hasText && text.V == nil || !hasText && (hasBlocks || it.Type() == "Document")
	return it.isOfPlone() && isPage && it.OtherTexts() == nil
}

// minSentence is how many words, or letters of a script without spaces, distinguish a text from a name.
const minSentence = 3

// hasSentence reports whether a value is a text, or has one within its dicts and lists.
func hasSentence(x graph.Value) bool {
	found := isSentence(x.V)
	new(pickle.Finder).Walk(x.V, func(v any) (looksInside bool) {
		o, _ := v.(*pickle.Object)
		if o == nil || o.Class != "dict" && o.Class != "list" {
			return false
		}
		found = found || slices.ContainsFunc(o.Items, isSentence) || slices.ContainsFunc(o.Elements, isSentence)
		return !found
	})
	return found
}

func isSentence(value any) bool {
	_, isLong := value.(*pickle.Long)
	text, _ := value.(string)
	breaks := 0
	for _, r := range strings.TrimSpace(text) {
		if isOnlyInProse(r) {
			breaks++
		}
	}
	return isLong || breaks+1 >= minSentence
}
