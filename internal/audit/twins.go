package audit

import (
	"context"
	"io"
	"reflect"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/evidence"
	"zodbrepl/internal/heal"
)

// CompareEntries looks for entries that targets and the repository have with a changed digit. Where no next entry has
// the hash, only this host's records show that, and they may have been lost and made again from the damaged form.
//
// It only corrects those records, so the next examination of a copy finds its damage. It reports whether the
// repository has any. A copy that cannot be read is left to its own examination.
func (s Site) CompareEntries(ctx context.Context, targets ...Copy) (isOwnDamaged bool) {
	for _, c := range targets {
		r := s.newRun(ctx, c, evidence.Intact)
		if r.mustBeMounted(ctx) != nil {
			continue
		}
		for _, name := range unvouched(ctx, s.Repository, c.Place) {
			here, err := repository.ReadLog(s.Repository).Read(ctx, name)
			if err != nil || here.Kind.Closes() || here.IsMigrated() { // each log makes these itself
				continue
			}
			if there, err := repository.ReadLog(c.Place).Read(ctx, name); err == nil && heal.AreTwins(here, there) {
				isOwnDamaged = r.elect(ctx, here, there) || isOwnDamaged
			}
		}
	}
	return isOwnDamaged
}

// unvouched returns the entries of both logs whose next one is missing in either.
func unvouched(ctx context.Context, a, b backend.Source) (names []history.Name) {
	one, _ := repository.ReadLog(a).Listing(ctx)
	other, _ := repository.ReadLog(b).Listing(ctx)
	both := slices.DeleteFunc(one.Entries, func(n history.Name) bool {
		_, has := slices.BinarySearchFunc(other.Entries, n, history.Name.Compare)
		return !has
	})
	for i, name := range both {
		if i+1 == len(both) || both[i+1] != name.Next() {
			names = append(names, name)
		}
	}
	return names
}

// form is one of two twins, with what speaks for it.
type form struct {
	history.Record
	isSound   bool // it fits the files that it names
	isVouched bool // some copy has continued it
	holders   []backend.Source
}

// elect records which twin is damaged, and reports whether it is that of the repository. Evidence counts before the
// number of copies, and that before the records; if nothing tells, the master continues its own. Two forms that
// cannot both give way are a divergence, which shipments report.
func (r *run) elect(ctx context.Context, here, there history.Record) (isOwnDamaged bool) {
	own, other := &form{Record: here}, &form{Record: there}
	for _, src := range append(r.sources(false), r.Place) {
		e, err := repository.ReadLog(src).Read(ctx, here.Name)
		next, noNext := repository.ReadLog(src).Read(ctx, here.Next())
		for _, f := range []*form{own, other} {
			if err == nil && e.Ref() == f.Ref() {
				f.holders = append(f.holders, src)
			}
			f.isVouched = f.isVouched || noNext == nil && *next.Previous == f.Ref()
		}
	}
	isAboutContent := !reflect.DeepEqual(here.Data, there.Data) || !reflect.DeepEqual(here.Previous, there.Previous)
	if isAboutContent {
		own.isSound, other.isSound = r.fits(ctx, here), r.fits(ctx, there)
	}
	switch {
	case own.isSound != other.isSound:
		isOwnDamaged = other.isSound
	case own.isVouched != other.isVouched:
		isOwnDamaged = other.isVouched
	case len(own.holders) != len(other.holders):
		isOwnDamaged = len(other.holders) > len(own.holders)
	default:
		isOwnDamaged = r.isRemembered(ctx, here, there)
	}
	good, bad := own, other
	if isOwnDamaged {
		good, bad = other, own
	}
	// A recovery depends on fields that fits does not check, and the master may have continued a damaged entry.
	isGuess := isAboutContent && !isOwnDamaged && own.isSound == other.isSound &&
		len(own.holders) <= len(other.holders)
	if bad.isVouched || isGuess || ctx.Err() != nil {
		return false
	}
	for _, src := range slices.Concat(good.holders, bad.holders) {
		of := evidence.Of{Repository: r.Repository, Copy: src.String()}
		_ = of.SaveEnds(ctx, of.Ends(ctx).Preferring(good.Record, bad.Record))
	}
	return isOwnDamaged
}

// isRemembered reports whether this host or a standby knows the target's form as the earlier one.
func (r *run) isRemembered(ctx context.Context, here, there history.Record) bool {
	if hints.OfTarget(ctx, r.Repository, r.Place.String()).Log.Head == here.Ref() { // a standby may have come too late
		return false
	}
	ends, _ := evidence.OfOwn(r.Repository).Ends(ctx).WithNoted(ctx, r.Repository)
	standbys, _, _ := repository.ReadStandbyStatuses(ctx, r.Place)
	return ends.IsAltered(here.Entry) || hints.HaveSeen(ctx, r.Repository, there.Ref()) ||
		slices.ContainsFunc(standbys, func(s repository.StandbyStatus) bool { return s.Entry == there.Ref() })
}

// fits reports whether an entry fits the one before it and its files, as the repository has them.
func (r *run) fits(ctx context.Context, e history.Record) bool {
	if e.Previous != nil {
		if before, err := repository.ReadLog(r.Repository).Read(ctx, e.Previous.Name); err == nil &&
			before.Ref() != *e.Previous {
			return false
		}
	}
	if e.Data == nil {
		return true
	}
	inc, err := repository.IncrementOf(e)
	return err == nil && repository.CheckBlobs(ctx, r.Repository, inc) == nil &&
		inc.Verify(ctx, r.Repository, io.Discard, 0) == nil
}
