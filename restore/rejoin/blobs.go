package rejoin

import (
	"context"

	"zodbrepl/incremental/blob"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore/diff"
	"zodbrepl/restore/node"
	"zodbrepl/restore/standby"
)

// findBlobs counts the blobs that the transactions behind the common position name.
func (r *rejoin) findBlobs(ctx context.Context) error {
	r.only = blob.Each(nil)
	if r.file == nil || r.res.Only.Transactions == 0 {
		return nil
	}
	var err error
	r.only, err = r.surplus().NamedBlobs(ctx, max(r.res.Common.Position, r.file.First()), r.ext.End)
	if err != nil {
		return err
	}
	for range r.only {
		r.res.Only.Blobs++
	}
	return nil
}

// keepBlobs gives the blobs that only this node has a place beside their transactions. It lists them, and when the
// whole Data.fs is saved all that it names: after its grace period, as after a pack, watch removes from the blob
// directory what the new Data.fs does not name, and keeps it in that place, too. A crash leaves a part of the blobs
// there; the next run completes it.
func (r *rejoin) keepBlobs(ctx context.Context) error {
	if !r.extra || r.file == nil {
		return nil
	}
	if r.Blobs == "" {
		if r.res.Only.Blobs > 0 {
			r.Log.Warn("the saved transactions refer to blobs, which stay in the blob directory of this host", "data",
				r.Data, "blobs", r.res.Only.Blobs,
				"next", "to keep them, copy that directory now; and remember --blobs when you start watch")
		}
		return nil
	}
	named := r.only
	if r.res.Way == Full {
		common, err := r.surplus().NamedBlobs(ctx, r.file.First(), r.res.Common.Position)
		if err != nil {
			return err
		}
		named = blob.Merge(r.only, common)
	}
	lacking, err := r.surplus().SaveBlobs(ctx, r.res.Saved, r.only)
	switch {
	case err != nil:
	case lacking > 0 && lacking == r.res.Only.Blobs && r.blobsOf().ID == "": // else watch knows the directory
		return fault.New(nil, "%s has none of the %d blobs that only this node has", r.Blobs, lacking).
			Keeping("Data.fs is unchanged").
			Remedy("mount the blob directory\n" +
				"if the blobs are lost, run rejoin without --blobs")
	default:
		crashpoint.At(ctx, "blobs saved")
		err = standby.Retire(r.Data, r.Now(), named)
	}
	if err != nil {
		return fault.Unwritable(r.res.Saved+diff.BlobsExt, err, "run rejoin again").
			Keeping("Data.fs and %s are unchanged", r.Blobs)
	}
	for range named {
		r.res.SavedBlobs = r.res.Saved + diff.BlobsExt
		break
	}
	return nil
}

// blobsOf returns the blob directory that watch fills from now on, nil for none.
func (r *rejoin) blobsOf() *node.Blobs {
	if r.Blobs == "" {
		return nil
	}
	b := &node.Blobs{Directory: r.Blobs}
	if was := r.state.Blobs; was != nil && was.Directory == r.Blobs {
		b.ID = was.ID
	}
	return b
}
