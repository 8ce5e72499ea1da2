package rejoin

import (
	"context"
	"fmt"
	"path/filepath"

	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/restore/diff"
	"zodbrepl/restore/surplus"
)

// maxShown limits the transactions of a result, and the objects of each; the listing has all.
const maxShown = 20

// surplus returns what only this node has, by the comparison so far.
func (r *rejoin) surplus() surplus.Surplus {
	return surplus.Surplus{Data: r.Data, File: r.file, Blobs: r.Blobs, Common: r.res.Common, End: r.ext.End,
		Size: r.size, Damage: r.damage, MaybePacked: r.res.Only.Packed, Lineage: r.res.Lineage, Epoch: r.epoch(),
		Log: r.Log}
}

// keep saves every byte behind the common position in a file of its own, and lists it.
func (r *rejoin) keep(ctx context.Context, host string) (err error) {
	if r.res.Saved, err = r.surplus().SaveEnd(ctx, host, r.Now()); err != nil {
		return err
	}
	return r.list(ctx)
}

// list writes the listing of the saved file durably.
func (r *rejoin) list(ctx context.Context) error {
	r.res.Listing = r.res.Saved + diff.ListingExt
	summary := ""
	if r.Summary != nil && r.res.Only.Transactions > 0 {
		summary = r.Summary(ctx, r.res)
	}
	return r.surplus().List(ctx, r.res.Saved, summary)
}

// count counts the transactions and bytes behind the common position, and adds at most maxShown of the transactions
// to the result. Empty transactions are no work, and only their bytes count.
func (r *rejoin) count(ctx context.Context) error {
	only := &r.res.Only
	only.Bytes, only.InFlight = r.ext.End-r.res.Common.Position, r.size-r.ext.End
	for t, err := range surplus.Transactions(ctx, r.file, r.res.Common.Position) {
		if err != nil {
			return err
		}
		if t.IsEmpty() {
			continue
		}
		if only.Transactions++; len(r.res.Shown) < maxShown {
			c, err := diff.ChangeOf(r.file, t, maxShown)
			if err != nil {
				return err
			}
			r.res.Shown = append(r.res.Shown, c)
		}
	}
	return r.findBlobs(ctx)
}

// space finds the free bytes that this user may use on the file system of Data.fs.
func (r *rejoin) space() error {
	disk, err := diskspace.At(filepath.Dir(r.Data))
	if err != nil {
		return fmt.Errorf("checking the free space for %s: %w", r.Data, err)
	}
	r.res.Free = disk.Free
	return nil
}
