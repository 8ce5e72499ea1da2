package finding

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAFindingListsAllOfItsFilesOrNone(t *testing.T) {
	s := newSite(t)
	stored := func(names ...string) []string {
		f := New(DamagedRepository, Broad, "subject", errors.New("the same problem")).WithFiles(names)
		require.NoError(t, s.open().Add(t.Context(), f))
		read, ok := s.open().Get(DamagedRepository)
		require.True(t, ok)
		return read.Files()
	}
	require.Equal(t, []string{"a", "log/b"}, stored("log/b", "a", "a"))
	require.Equal(t, []string{"a"}, stored("a"))

	var many []string
	for i := range 10000 {
		many = append(many, fmt.Sprint("blobs/00/", i))
	}
	require.Nil(t, stored(many...))
}
