package repository

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDatLines(t *testing.T) {
	sum := strings.Repeat("ab", 16)
	for _, tt := range []struct {
		name, text string
		want       Dat
		torn       bool
		err        string
	}{
		{"nothing", "", nil, false, ""},
		{"ours", "x.fsz 0 10 " + sum + "\n", Dat{{"x.fsz", 0, 10, sum}}, false, ""},
		{"a path", "/a/b/x.fsz 0 10 " + sum + "\n", Dat{{"x.fsz", 0, 10, sum}}, false, ""},
		{"a path with spaces", "/a b/c  1 2/x.fsz 0 10 " + sum + "\n", Dat{{"x.fsz", 0, 10, sum}}, true, ""},
		{"a path of Windows", `C:\a b\x.fsz 0 10 ` + sum + "\r\n", Dat{{"x.fsz", 0, 10, sum}}, true, ""},
		{"a path without a name", "/a/ 0 10 " + sum + "\n", nil, false, "line 1"},
		{"a carriage return", "x.fsz 0 10 " + sum + "\r\n", Dat{{"x.fsz", 0, 10, sum}}, false, ""},
		{"a last line without its end", "x.fsz 0 10 " + sum, Dat{{"x.fsz", 0, 10, sum}}, true, ""},
		{"a last line cut in the md5", "x.fsz 0 10 " + sum + "\ny.deltafsz 10 20 abab",
			Dat{{"x.fsz", 0, 10, sum}}, true, ""},
		{"a last line cut in the end", "x.fsz 0 10 " + sum + "\ny.deltafsz 10 2", Dat{{"x.fsz", 0, 10, sum}},
			true, ""},
		{"a bad line in the middle", "x.fsz 0 10 " + sum + "\nrubbish\ny.deltafsz 10 20 " + sum + "\n", nil, false,
			"line 2"},
		{"a negative start", "x.fsz -1 10 " + sum + "\n", nil, false, "line 1"},
		{"an end before the start", "x.fsz 10 9 " + sum + "\n", nil, false, "line 1"},
		{"an empty line", "\n", nil, false, "line 1"},
		{"a huge number", "x.fsz 0 99999999999999999999 " + sum + "\n", nil, false, "line 1"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			lines, torn, err := parseDat(strings.NewReader(tt.text), 1000)
			if tt.err != "" {
				require.ErrorContains(t, err, tt.err)
				return
			}
			require.NoError(t, err)
			require.Equal(t, tt.want, lines)
			require.Equal(t, tt.torn, torn)
			again, torn, err := parseDat(bytes.NewReader(lines.Bytes()), 1000)
			require.NoError(t, err)
			require.False(t, torn)
			require.Equal(t, lines, again)
		})
	}
}
