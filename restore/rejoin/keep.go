package rejoin

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/diff"
)

// maxShown limits the transactions of a result, and the objects of each; the listing has all.
const maxShown = 20

// keep saves every byte behind the common position in a file of its own, and lists it.
func (r *rejoin) keep(ctx context.Context, host string) (err error) {
	res := &r.res
	r.Log.Info("saving the bytes that only this node has", "data", r.Data, "bytes", r.size-res.Common.Position)
	res.Saved, err = diff.KeepDiverged(ctx, r.file, diff.Diverged{Lineage: res.Lineage, Epoch: r.epoch(),
		Boundary: res.Common, Data: r.Data, Host: host, Saved: r.Now().UTC()}, r.size)
	if err != nil {
		return err
	}
	crashpoint.At(ctx, "saved")
	return r.list(ctx)
}

// list writes the listing of the saved file durably.
func (r *rejoin) list(ctx context.Context) error {
	res := &r.res
	res.Listing = res.Saved + diff.ListingExt
	err := durable.Write(res.Listing, r.Data, func(w io.Writer) error {
		buf := bufio.NewWriter(w)
		return errors.Join(r.listing(ctx, buf), buf.Flush())
	})
	if err != nil {
		return fault.Unwritable(res.Listing, err, "run rejoin again").Keeping("Data.fs is unchanged")
	}
	crashpoint.At(ctx, "listed")
	return nil
}

// listing writes the text of the listing to w.
func (r *rejoin) listing(ctx context.Context, w io.Writer) error {
	res := &r.res
	if r.file == nil {
		_, err := plain.Fprintf(w, "%s was not a Data.fs when this node was made a standby.\n", r.Data)
		return err
	}
	plain.Fprintf(w, "Transactions that only %s of lineage %s, epoch %d, had, after transaction %s, at position %d.\n",
		r.Data, res.Lineage, r.epoch(), res.Common.LastTID, res.Common.Position)
	if res.Only.Packed {
		fmt.Fprintln(w, "Some of them may have been common: the new master was packed, and a pack removes "+
			"transactions.")
	}
	plain.Fprintf(w, "Read them with: zodbrepl inspect --from %s %s\n\n", res.Common.LastTID+1, fault.Quote(res.Saved))
	if r.Summary != nil && res.Only.Transactions > 0 {
		fmt.Fprintln(w, r.Summary(ctx, *res))
	}
	for t, err := range r.transactions(ctx, res.Common.Position) {
		if err != nil {
			return err
		}
		c, err := diff.ChangeOf(r.file, t, 0)
		if err == nil {
			err = c.Print(w)
		}
		if err != nil {
			return err
		}
	}
	switch {
	case r.damage != nil:
		plain.Fprintf(w, "\nthe rest is damaged: %v\n", r.damage)
	case res.Only.InFlight > 0:
		plain.Fprintf(w, "\n%d bytes in flight, at %d: a transaction that was never committed\n", res.Only.InFlight,
			r.ext.End)
	}
	return nil
}

// count counts the transactions and bytes behind the common position, and adds at most maxShown of the transactions
// to the result.
func (r *rejoin) count(ctx context.Context) error {
	only := &r.res.Only
	only.Bytes, only.InFlight = r.ext.End-r.res.Common.Position, r.size-r.ext.End
	for t, err := range r.transactions(ctx, r.res.Common.Position) {
		if err != nil {
			return err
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
