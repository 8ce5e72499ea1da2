package pickle

import (
	"strconv"
	"strings"
	"unicode/utf8"
)

// unescape returns the value of the argument of OpString or OpUnicode, which are the strings of protocol 0. It keeps
// an escape that it does not know.
func unescape(op byte, arg []byte) string {
	text := string(arg)
	if op == OpString && len(text) >= 2 {
		text = text[1 : len(text)-1] // the quotes
	}

	var value []byte
	for text != "" {
		char, size := firstEscaped(op, text)
		if op == OpUnicode {
			value = utf8.AppendRune(value, char)
		} else {
			value = append(value, byte(char))
		}
		text = text[size:]
	}
	return string(value)
}

// firstEscaped returns the first character of such an argument, and its size there. OpString has the escapes of a
// Python literal. OpUnicode is Latin-1, and has only those with a u.
func firstEscaped(op byte, text string) (char rune, size int) {
	isWide := strings.HasPrefix(text, `\u`) || strings.HasPrefix(text, `\U`)
	if text[0] != '\\' || len(text) == 1 || isWide != (op == OpUnicode) {
		return rune(text[0]), 1
	}

	char, _, rest, err := strconv.UnquoteChar(text, text[1]) // accepts either escaped quote
	if err != nil {
		return '\\', 1
	}
	return char, len(text) - len(rest)
}
