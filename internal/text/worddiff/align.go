package worddiff

import "github.com/aymanbagabas/go-udiff/lcs"

// Edit replaces a range of the old sequence with a range of the new one. One of the ranges may be empty.
type Edit struct{ Start, End, NewStart, NewEnd int }

func (e Edit) size() int { return max(e.End-e.Start, e.NewEnd-e.NewStart) }

func (e Edit) isReplacement() bool { return e.Start < e.End && e.NewStart < e.NewEnd }

// within converts an edit of the ranges of outer to one of the whole sequences.
func (e Edit) within(outer Edit) Edit {
	return Edit{outer.Start + e.Start, outer.Start + e.End, outer.NewStart + e.NewStart, outer.NewStart + e.NewEnd}
}

// Align returns the edits that make after of before, in their order.
func Align[T comparable](before, after []T) []Edit {
	numbers := map[T]rune{}
	numbered := func(elements []T) (tokens []rune) {
		for _, element := range elements {
			tokens = append(tokens, numberOf(numbers, element))
		}
		return tokens
	}
	a := numbered(before)
	b := numbered(after)

	all := aligner{budget: budget}
	return all.align(a, b, len(numbers))
}

// numberOf numbers the distinct tokens from 0.
func numberOf[T comparable](numbers map[T]rune, token T) rune {
	n, ok := numbers[token]
	if !ok {
		n = rune(len(numbers))
		numbers[token] = n
	}
	return n
}

// libraryEdits is the number of removed and added tokens after which the library stops. It has then aligned the
// beginning and the end, and returns the middle as one edit.
const libraryEdits = 100

// budget is how many tokens one comparison passes to the library again, to align such middles.
const budget = 4 << 20

type aligner struct{ budget int }

// align returns the edits between two sequences of numbers that are less than count. It hides the tokens that only one
// sequence has from the library: they cannot match, and would use up its edits.
func (all *aligner) align(a, b []rune, count int) (edits []Edit) {
	sharedA, inA := shared(a, b, count)
	sharedB, inB := shared(b, a, count)

	var next Edit // it begins after the last match
	endAt := func(i, j int) {
		if next.Start < i || next.NewStart < j {
			edits = append(edits, Edit{next.Start, i, next.NewStart, j})
		}
		next = Edit{Start: i + 1, NewStart: j + 1}
	}
	var previous Edit
	for _, e := range append(all.diff(sharedA, sharedB), Edit{Start: len(sharedA)}) {
		for k := range e.Start - previous.End {
			endAt(int(inA[previous.End+k]), int(inB[previous.NewEnd+k]))
		}
		previous = e
	}
	endAt(len(a), len(b))
	return edits
}

// shared returns the tokens that other has too, and their indexes.
func shared(tokens, other []rune, count int) (kept []rune, indexes []int32) {
	isInOther := make([]bool, count)
	for _, token := range other {
		isInOther[token] = true
	}

	kept = make([]rune, 0, len(tokens))
	indexes = make([]int32, 0, len(tokens))
	for i, token := range tokens {
		if isInOther[token] {
			kept = append(kept, token)
			indexes = append(indexes, int32(i))
		}
	}
	return kept, indexes
}

// diff calls the library, and again for each range at which that may have stopped.
func (all *aligner) diff(a, b []rune) (edits []Edit) {
	for _, d := range lcs.DiffRunes(a, b) {
		e := Edit{d.Start, d.End, d.ReplStart, d.ReplEnd}
		removed := a[e.Start:e.End]
		added := b[e.NewStart:e.NewEnd]
		size := len(removed) + len(added)

		isSmaller := size < len(a)+len(b)
		mayMatch := len(removed) > 0 && len(added) > 0 && len(a)+len(b) > libraryEdits
		if !isSmaller || !mayMatch || size > all.budget {
			edits = append(edits, e)
			continue
		}

		all.budget -= size
		for _, inner := range all.diff(removed, added) {
			edits = append(edits, inner.within(e))
		}
	}
	return edits
}
