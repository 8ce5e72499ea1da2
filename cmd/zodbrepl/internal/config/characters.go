package config

import (
	"fmt"
	"sort"
	"strings"
	"unicode"
	"unicode/utf8"

	"zodbrepl/internal/fault"
)

// isInvisible reports whether a character looks like a space or like nothing, but is text for YAML.
func isInvisible(r rune) bool { return r > unicode.MaxASCII && unicode.In(r, unicode.Zs, unicode.Cf) }

func describe(invisible rune) string {
	if invisible == '\u00a0' {
		return "a no-break space (U+00A0)"
	}
	return fmt.Sprintf("an invisible character (%U)", invisible)
}

// AsSeen returns a text as a person sees it: with ordinary spaces, and without the characters that have no width.
func AsSeen(text string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case !isInvisible(r):
			return r
		case unicode.IsSpace(r):
			return ' '
		}
		return -1
	}, text)
}

// Invisible describes an invisible character at either end of a value, or before what was meant as a comment. It
// returns "" if there is none.
func Invisible(value string) string {
	for at, r := range value {
		if isInvisible(r) {
			if rest := value[at+utf8.RuneLen(r):]; at == 0 || rest == "" || rest[0] == '#' {
				return describe(r)
			}
		}
	}
	return ""
}

// blameCharacter returns a better error than that of parse, if an editor or a web page has caused it.
func blameCharacter(path, text string, err error, parse func(text string) error) error {
	wrong := func(at int, what string) *fault.Error {
		line := text[strings.LastIndexByte(text[:at], '\n')+1 : at]
		return fault.New(fault.Usage, "%s:%d:%d: %s", path, 1+strings.Count(text[:at], "\n"),
			1+utf8.RuneCountInString(line), what)
	}
	var invisible []int
	for at, r := range text {
		switch {
		case r == 0, r == utf8.RuneError && !strings.HasPrefix(text[at:], "\ufffd"):
			return wrong(at, "the file is not in UTF-8").Remedy("save it as UTF-8, or remove the character there")
		case unicode.IsControl(r) && !strings.ContainsRune("\t\r\n\u0085", r):
			return wrong(at, fmt.Sprintf("the line has the control character %U", r)).Remedy("remove it")
		case isInvisible(r):
			invisible = append(invisible, at)
		}
	}
	if at := strings.Index("\n"+text, "\n```"); at >= 0 {
		return wrong(at, "the line is a code fence of Markdown").Remedy("remove the lines that begin with ```")
	}
	// Those in comments and values are harmless. The cause is the first one whose replacement changes the result.
	i := sort.Search(len(invisible), func(i int) bool {
		_, size := utf8.DecodeRuneInString(text[invisible[i]:])
		end := invisible[i] + size
		other := parse(AsSeen(text[:end]) + text[end:])
		return other == nil || other.Error() != err.Error()
	})
	if i == len(invisible) {
		return err
	}
	r, _ := utf8.DecodeRuneInString(text[invisible[i]:])
	return wrong(invisible[i], "the line has "+describe(r)).
		Remedy("type the line again, with ordinary spaces: text from a web page may have such characters")
}
