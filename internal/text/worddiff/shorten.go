package worddiff

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// The sizes of what Shorten keeps, in bytes.
const (
	contextSize = 60       // of the unchanged text on each side of a change
	MaxSegment  = 4 << 10  // of a removed or added segment
	MaxShown    = 16 << 10 // of all segments; the last change may exceed it
)

// Shorten leaves out the unchanged text that is far from a change. isCut reports that it has left out changed text
// too. With their omitted bytes, the segments still cover both texts.
func Shorten(segments []Segment) (shown []Segment, isCut bool) {
	size := 0
	for i, s := range segments {
		isLast := i == len(segments)-1
		if s.Kind == Same && !isLast && size >= MaxShown {
			return append(shown, omit(segments[i:])...), true
		}

		parts := []Segment{s.cutTo(head(s.Text, MaxSegment))}
		if s.Kind == Same {
			parts = context(s, i > 0, !isLast)
		} else if parts[0].Omitted > 0 {
			isCut = true
		}
		for _, part := range parts {
			size += len(part.Text)
		}
		shown = append(shown, parts...)
	}
	return shown, isCut
}

func (s Segment) cutTo(beginning string) Segment {
	return Segment{s.Kind, beginning, len(s.Text) - len(beginning)}
}

// omit returns segments without text that cover the given ones.
func omit(segments []Segment) []Segment {
	removed := Segment{Kind: Removed}
	added := Segment{Kind: Added}
	for _, s := range segments {
		if s.Kind != Added {
			removed.Omitted += len(s.Text)
		}
		if s.Kind != Removed {
			added.Omitted += len(s.Text)
		}
	}
	return []Segment{removed, added}
}

// context returns the ends of an unchanged segment that touch a change, in whole words if they have spaces.
func context(s Segment, isAfterChange, isBeforeChange bool) []Segment {
	var first, last string
	if isAfterChange {
		first = head(s.Text, contextSize)
		if space := strings.LastIndexAny(first, " \n"); space > contextSize/2 {
			first = first[:space+1]
		}
	}
	if isBeforeChange {
		last = tail(s.Text, contextSize)
		if space := strings.IndexAny(last, " \n"); space >= 0 && space < contextSize/2 {
			last = last[space:]
		}
	}

	switch {
	case len(s.Text)-len(first)-len(last) < contextSize/2:
		return []Segment{s}
	case last == "":
		return []Segment{s.cutTo(first)}
	}
	s.Text = strings.TrimSuffix(s.Text, last)
	return []Segment{s.cutTo(first), {Kind: Same, Text: last}}
}

// head returns at most the first size bytes of a text.
func head(text string, size int) string { return text[:boundary(text, min(size, len(text)))] }

// tail returns about the last size bytes of a text.
func tail(text string, size int) string { return text[boundary(text, max(len(text)-size, 0)):] }

// maxCharacter is the size of a letter with its combining marks that is kept in one piece, in bytes.
const maxCharacter = 24

// boundary returns the last offset up to at which neither splits a character nor takes a mark from its letter.
func boundary(text string, at int) int {
	if at == len(text) {
		return at
	}
	for i := at; i >= max(at-maxCharacter, 0); i-- {
		r, _ := utf8.DecodeRuneInString(text[i:])
		if utf8.RuneStart(text[i]) && !unicode.IsMark(r) {
			return i
		}
	}

	for i := at; i >= max(at-utf8.UTFMax, 0); i-- {
		if utf8.RuneStart(text[i]) {
			return i
		}
	}
	return at
}
