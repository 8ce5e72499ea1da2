package worddiff

import (
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"zodbrepl/internal/testing/testkit"
)

func marked(segments []Segment) string {
	var text strings.Builder
	for _, s := range segments {
		if s.Omitted > 0 {
			s.Text += "…"
		}
		fmt.Fprintf(&text, map[string]string{Same: "%s", Removed: "[-%s-]", Added: "{+%s+}"}[s.Kind], s.Text)
	}
	return text.String()
}

func TestWholeWordsAreMarked(t *testing.T) {
	for _, c := range []struct{ before, after, want string }{
		{"a red car", "a read car", "a [-red-]{+read+} car"},
		{"a big red car", "a small blue car", "a [-big red-]{+small blue+} car"},
		{"a b", "c d", "[-a b-]{+c d+}"},
		{"one two", "one  two", "one[- -]{+  +}two"},
		{"<p>a word</p>", "<p>a <b>word</b></p>", "<p>a {+<b>+}word{+</b>+}</p>"},
		{"今天天气很好。明天下雨。", "今天天气很差。明天下雨。", "今天天气很[-好-]{+差+}。明天下雨。"},
		{"un cafe noir", "un cafe\u0301 noir", "un [-cafe-]{+cafe\u0301+} noir"},
		{"x = 1\ny = 2\n", "x = 1\nz = 3\ny = 2\n", "x = 1\n{+z = 3\n+}y = 2\n"},
		{"", "new", "{+new+}"},
	} {
		require.Equal(t, c.want, marked(Compare(c.before, c.after)))
	}
}

// requireCovers checks that segments make up one of the texts, which is that without the segments of a kind.
func requireCovers(t require.TestingT, text string, segments []Segment, without string) {
	for _, s := range segments {
		if s.Kind != without {
			require.True(t, strings.HasPrefix(text, s.Text))
			text = text[len(s.Text)+s.Omitted:]
		}
	}
	require.Empty(t, text)
}

func TestTheSegmentsMakeUpBothTexts(t *testing.T) {
	pieces := []string{" ", " ", "\n", ". ", "a", "the", "word", "<p>", "</p>", "。", "世", "界", "\u0301", "\u202e",
		"\x1b[2J", "👩‍👩‍👧", "\xff", "\xe4\xb8", strings.Repeat("x", 70), strings.Repeat("many words ", 400)}
	text := rapid.SliceOfN(rapid.SampledFrom(pieces), 0, 60)
	testkit.Check(t, 300, func(t *rapid.T) {
		var before, after string
		for range rapid.IntRange(1, 8).Draw(t, "edits") {
			same := strings.Join(text.Draw(t, "same"), "")
			before += same + strings.Join(text.Draw(t, "removed"), "")
			after += same + strings.Join(text.Draw(t, "added"), "")
		}
		if rapid.Bool().Draw(t, "is valid") {
			before = strings.ToValidUTF8(before, "")
			after = strings.ToValidUTF8(after, "")
		}

		all := Compare(before, after)
		shown, isCut := Shorten(all)
		for _, segments := range [][]Segment{all, shown} {
			requireCovers(t, before, segments, Added)
			requireCovers(t, after, segments, Removed)
		}

		size, hidesChange := 0, false
		for _, s := range shown {
			size += len(s.Text)
			hidesChange = hidesChange || s.Kind != Same && s.Omitted > 0
			require.True(t, utf8.ValidString(s.Text) || !utf8.ValidString(before+" "+after), "%q", s.Text)
		}
		require.Equal(t, hidesChange, isCut)
		require.Less(t, size, MaxShown+3*MaxSegment)
	})
}

// The library alone ends after 100 edits, and takes all between for one.
func TestManyEditsStaySmall(t *testing.T) {
	for name, c := range map[string]struct{ before, after string }{
		"a name is replaced throughout": {"Acme sells part %d. ", "Zenith sells part %d. "},
		"common words change places":    {"left then a long way right %d ", "right then a long way left %d "},
	} {
		var before, after string
		for i := range 500 {
			before += fmt.Sprintf(c.before, i)
			after += fmt.Sprintf(c.after, i)
		}
		removed := 0
		for _, s := range Compare(before, after) {
			if s.Kind == Removed {
				removed += len(s.Text)
			}
		}
		require.Less(t, removed, len(before)/3, name)
	}
}

func TestTheWorkOfAComparisonIsBounded(t *testing.T) {
	a := []rune(strings.Repeat("\x00\x00\x01", 5000))
	b := []rune(strings.Repeat("\x01\x01\x00", 5000))
	all := aligner{budget: 100_000}
	edits := all.align(a, b, 2)
	require.GreaterOrEqual(t, all.budget, 0)
	require.Less(t, len(edits), 1000, "the rest is one edit")
}

func TestAChangeKeepsALittleContext(t *testing.T) {
	filler := strings.Repeat("some filler ", 1000)
	shown, isCut := Shorten(Compare(filler+"old "+filler, filler+"new "+filler))
	require.False(t, isCut)
	require.Regexp(t, `^… (some |filler ){5,12}\[-old-\]\{\+new\+\} (some |filler ){5,12}…$`, marked(shown))

	letters := strings.Repeat("x", 100_000)
	shown, _ = Shorten(Compare(letters+"a", letters+"b"))
	require.Regexp(t, `^…x+\[-x*a-\]\{\+x*b\+\}$`, marked(shown))
}

func TestAHugeLineIsNarrowedToItsChange(t *testing.T) {
	half := strings.Repeat("世界 word ", maxRange/10)
	before, after := half+"red "+half, half+"read "+half
	shown, _ := Shorten(Compare(before, after))
	require.Regexp(t, `^…[^[]+ \[-red-\]\{\+read\+\} [^[]+…$`, marked(shown))
	requireCovers(t, before, shown, Added)
	requireCovers(t, after, shown, Removed)

	require.Len(t, Compare("a "+half+"b", "c "+half+"d"), 2, "the words of such a range would take too much memory")
}
