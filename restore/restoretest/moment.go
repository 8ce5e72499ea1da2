package restoretest

import (
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage/moment"
	"zodbrepl/incremental/catalog"
)

// Moment returns the moment of a tid or a time.
func Moment(t require.TestingT, text string) catalog.Moment {
	v, err := moment.ParseBound(text, time.Now().UTC())
	require.NoError(t, err)
	return catalog.MomentOf(v)
}
