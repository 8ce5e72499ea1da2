// Package fold compares texts as a person who searches does: whatever their case, accents and spacing.
//
//	strings.Contains(fold.Text("Straße  der Ærø"), fold.Text("STRASSE der aero")) // true
//
// Marks that make another letter or syllable stay, such as those of Japanese, Thai and the scripts of India.
package fold

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/cases"
	"golang.org/x/text/unicode/norm"
)

// accents are the marks that people leave out when they type: those of Latin, Greek and Cyrillic letters, and the
// vowel points of Hebrew and Arabic.
var accents = &unicode.RangeTable{R16: []unicode.Range16{
	{Lo: 0x0300, Hi: 0x036f, Stride: 1},
	{Lo: 0x0591, Hi: 0x05c7, Stride: 1},
	{Lo: 0x064b, Hi: 0x065f, Stride: 1},
	{Lo: 0x0670, Hi: 0x0670, Stride: 1},
	{Lo: 0x1ab0, Hi: 0x1aff, Stride: 1},
	{Lo: 0x1dc0, Hi: 0x1dff, Stride: 1},
	{Lo: 0xfe00, Hi: 0xfe0f, Stride: 1}, // variation selectors
	{Lo: 0xfe20, Hi: 0xfe2f, Stride: 1},
}}

// Text returns the form in which a text is compared. It has single spaces, and none at its ends.
func Text(text string) string {
	if isASCII(text) {
		return singleSpaced(strings.ToLower(text))
	}

	var b strings.Builder
	for _, r := range cases.Fold().String(norm.NFKD.String(text)) {
		if plain := plainSpelling(r); plain != "" {
			b.WriteString(plain)
		} else if !isIgnored(r) {
			b.WriteRune(r)
		}
	}
	return singleSpaced(norm.NFC.String(b.String())) // a syllable must not match the beginning of another
}

func isASCII(text string) bool {
	for i := range len(text) {
		if text[i] >= utf8.RuneSelf {
			return false
		}
	}
	return true
}

// isIgnored reports whether a character is an accent, or invisible like a soft hyphen.
func isIgnored(r rune) bool {
	return unicode.Is(accents, r) && unicode.Is(unicode.Mn, r) || unicode.Is(unicode.Cf, r)
}

// plainSpelling returns what people type for a character that Unicode does not decompose, "" for any other.
func plainSpelling(r rune) string {
	switch r {
	case 'æ':
		return "ae"
	case 'œ':
		return "oe"
	case 'þ':
		return "th"
	case 'đ', 'ð':
		return "d"
	case 'ħ':
		return "h"
	case 'ı':
		return "i"
	case 'ł':
		return "l"
	case 'ø':
		return "o"
	case 'ŧ':
		return "t"
	case '‘', '’', 'ʼ':
		return "'"
	case '“', '”', '„':
		return `"`
	case '‐', '–', '—':
		return "-"
	}
	return ""
}

func singleSpaced(text string) string {
	if !strings.ContainsFunc(text, unicode.IsSpace) {
		return text
	}
	return strings.Join(strings.Fields(text), " ")
}
