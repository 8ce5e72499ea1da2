package finding

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"zodbrepl/incremental/finding/extent"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
)

// WithFiles returns a finding of the kind DamagedRepository with all of the files that are lost or damaged, by their
// paths in that copy. If they are too many, the finding has no list, like one of an earlier release.
func (f Finding) WithFiles(names []string) Finding {
	return f.WithExtent(extent.Of(f.Depth.check(), names...))
}

// Files returns the sorted list of WithFiles. nil means that any file which existed at Found may be affected.
func (f Finding) Files() []string {
	if f.extent.Unnamed != 0 {
		return nil
	}
	return f.extent.Names()
}

// WithExtent returns a finding of the kind DamagedRepository with what is known of the damaged files.
func (f Finding) WithExtent(e extent.Extent) Finding {
	f.extent = e
	return f
}

// Extent returns that of WithExtent. A finding without one needs a check of the whole copy.
func (f Finding) Extent() extent.Extent {
	if f.extent.IsZero() {
		return extent.Extent{Unnamed: f.Depth.check()}
	}
	return f.extent
}

// check returns the check that shows the damage of a repository which an examination of this depth can find.
func (d Depth) check() extent.Check {
	if d <= Recent {
		return extent.Size
	}
	return extent.Hash
}

// addDamage adds the files of a DamagedRepository to those that are recorded, unless they are all known.
func (r *Record) addDamage(ctx context.Context, found Finding) error {
	known, _ := r.damageAt(found.Depth)
	if known.extent.NamesAll(found.extent) && known.extent.Needs >= found.extent.Needs {
		return nil
	}
	return r.Revise(ctx, &found, Finding.Extent)
}

// Revise updates the findings of the kind DamagedRepository after an examination. left returns the damage of a
// recorded finding that the examination has not disproved; a finding without any is removed. found, unless it is nil,
// is merged with the finding of its depth. Revise completes its work after a signal too.
func (r *Record) Revise(ctx context.Context, found *Finding, left func(Finding) extent.Extent) error {
	ctx = context.WithoutCancel(ctx)
	if found != nil { // first, so that a crash leaves no damage unrecorded
		next := found.bounded().here(ctx)
		if known, ok := r.damageAt(found.Depth); ok {
			next = next.following(known, left(known))
		}
		if err := r.replaceDamage(ctx, next); err != nil {
			return err
		}
	}

	var first error
	for _, known := range r.All() {
		if known.Kind != DamagedRepository || found != nil && known.Depth == found.Depth {
			continue
		}
		switch rest := left(known); {
		case rest.IsZero():
			isDisproved := func(f file) bool { return f.isDamageAt(known.Depth) && f.err == nil }
			first = cmp.Or(first, r.remove(ctx, isDisproved))
		case rest != known.Extent():
			first = cmp.Or(first, r.replaceDamage(ctx, known.reducedTo(rest)))
		}
	}
	return first
}

// following returns a new finding with the rest of the known one. It keeps the earlier time unless the damage is new,
// because other copies keep the chains from before that time for a finding without a list.
func (f Finding) following(known Finding, rest extent.Extent) Finding {
	isSame := f.Problem == known.Problem || known.extent.NamesAll(f.extent) || rest.IsFull()
	if isSame && !known.Found.IsZero() {
		f.Found = known.Found
	}
	if !rest.IsZero() {
		f.extent = f.Extent().With(rest)
	}
	return f
}

// reducedTo returns the finding with less damage. Its problem may have been about a file that is good now.
func (f Finding) reducedTo(rest extent.Extent) Finding {
	if names := rest.Names(); len(names) > 0 && !rest.NamesAll(f.extent) {
		f.Problem = names[0] + " is lost or damaged"
		f.next = fault.Step{}
		if more := len(names) - 1; more > 0 {
			f.Problem += fmt.Sprintf(" (and %s)", fault.Count(more, "more file"))
		}
	}
	return f.WithExtent(rest)
}

func (f file) isDamageAt(depth Depth) bool { return f.Kind == DamagedRepository && f.Depth == depth }

func (r *Record) damageAt(depth Depth) (Finding, bool) {
	for _, f := range r.All() {
		if f.Kind == DamagedRepository && f.Depth == depth {
			return f, true
		}
	}
	return Finding{}, false
}

// mergedDamage returns a finding with the files of all others of its depth. Commands that overlap each store one.
func (r *Record) mergedDamage(newest Finding) Finding {
	for _, f := range r.files {
		if f.isDamageAt(newest.Depth) && f.err == nil && f.extent != newest.extent {
			newest.extent = newest.Extent().With(f.Extent())
		}
	}
	return newest
}

// replaceDamage makes next the only finding of its depth.
func (r *Record) replaceDamage(ctx context.Context, next Finding) error {
	isSame := func(f file) bool {
		return f.isDamageAt(next.Depth) && f.in.place != nil && f.err == nil && f.Problem == next.Problem &&
			f.extent == next.extent && f.Found.Equal(next.Found)
	}
	i := slices.IndexFunc(r.files, isSame)
	if i < 0 {
		added, err := r.write(ctx, next)
		if err != nil {
			return err
		}
		crashpoint.At(ctx, "finding added")
		i = len(r.files)
		r.files = append(r.files, added)
	}
	kept := r.files[i].name
	isReplaced := func(f file) bool { return f.isDamageAt(next.Depth) && f.name != kept }
	_ = r.remove(ctx, isReplaced) // the next run tries again
	return nil
}

// storedExtent is the part of a document with the Extent of a finding.
type storedExtent struct {
	Files   []string     `json:"files,omitempty"`
	Needs   extent.Check `json:"files_check,omitempty"`
	Unnamed extent.Check `json:"copy_check,omitempty"`
}

func storedExtentOf(e extent.Extent) storedExtent { return storedExtent{e.Names(), e.Needs, e.Unnamed} }

func (s storedExtent) extentAt(depth Depth) extent.Extent {
	named := extent.Of(cmp.Or(s.Needs, depth.check()), s.Files...)
	return named.With(extent.Extent{Unnamed: s.Unnamed})
}
