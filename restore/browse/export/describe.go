package export

import (
	"context"
	"errors"

	"zodbrepl/filestorage"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/graph"
)

// describe fills in what the result says about the object and its moment.
func (e *exporter) describe(ctx context.Context, found *graph.Found, p *plan) error {
	last, _, err := found.View.Last()
	if err != nil {
		return err
	}
	magic, err := found.View.File().Magic()
	if err != nil {
		return err
	}
	r := &e.res
	r.Path, r.OID, r.IsZope, r.IsPython2 = found.Path, found.OID, found.IsZope, magic == "FS21"
	r.LastTID, r.LastTime = last.TID, last.TID.Time()
	item, err := found.View.Walk(ctx).Object(found.OID)
	r.IsPloneContent = err == nil && browse.IsRestorable(found.View, item)

	if e.At != nil {
		return nil
	}
	if found.Path == "" {
		t, err := found.View.File().TransactionAt(p.lastChange)
		if err == nil {
			r.LastChange, err = changeOf(t)
		}
		if err != nil {
			return err
		}
	}
	switch {
	case found.Removal != nil:
		return e.describeRemoval(ctx, found)
	case e.match.IsGone:
		r.Removal = &Removal{Container: e.gone()}
	case e.match.Name.Path != nil:
		earlier, err := found.Predecessor(ctx)
		if earlier != nil && !haveOneUID(ctx, earlier, found) {
			r.EarlierRemoval, err = changeOf(*earlier.Removal)
		}
		e.warnOfUnknown("cannot determine whether another object had this path before", err)
	}
	return ctx.Err()
}

// haveOneUID reports whether one object is known to be the imported or restored copy of the other.
func haveOneUID(ctx context.Context, a, b *graph.Found) bool {
	uidOf := func(f *graph.Found) string {
		x, err := f.View.Walk(ctx).Object(f.OID)
		if err != nil {
			return ""
		}
		return x.UID()
	}
	uid := uidOf(a)
	return uid != "" && uid == uidOf(b)
}

func (e *exporter) describeRemoval(ctx context.Context, found *graph.Found) error {
	change, err := changeOf(*found.Removal)
	if err != nil {
		return err
	}
	e.res.Removal = &Removal{Change: *change, Container: e.gone()}
	if e.match.Name.Path != nil && e.RemovedIn == 0 {
		e.res.Removal.MovedTo, err = found.MovedTo(ctx)
		e.warnOfUnknown("cannot determine whether the object was only moved", err)
	}
	return ctx.Err()
}

// warnOfUnknown logs the failure to read objects that are not exported. It must not prevent the export.
func (e *exporter) warnOfUnknown(what string, err error) {
	if err != nil && !errors.Is(err, context.Canceled) {
		e.Log.Warn("another object cannot be read", "reason", what, "err", err)
	}
}

func (e *exporter) gone() string {
	if e.match.Name.Path == nil {
		return ""
	}
	return e.match.Name.Path.Gone
}

func changeOf(t filestorage.Transaction) (*Change, error) {
	user, description, _, err := t.Meta()
	if err != nil {
		return nil, err
	}
	return &Change{t.TID, t.TID.Time(), string(user), string(description)}, nil
}
