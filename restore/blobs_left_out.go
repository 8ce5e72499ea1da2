package restore

import (
	"context"

	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// isUndecided reports whether nobody has said where the blobs belong, or that other means bring them.
func (o BlobOptions) isUndecided() bool { return o.Directory == "" && !o.None }

// refuseListedBlobs refuses a recovery that would leave out blobs, as far as the blob lists show that, before it reads
// an increment. bringBlobs refuses the others, such as those of a chain that repozo has made.
func refuseListedBlobs(ctx context.Context, r *recovery) error {
	if !r.Blobs.isUndecided() || r.Output == "" && r.Stdout == nil {
		return nil
	}
	for _, inc := range r.increments {
		for b, err := range repository.Blobs(ctx, r.Source, inc) {
			if err != nil {
				break
			}
			if r.At.TID == 0 || b.TID <= r.At.TID {
				return blobsLeftOut(r.RecoverOptions, "refers").Keeping("nothing was written")
			}
		}
	}
	return nil
}

// refuseNamedBlobs refuses a recovery that would leave out the blobs of the transactions that it has read.
func refuseNamedBlobs(r *recovery) error {
	if !r.Blobs.isUndecided() || r.named.Len() == 0 && !r.named.Transformed() {
		return nil
	}
	refers := "refers"
	if r.named.Len() == 0 {
		refers = "has transformed records, which may refer"
	}
	if r.Stdout != nil {
		return blobsLeftOut(r.RecoverOptions, refers).Keeping("the Data.fs on standard output is complete")
	}
	return blobsLeftOut(r.RecoverOptions, refers).Keeping("the output is unchanged")
}

func blobsLeftOut(o RecoverOptions, refers string) *fault.Error {
	how := "add --blobs with the blob directory of the output, or with a new directory"
	switch {
	case o.InPlace:
		how = `add the blob directory to the configuration, as the setting "blobs"`
	case o.Stdout != nil:
		how = "give --output and --blobs instead of --stdout"
	}
	return fault.New(fault.Usage, "the recovery point %s to blobs, and no blob directory is given", refers).
		Remedy("to recover the blobs too, %s\nto recover only Data.fs, add --no-blobs", how)
}
