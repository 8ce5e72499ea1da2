package standby_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

func TestAPromotionBringsTheBlobsOfWhatItAppliesAlsoWithoutAState(t *testing.T) {
	for _, hasState := range []bool{false, true} {
		p := restoretest.NewPair(t)
		p.Grow(2)
		p.StepBlobs(5001)
		_, err := p.Watch(p.WithBlobs)
		require.NoError(t, err)
		p.StepBlobs(5002)
		given := filepath.Join(p.Dir, "not the one that watch has filled")
		if !hasState {
			require.NoError(t, os.Remove(node.StatePath(p.Data)))
			given = p.Blobs()
		}
		res, err := p.Promote(func(o *standby.PromoteOptions) { o.Blobs = given })
		require.NoError(t, err)
		require.Len(t, p.NamedBlobs(), 2)
		p.RequireBlobs()
		require.Equal(t, p.Blobs(), res.Blobs.Directory)
		require.EqualValues(t, 2, res.BlobCheck.Found)
	}
}
