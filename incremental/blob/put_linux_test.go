package blob

import (
	"context"
	"io"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// fickle has blobs of which each read returns other bytes.
type fickle struct{}

func (fickle) OpenBlob(context.Context, ID) (io.ReadCloser, error) {
	return os.Open("/proc/sys/kernel/random/uuid")
}

func TestANewBlobIsNotStoredIfTwoReadsDiffer(t *testing.T) {
	tree := openTree(t, t.TempDir(), Store)
	_, err := collect(tree.Put(t.Context(), Each(unread(blobsOf(1))), fickle{}, Options{}))
	require.ErrorContains(t, err, "two reads of")
	require.ErrorAs(t, err, new(*ReadError))
	require.Empty(t, files(t, tree))
}
