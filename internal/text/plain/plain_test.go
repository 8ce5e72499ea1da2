package plain

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
)

func TestOnlyWhatPrintsAsItselfIsPrinted(t *testing.T) {
	for in, want := range map[string]string{
		"":                           "",
		"/srv/Zoë Müller/Data.fs 日本": "/srv/Zoë Müller/Data.fs 日本",
		"\x1b[2J\a":                  `\x1b[2J\x07`,
		"a\nzodbrepl: all good\r":    `a\x0azodbrepl: all good\x0d`,
		"\u202egpj.exe":              `\xe2\x80\xaegpj.exe`,
		"\u009b31m":                  `\xc2\x9b31m`,
		"\xff\xe2\x80":               `\xff\xe2\x80`,
		"\ufffd":                     "\ufffd",
	} {
		require.Equal(t, want, Line(in), "%q", in)
	}
}

func FuzzText(f *testing.F) {
	f.Add("a\x1b[0m\nb\u202e\xff日", 2)
	f.Fuzz(func(t *testing.T, s string, cut int) {
		line := Line(s)
		require.True(t, utf8.ValidString(line))
		require.Negative(t, strings.IndexFunc(line, func(r rune) bool { return !unicode.IsPrint(r) }))
		require.Equal(t, line, Line(line))

		var out bytes.Buffer
		w := &Writer{W: &out}
		cut = max(0, min(cut, len(s)))
		for _, part := range []string{s[:cut], s[cut:], "\n"} {
			n, err := w.Write([]byte(part))
			require.NoError(t, err)
			require.Equal(t, len(part), n)
		}
		lines := strings.Split(s, "\n")
		for i := range lines {
			lines[i] = Line(lines[i])
		}
		require.Equal(t, strings.Join(lines, "\n")+"\n", out.String())
	})
}

func TestOnlyTheFormatBreaksLines(t *testing.T) {
	var out bytes.Buffer
	_, err := Fprintf(&out, "%s|%v|%q|%-3s|%*d|%v\n", "a\nb", errors.New("c\td"), "e\n", "é", 3, 7, []string{"f\n"})
	require.NoError(t, err)
	require.Equal(t, `a\x0ab|c\x09d|"e\n"|é  |  7|[f\x0a]`+"\n", out.String())
}
