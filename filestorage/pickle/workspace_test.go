package pickle

import (
	"fmt"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

// More strings and classes than a workspace has slots, so that some replace others.
func TestOutlinesOfOneWorkspaceDoNotAffectEachOther(t *testing.T) {
	var w Workspace
	var all []any
	for i := range 3 * sharedCount {
		name := fmt.Sprintf("n%05d", i/2)
		one, err := w.Outline([]byte("(U\x06"+name+"q\x00cm\n"+name+"\nh\x00t."), 1, math.MaxInt)
		require.NoError(t, err)
		all = append(all, one[0])

		_, err = w.Outline([]byte("N(h\x00"), 1, math.MaxInt)
		require.ErrorIs(t, err, ErrNotPlain, "the memo is that of the last pickle")
	}

	for i, got := range all {
		name := fmt.Sprintf("n%05d", i/2)
		require.Equal(t, Tuple{name, Global("m." + name), name}, got)
	}
}
