package browse

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestASafeNameIsNoPathOptionOrHiddenFile(t *testing.T) {
	for _, c := range []struct{ text, extension, want string }{
		{"café-1.2", ".html", "café-1.2.html"},
		{"", ".txt", "_.txt"},
		{"..", "", "%2E."},
		{"-rf", "", "%2Drf"},
		{"a/b\n", "./c", "a%2Fb%0A.%2Fc"},
		{strings.Repeat("a", 300), ".txt", strings.Repeat("a", maxName) + ".txt"},
	} {
		require.Equal(t, c.want, SafeFileName(c.text, c.extension))
	}
}
