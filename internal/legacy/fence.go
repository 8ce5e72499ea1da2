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
	"zodbrepl/internal/crashpoint"
	"zodbrepl/internal/fault"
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
	switch e.Kind {
	case history.Closed:
		err = raiseFence(ctx, p, e, e.Epoch+1)
	case history.Promoted:
		if _, err = backend.ReadSmall(ctx, p, history.Dir+"/"+markerName, 0); err == nil || v != nil {
			err = raiseFence(ctx, p, e, e.Epoch)
		} else if errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
	}
	if err == nil {
		err = Migrate(ctx, p, log)
	}
	if err == nil && e.Kind == history.Withdrawn { // now that the offer is stored
		err = v.withdraw(ctx, p)
	}
	return err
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

// LaterEpoch returns the entry of a promotion that a host of the first release has made after the repository was
// migrated, nil if there is none after the epoch of head. names are the files of the repository's own directory.
func LaterEpoch(ctx context.Context, src backend.Source, names []string, head *history.Entry) (*history.Entry, error) {
	n, err := readNotices(ctx, src, names)
	isLater := func(lineage string, epoch int) bool { return lineage == head.Lineage && epoch > head.Epoch }
	if err != nil || !isLater(n.fence.Lineage, n.fence.Epoch) &&
		!slices.ContainsFunc(n.answers, func(a answer) bool { return isLater(a.Lineage, a.Epoch) }) {
		return nil, err
	}
	f, err := readFiles(ctx, src)
	if f == nil {
		return nil, err
	}
	for _, name := range slices.SortedFunc(maps.Keys(f.entries), history.Name.Compare) {
		if e := f.entries[name]; name.Number == 0 && e.err == nil && isLater(f.lineage, name.Epoch) {
			return history.Decode(name, e.doc)
		}
	}
	return nil, nil
}
