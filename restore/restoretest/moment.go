package restoretest

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage/moment"
	"zodbrepl/incremental/catalog"
)

// Moment returns the moment of a tid or a time.
func Moment(t testing.TB, text string) catalog.Moment {
	t.Helper()
	v, err := moment.ParseBound(text, time.Now().UTC())
	require.NoError(t, err)
	return catalog.MomentOf(v)
}
