package legacy

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
)

// Prepare makes a repository ready for an entry. It migrates the repository, and tells hosts of the first release
// what the entry decides, since they read no log: the end of an epoch, or that an offer is withdrawn. A crash leaves,
// at the point:
//
//	fenced   a fence, which ends the epoch for the master of either release; the promotion continues after it
func Prepare(ctx context.Context, p backend.Place, name history.Name, doc []byte, log *slog.Logger) error {
	v := viewOf(p)
	if v == nil && (name.Number > 0 || name.Epoch == 1) {
		return nil
	}
	e, err := history.Decode(name, doc)
	if err != nil {
		return err
	}
	switch {
	case e.Kind == history.Closed:
		err = raiseFence(ctx, p, e, e.Epoch+1)
	// Also in a new repository: a stale master may find it.
	case e.Kind == history.Promoted && (WasMigrated(p) || v != nil || e.Previous.Number >= history.FirstSparse):
		err = raiseFence(ctx, p, e, e.Epoch)
	}
	if err == nil {
		err = Migrate(ctx, p, log)
	}
	switch {
	case err != nil:
		return err
	case e.Kind == history.Closed:
		return v.storeLate(ctx, p)
	case e.Kind == history.Withdrawn: // now that the offer is stored
		return v.withdraw(ctx, p)
	}
	return nil
}

// storeLate stores the increments that the master has added before the fence stopped it. One of them then has the
// number of the closed entry, and the promotion applies them.
func (v *view) storeLate(ctx context.Context, p backend.Place) error {
	if v.isOvertaken {
		return nil
	}
	now, err := readFiles(ctx, p)
	if now == nil {
		return err
	}
	late := make(map[history.Name]derived)
	for name, e := range now.entries {
		if _, known := v.entries[name]; !known && e.isIncrement {
			late[name] = e
		}
	}
	return storeEntries(ctx, p, late, slices.SortedFunc(maps.Keys(late), history.Name.Compare))
}

func raiseFence(ctx context.Context, p backend.Place, e *history.Entry, epoch int) error {
	var there fence
	err := readNotice(ctx, p, fenceName, &there)
	switch {
	case err == nil && there.Lineage == e.Lineage && there.Epoch >= epoch:
		return nil
	case err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fault.Corrupt):
		return err
	}
	raised := fence{Lineage: e.Lineage, Epoch: epoch, Where: "the promotion of host " + e.Host, Seen: e.Created}
	if err := writeNotice(ctx, p, fenceName, raised); err != nil {
		return err
	}
	crashpoint.At(ctx, "fenced")
	return nil
}

// withdraw renames the open offers, unless the successor was faster.
func (v *view) withdraw(ctx context.Context, p backend.Place) error {
	for _, o := range v.offers {
		if o.isTaken {
			continue
		}
		name := string(o.Stamp)
		err := p.Rename(ctx, name+offeredExt, name+withdrawnExt)
		if errors.Is(err, fs.ErrNotExist) {
			if _, err = backend.ReadSmall(ctx, p, name+takenExt, maxNotice); err == nil {
				return fault.New(fault.Busy, "the offer in %s was taken just now", p).Remedy("run the command again")
			}
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// MayBeOvertaken reports whether the fence of a repository shows a later epoch, or cannot be read. Then only a listing
// of the log shows its end.
func MayBeOvertaken(ctx context.Context, src backend.Source, epoch int) bool {
	var there fence
	err := readNotice(ctx, src, fenceName, &there)
	return !errors.Is(err, fs.ErrNotExist) && (err != nil || there.Epoch > epoch)
}
