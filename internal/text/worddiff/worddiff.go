// Package worddiff finds the words that differ between two texts.
//
//	segments := worddiff.Compare("a red car", "a blue car") // "a ", removed "red", added "blue", " car"
//	shown, isCut := worddiff.Shorten(segments)
//
// The result depends on the texts alone, and the time is about linear in their size. After very many edits, the
// changed segments may be longer than necessary. Words are those of Unicode's annex 29: each Chinese character is one,
// and a combining mark stays with its letter.
package worddiff

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/clipperhouse/uax29/v2/words"
)

// Segment is a piece of the old text, of the new text, or of both.
type Segment struct {
	Kind string `json:"segment_kind"`
	Text string `json:"segment_text"`
	// Omitted is the number of bytes after Text that belong to the segment too, and that Shorten has left out.
	Omitted int `json:"omitted_bytes,omitempty"`
}

// The kinds of a Segment.
const (
	Same    = "same"
	Removed = "removed"
	Added   = "added"
)

// Compare returns segments of which those that are not added make up before, and those that are not removed, after.
func Compare(before, after string) []Segment {
	all := aligner{budget: budget}
	var edits []Edit
	for _, coarse := range all.texts(before, after, sentenceSize) {
		edits = append(edits, all.words(before, after, coarse)...)
	}

	var segments []Segment
	add := func(kind, text string) {
		if text != "" {
			segments = append(segments, Segment{Kind: kind, Text: text})
		}
	}
	end := 0
	for _, e := range joinNear(edits, before) {
		add(Same, before[end:e.Start])
		add(Removed, before[e.Start:e.End])
		add(Added, after[e.NewStart:e.NewEnd])
		end = e.End
	}
	add(Same, before[end:])
	return segments
}

// maxRange is the size up to which the words of a changed range are aligned, in bytes. Each takes some memory.
const maxRange = 256 << 10

// words returns the edits within a changed range of two texts.
func (all *aligner) words(before, after string, e Edit) []Edit {
	if e.size() > maxRange {
		e = withoutEqualEnds(before, after, e)
	}
	if e.size() > maxRange {
		return []Edit{e}
	}

	edits := all.texts(before[e.Start:e.End], after[e.NewStart:e.NewEnd], wordSize)
	for i := range edits {
		edits[i] = edits[i].within(e)
	}
	return edits
}

// withoutEqualEnds narrows an edit to about a word before its first change, and after its last one.
func withoutEqualEnds(before, after string, e Edit) Edit {
	a := before[e.Start:e.End]
	b := after[e.NewStart:e.NewEnd]
	size := min(len(a), len(b))

	first, last := 0, 0
	for first < size && a[first] == b[first] {
		first++
	}
	for first+last < size && a[len(a)-1-last] == b[len(b)-1-last] {
		last++
	}

	first = len(head(a, max(first-maxWord, 0)))
	last = len(tail(a, max(last-maxWord, 0)))
	return Edit{e.Start + first, e.End - last, e.NewStart + first, e.NewEnd - last}
}

// texts aligns the tokens of two texts, and returns edits in bytes. size returns that of the first token of a text.
func (all *aligner) texts(before, after string, size func(string) int) []Edit {
	numbers := map[string]rune{}
	split := func(text string) (tokens []rune, offsets []int32) {
		offsets = []int32{0}
		for at := 0; at < len(text); {
			end := at + size(text[at:])
			tokens = append(tokens, numberOf(numbers, text[at:end]))
			offsets = append(offsets, int32(end))
			at = end
		}
		return tokens, offsets
	}
	a, inBefore := split(before)
	b, inAfter := split(after)

	edits := all.align(a, b, len(numbers))
	for i, e := range edits {
		edits[i] = Edit{int(inBefore[e.Start]), int(inBefore[e.End]), int(inAfter[e.NewStart]), int(inAfter[e.NewEnd])}
	}
	return edits
}

// sentenceSize returns the size of the first line, sentence or HTML element of a text, with the white space after it.
// Few of those occur twice, so they align the unchanged parts of two texts better than words do.
func sentenceSize(text string) int {
	isInEndTag := false
	for i, r := range text {
		rest := text[i:]
		isInEndTag = isInEndTag || strings.HasPrefix(rest, "</")
		if r != '\n' && r != '。' && !strings.HasPrefix(rest, ". ") && (r != '>' || !isInEndTag) {
			continue
		}

		rest = strings.TrimLeft(rest[utf8.RuneLen(r):], " \n")
		if next, _ := utf8.DecodeRuneInString(rest); !unicode.IsMark(next) {
			return len(text) - len(rest)
		}
	}
	return len(text)
}

// maxWord is the size at which a word is split, in bytes. So a changed segment begins near its first changed byte.
const maxWord = 64

func wordSize(text string) int {
	first := words.FromString(head(text, maxWord))
	first.Next()
	return max(len(first.Value()), 1)
}

// maxBridge is the size up to which unchanged text between two long edits counts as a part of them, in bytes.
const maxBridge = 12

// joinNear joins the edits between which only a space or a chance match lies, such as "the" in a rewritten sentence.
func joinNear(edits []Edit, before string) (joined []Edit) {
	for _, e := range edits {
		if len(joined) == 0 {
			joined = append(joined, e)
			continue
		}

		last := &joined[len(joined)-1]
		between := before[last.End:e.Start]
		isShort := len(between) <= maxBridge && 2*len(between) < min(last.size(), e.size())
		isChance := isShort && last.isReplacement() && e.isReplacement()
		if between == "" || between == " " || isChance {
			last.End = e.End
			last.NewEnd = e.NewEnd
		} else {
			joined = append(joined, e)
		}
	}
	return joined
}
