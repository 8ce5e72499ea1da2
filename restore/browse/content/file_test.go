package content

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnExtensionComesFromTheNameOrElseTheMediaType(t *testing.T) {
	for _, c := range []struct{ name, mediaType, want string }{
		{"report.odt", "application/pdf", ".odt"},
		{"report.final-version", "application/pdf", ".pdf"},
		{"", "text/html; charset=utf-8", ".html"},
		{"report.", "application/octet-stream", ""},
	} {
		require.Equal(t, c.want, File{Name: c.name, MediaType: c.mediaType}.Extension(), "%v", c)
	}
	require.True(t, File{Name: "photo.JPEG"}.HasExtension(".jpg"))
	require.False(t, File{}.HasExtension(""))
}
