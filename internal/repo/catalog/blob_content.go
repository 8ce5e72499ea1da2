package catalog

import (
	"context"
	"slices"

	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/repository"
)

// DescribeBlobs adds to sorted blobs what the repository records of their content. It reads the lists of one chain,
// and those of all if that leaves a blob unknown. The state of a blob that no list has is blob.Elsewhere.
func (c *Catalog) DescribeBlobs(ctx context.Context, chain []repository.Increment, blobs []blob.Blob) error {
	isUnknown := func(b blob.Blob) bool { return b.State != blob.Stored }
	for i := range blobs {
		blobs[i].State = blob.Elsewhere
	}
	read := func(incs []repository.Increment) error {
		for b, err := range repository.AllBlobs(ctx, c.Repo.Source(), incs) {
			if err != nil {
				return err
			}
			i, found := slices.BinarySearchFunc(blobs, b.ID, blob.Blob.Compare)
			if found && isUnknown(blobs[i]) {
				blobs[i] = b
			}
		}
		return nil
	}
	if len(blobs) == 0 {
		return nil
	}
	if err := read(chain); err != nil || !slices.ContainsFunc(blobs, isUnknown) {
		return err
	}
	all, err := c.WithBlobs(ctx, c.Chains)
	if err != nil {
		return err
	}
	return read(all)
}
