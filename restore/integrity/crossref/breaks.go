package crossref

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/internal/fault"
)

// MaxBreaks bounds the memory for the breaks into one database. Any further ones are found after these are mended.
const MaxBreaks = 50_000

// Break is a reference into another database whose object is missing there.
type Break struct {
	From     string          `json:"referrer_storage"`
	Referrer filestorage.OID `json:"referrer_oid"`
	// Path is that of the item to which the referrer belongs; "": it is not known. The examination does not set it.
	Path  string          `json:"path,omitempty"`
	To    string          `json:"storage"`
	OID   filestorage.OID `json:"oid"`
	Class string          `json:"class,omitempty"` // as the reference states it
	// Whole is the newest recovery point at which the object was whole; 0: none is known.
	Whole filestorage.TID `json:"whole_at_tid,omitzero"`
}

func (b Break) String() string {
	referrer := fmt.Sprintf("oid %s of %s", b.Referrer, b.From)
	if b.Path != "" {
		referrer = fmt.Sprintf("%s (%s)", b.Path, referrer)
	}

	text := fmt.Sprintf("%s refers to the missing oid %s of %s", referrer, b.OID, b.To)
	if b.Class != "" {
		text += " (" + b.Class + ")"
	}
	if b.Whole != 0 {
		text += fmt.Sprintf("; it was whole at %s (%s)", b.Whole, fault.Time(b.Whole.Time()))
	}
	return text
}

// compare orders the breaks into one database.
func (b Break) compare(other Break) int {
	return cmp.Or(cmp.Compare(b.OID, other.OID), cmp.Compare(b.From, other.From),
		cmp.Compare(b.Referrer, other.Referrer))
}

// findBreaks returns the sorted breaks into a database whose referrers are in use. from has the databases through
// which a root may lead to a referrer.
func findBreaks(ctx context.Context, from []Database, to Database) (breaks []Break, err error) {
	if len(from) == 0 {
		return nil, nil
	}

	// The target is opened last, so that it has the commits that the others have.
	snapshots := map[string]*Snapshot{}
	for _, db := range slices.Concat(from, []Database{to}) {
		s, err := Open(ctx, db.Data)
		if err != nil {
			return nil, err
		}
		defer s.Close()
		snapshots[db.Name] = s
	}
	for _, s := range snapshots {
		if err := s.Index(ctx); err != nil {
			return nil, err
		}
	}

	for _, db := range from {
		_, err := snapshots[db.Name].Foreign(ctx, func(referrer filestorage.OID, ref objects.Reference) {
			if string(ref.Database) != to.Name || snapshots[to.Name].Has(ref.OID) || len(breaks) == MaxBreaks {
				return
			}
			breaks = append(breaks, Break{From: db.Name, Referrer: referrer, To: to.Name, OID: ref.OID,
				Class: ref.Class.String()})
		})
		if err != nil {
			return nil, err
		}
	}

	breaks, err = withoutGarbage(ctx, breaks, snapshots)
	slices.SortFunc(breaks, Break.compare)
	return slices.Compact(breaks), err
}

// withoutGarbage removes the breaks whose referrers nobody can load any more.
func withoutGarbage(ctx context.Context, breaks []Break, snapshots map[string]*Snapshot) ([]Break, error) {
	if len(breaks) == 0 || len(breaks) == MaxBreaks { // those that are left out may be in use
		return breaks, nil
	}

	isExact, err := markReachable(ctx, snapshots)
	if err != nil || !isExact {
		return breaks, err
	}
	return slices.DeleteFunc(breaks, func(b Break) bool {
		return !object{snapshots[b.From], b.Referrer}.isReached()
	}), nil
}
