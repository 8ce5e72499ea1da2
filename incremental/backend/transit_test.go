package backend_test

import (
	"crypto/sha256"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
)

func TestANameInTransitLeadsBackToItsFile(t *testing.T) {
	want := sha256.Sum256([]byte("content"))
	for _, file := range []string{"2024-03-01-10-30-00.fsz", "log/00001-0000000042", "x"} {
		name, sum := backend.FinalName(backend.TransitName(file, want, "0123456789abcdef"))
		require.Equal(t, file, name)
		require.Equal(t, want, sum)
	}
	for _, other := range []string{"", "standby/id", "names/" + strings.Repeat("a", 64) + ".dropped",
		"blobs/01/0000000000000001.03f1a2b3c4d5e6f7", "x." + strings.Repeat("a", 81), strings.Repeat(".", 100),
		backend.TransitName("x", want, "0123456789abcdeg")} {
		name, sum := backend.FinalName(other)
		require.Equal(t, other, name)
		require.Zero(t, sum)
	}
}
