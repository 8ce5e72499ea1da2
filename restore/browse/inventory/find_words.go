package inventory

import (
	"net/url"
	"slices"
	"strings"

	"zodbrepl/internal/text/fold"
	"zodbrepl/restore/browse/graph"
)

// word is a folded word of a query.
type word struct {
	text    string
	decoded string // text without the escapes of an address; "": it has none
}

func (w word) isIn(folded string) bool {
	return strings.Contains(folded, w.text) || w.decoded != "" && strings.Contains(folded, w.decoded)
}

// words must all occur in the names of an item, in any order.
type words []word

func splitWords(text string) (all words) {
	for _, field := range strings.Fields(fold.Text(graph.Text(text))) {
		w := word{text: field}
		decoded, err := url.PathUnescape(field)
		if err == nil && decoded != field {
			w.decoded = fold.Text(graph.Text(decoded))
		}
		all = append(all, w)
	}
	return all
}

// notIn returns the words that a name does not contain.
func (all words) notIn(name string) words {
	folded := fold.Text(name)
	return slices.DeleteFunc(slices.Clone(all), func(w word) bool { return w.isIn(folded) })
}

// wordSet has a bit for each of the first words of a query. It takes one byte for each object of the database, so
// further words are compared only for the candidates.
type wordSet uint8

const wordSetSize = 8

// fullSet returns the set of an item that may have all words.
func (all words) fullSet() wordSet { return wordSet(1<<min(len(all), wordSetSize) - 1) }

// setIn returns the words that a name contains.
func (all words) setIn(name string) (found wordSet) {
	folded := fold.Text(name)
	for i, w := range all[:min(len(all), wordSetSize)] {
		if w.isIn(folded) {
			found |= 1 << i
		}
	}
	return found
}

// spellingsOfID returns an id, and also its unescaped form if it has a slash. No word spans both.
func spellingsOfID(id string) string {
	if !strings.Contains(id, "%2F") {
		return id
	}
	return id + " " + strings.ReplaceAll(id, "%2F", "/")
}
