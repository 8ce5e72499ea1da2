package history

import (
	"context"
	"encoding/binary"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/nodename"
)

// An entry of MigratedFormat was made from the files of a release that kept no log. Every host makes the same bytes,
// whichever chains its copy has, and without reading an increment. So such an entry differs from one of Format:
//
//   - The raw_tree_sha256 of an increment is 0s, and the boundary of a promotion has no end hash.
//   - The number of a full is NumberAt its stamp, so a hole is before each, and no file marks that.
//   - The previous of a promotion is a Locator.
//   - What was not recorded of the writer is Unrecorded.
const (
	MigratedFormat = 0
	Unrecorded     = "(unknown)"
)

// IsMigrated reports whether the entry is of MigratedFormat.
func (e *Entry) IsMigrated() bool { return e.Format == MigratedFormat }

// NumberAt returns the number of a migrated full with a stamp of that time. Stamps are at least a second apart, so
// the deltas of a chain end at least one number before the next full.
func NumberAt(stamp time.Time) int64 { return min(2*max(stamp.Unix(), 1), MaxNumber/2) }

// Locator returns a Ref that names a migrated increment by its content, for whoever does not have its entry. In the
// place of a hash it has 16 zero bytes, the position and the tid. Log.Locate finds the entry.
func Locator(epoch int, stamp time.Time, position int64, last filestorage.TID) Ref {
	r := Ref{Name: Name{epoch, NumberAt(stamp)}}
	binary.BigEndian.PutUint64(r.SHA256[16:], uint64(position))
	binary.BigEndian.PutUint64(r.SHA256[24:], uint64(last))
	return r
}

// IsLocator reports whether Locator has made r.
func (r Ref) IsLocator() bool { return r.SHA256 != Hash{} && [16]byte(r.SHA256[:]) == [16]byte{} }

// Locate returns the entry that a Locator names: the increment, or the migrated offer after it. It returns r itself if
// that is no Locator, or if this log does not have the increment.
func (l *Log) Locate(ctx context.Context, r Ref) (Ref, error) {
	if !r.IsLocator() {
		return r, nil
	}
	if found, ok := l.located[r]; ok {
		return found, nil
	}
	listing, err := l.Listing(ctx)
	if err != nil {
		return r, err
	}
	found, err := l.search(ctx, r, slices.DeleteFunc(listing.Entries, func(n Name) bool {
		return n.Epoch != r.Epoch || n.Number == 0 || n.Number > r.Number
	}))
	if err != nil || found == r {
		return r, err
	}
	offer, ok, err := l.find(ctx, found.Next())
	if err != nil && !errors.Is(err, fault.Corrupt) {
		return r, err
	}
	if ok && offer.IsMigrated() && offer.Kind == Offered {
		found = offer.Ref()
	}
	l.located[r] = found
	return found, nil
}

// search bisects the entries by their stamps. Those that are no migrated increments come after all that are.
func (l *Log) search(ctx context.Context, wanted Ref, names []Name) (Ref, error) {
	for len(names) > 0 {
		i := len(names) / 2
		r, ok, err := l.find(ctx, names[i])
		switch {
		case err != nil && !errors.Is(err, fault.Corrupt):
			return wanted, err
		case !ok:
			names = slices.Delete(names, i, i+1)
			continue
		case !r.IsMigrated() || r.Data == nil:
			names = names[:i]
			continue
		}
		stamp, _ := time.Parse(stampLayout, r.Data.File[:len(stampLayout)]) // the entry is valid
		switch here := Locator(r.Epoch, stamp, r.Data.Position, r.Data.LastTID); {
		case here == wanted:
			return r.Ref(), nil
		case here.Number < wanted.Number:
			names = names[i+1:]
		default:
			names = names[:i]
		}
	}
	return wanted, nil
}

// Before returns the entry that another one follows, as this log has it. e is no begin.
func (l *Log) Before(ctx context.Context, e *Entry) (Ref, error) { return l.Locate(ctx, *e.Previous) }

// writerPath returns the path of the writer's Data.fs. A migrated entry has it as it was typed, perhaps through a
// symbolic link, which only that host can follow.
func (e *Entry) writerPath(ctx context.Context) string {
	if !e.IsMigrated() || e.Path == Unrecorded {
		return e.Path
	}
	if host, err := nodename.Get(ctx); err != nil || Printable(host) != e.Host {
		return e.Path
	}
	dir, err := filepath.EvalSymlinks(filepath.Dir(e.Path))
	if err != nil {
		return e.Path
	}
	return Printable(filepath.Join(dir, filepath.Base(e.Path)))
}

// Count returns the number of entries in a range, also of those that retention has removed. Between migrated chains
// most numbers were never given, so there it counts those that the log has.
func (l *Log) Count(ctx context.Context, r Range) int64 {
	all := r.Last.Number - r.First.Number + 1
	if all < 2 || r.Last.Number < FirstSparse {
		return all
	}
	listing, err := l.Listing(ctx)
	if err != nil {
		return all
	}
	return int64(len(slices.DeleteFunc(listing.Entries, func(n Name) bool { return !r.Has(n) })))
}

// FirstSparse is a number that an epoch reaches only by a migrated full.
const FirstSparse = 1 << 30
