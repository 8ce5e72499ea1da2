package audit

import (
	"bytes"
	"cmp"
	"context"
	"reflect"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/legacy"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
)

// CompareEntries looks for entries that a target and another copy have with a changed digit: see heal.AreTwins. This
// host's records may have been lost, and made again from the damaged form. It only corrects them, so the next
// examination of a copy finds its damage. It reports whether the repository has any.
//
// Read compares its copy again, and reports if that fails.
func (s Site) CompareEntries(ctx context.Context, targets ...Copy) (isOwnDamaged bool) {
	for _, c := range targets {
		sc := s.newScope(ctx, c, auditstate.Intact)
		el := election{scope: sc, pool: &donorPool{scope: sc}, log: newExaminer(sc).metered()}
		is, _ := el.compareEntries(ctx)
		isOwnDamaged = isOwnDamaged || is
	}
	return isOwnDamaged
}

// election decides which form of an entry is the good one, where copies differ.
type election struct {
	*scope
	pool *donorPool
	log  backend.Source // the copy, for the reads that count in a Budget
}

// compareEntries leaves a lost file, and a target that cannot be read, to the examination of that copy.
func (el *election) compareEntries(ctx context.Context) (isOwnDamaged bool, failure error) {
	if el.IsOwn || el.Err != nil {
		return false, el.Err
	}
	note := func(err error) {
		if err != nil && failure == nil && !heal.IsLost(err) {
			failure = fault.New(nil, "the entries of %s cannot be compared with other copies", el.Place).Because(err)
		}
	}
	own, err := repository.ReadLog(el.Repository).Listing(ctx)
	note(err)
	listing, err := repository.ReadLog(el.log).Listing(ctx)
	note(err)
	for _, name := range listing.Entries {
		if has(listing, name.Next()) && (has(own, name.Next()) || !has(own, name)) || listing.Removed(name) {
			continue
		}
		there, err := repository.ReadLog(el.log).Read(ctx, name)
		if note(err); err != nil || there.Kind.Closes() { // each log makes that itself
			continue
		}
		for _, src := range el.pool.sources(true) {
			other, err := repository.ReadLog(src).Read(ctx, name)
			if el.pool.failed(src, err); el.isRepository(src) {
				note(err)
			}
			if err != nil {
				continue
			}
			if heal.AreTwins(other, there) && !(other.IsMigrated() && there.IsMigrated()) { // and those
				damaged, err := el.elect(ctx, &form{Record: other}, &form{Record: there})
				note(err)
				isOwnDamaged = isOwnDamaged || slices.ContainsFunc(damaged, el.isRepository)
			}
			break
		}
	}
	return isOwnDamaged, failure
}

func has(l history.Listing, name history.Name) bool {
	_, ok := slices.BinarySearchFunc(l.Entries, name, history.Name.Compare)
	return ok
}

// form is one of two twins, with what speaks for it.
type form struct {
	history.Record
	holders []backend.Source
	fits    bool
	// isContinued shows nothing, since a master without records continues what it finds. But it cannot be replaced.
	isContinued bool
}

// elect records which twin is damaged, and returns the copies that have it. If nothing shows that, or the damaged one
// cannot give way, it records a guess, which only a person's repair carries out. Two forms of which neither can give
// way are a divergence, which shipments report.
//
// A crash leaves the records of some copies as they were, and the next comparison elects again.
func (el *election) elect(ctx context.Context, good, bad *form) (damaged []backend.Source, _ error) {
	copies := append(el.pool.sources(false), el.Place)
	for _, src := range copies {
		e, err := repository.ReadLog(src).Read(ctx, good.Name)
		next, noNext := repository.ReadLog(src).Read(ctx, good.Next())
		if failure := cmp.Or(unlessLost(err), unlessLost(noNext)); failure != nil &&
			(el.isRepository(src) || src.String() == el.Place.String()) {
			return nil, failure
		}
		el.pool.failed(src, err)
		for _, f := range []*form{good, bad} {
			if err == nil && e.Ref() == f.Ref() {
				f.holders = append(f.holders, src)
			}
			f.isContinued = f.isContinued || noNext == nil && *next.Previous == f.Ref()
		}
	}
	if err := fit(ctx, good, bad); err != nil {
		return nil, err
	}
	order := slices.Compare(el.evidenceFor(ctx, good, bad), el.evidenceFor(ctx, bad, good))
	isGuess := order == 0
	if isGuess {
		order = slices.Compare(el.likelihoodOf(ctx, good, bad), el.likelihoodOf(ctx, bad, good))
	}
	if order < 0 {
		good, bad = bad, good
	}
	if bad.isContinued {
		good, bad, isGuess = bad, good, true
	}
	if bad.isContinued || bad.fits && !good.fits || ctx.Err() != nil {
		return nil, ctx.Err()
	}
	for _, src := range slices.Concat(good.holders, bad.holders) {
		of := auditstate.Of{Repository: el.Repository, Copy: src.String()}
		if err := of.SaveEnds(ctx, of.Ends(ctx).Preferring(good.Record, bad.Record, isGuess)); err != nil {
			return nil, err
		}
		crashpoint.At(ctx, "twin elected")
	}
	return bad.holders, nil
}

func unlessLost(err error) error {
	if heal.IsLost(err) {
		return nil
	}
	return err
}

// fit compares twins that differ about the content with the first copy whose files fit either.
func fit(ctx context.Context, a, b *form) error {
	if reflect.DeepEqual(a.Data, b.Data) && reflect.DeepEqual(a.Previous, b.Previous) {
		return nil
	}
	for _, src := range slices.Concat(a.holders, b.holders) {
		if backend.AbilitiesOf(src).Has(backend.IsSealed) || a.fits || b.fits {
			continue
		}
		for _, f := range []*form{a, b} {
			err := heal.Fits(ctx, src, f.Record)
			if f.fits = err == nil; unlessLost(err) != nil {
				return err
			}
		}
	}
	return nil
}

func count(is bool) int { return map[bool]int{true: 1}[is] }

// evidenceFor returns what shows that a form is the good one, the strongest first.
func (el *election) evidenceFor(ctx context.Context, f, rival *form) []int {
	hasItsFormat := f.IsMigrated() == (f.Version == legacy.Release)
	return []int{count(f.fits), len(f.holders), count(el.isEarlier(ctx, f, rival)), count(f.hasTheWriter(ctx, rival)),
		count(hasItsFormat)}
}

// likelihoodOf only directs a guess: a digit may change into the usual one, and a standby applies what it finds.
func (el *election) likelihoodOf(ctx context.Context, f, rival *form) []int {
	var beside []byte
	for _, e := range f.neighbours(ctx) {
		beside = append(beside, e.Bytes...)
	}
	isUsual := !slices.ContainsFunc(auditstate.Differences(f.Record, rival.Record), func(member string) bool {
		return !bytes.Contains(beside, []byte(member))
	})
	standbys, _, _ := repository.ReadStandbyStatuses(ctx, el.Place)
	isApplied := slices.ContainsFunc(standbys, func(s repository.StandbyStatus) bool { return s.Entry == f.Ref() })
	return []int{count(isUsual), count(isApplied)}
}

// isEarlier reports whether a form was shipped as it is, or was seen where the rival is now.
func (el *election) isEarlier(ctx context.Context, f, rival *form) bool {
	wasShipped := func(src backend.Source) bool {
		return hints.OfTarget(ctx, el.Repository, src.String()).Log.Head == f.Ref()
	}
	cannotChange := func(src backend.Source) bool { return backend.AbilitiesOf(src).Has(backend.IsEncrypted) }
	wasSeen := func(src backend.Source) bool {
		ends, _ := auditstate.Of{Repository: el.Repository, Copy: src.String()}.Ends(ctx).WithNoted(ctx, src)
		return ends.Certain()[f.Name.Path()].Entry == f.SHA256 ||
			el.isRepository(src) && hints.ReadOwn(ctx, el.Repository).HasSeen(f.Ref())
	}
	return slices.ContainsFunc(slices.Concat(f.holders, rival.holders), wasShipped) ||
		slices.ContainsFunc(f.holders, cannotChange) || slices.ContainsFunc(rival.holders, wasSeen)
}

// hasTheWriter reports whether an entry beside a form names its writer, and not that of the rival. Ids are random, and
// within an epoch the host and the path change only with an adoption.
func (f *form) hasTheWriter(ctx context.Context, rival *form) bool {
	return slices.ContainsFunc(f.neighbours(ctx), func(e history.Record) bool {
		hasIDs := func(f *form) bool { return f.Lineage == e.Lineage && f.Node == e.Node }
		hasNames := func(f *form) bool { return f.Host == e.Host && f.Path == e.Path }
		follows := e.Next() == f.Name && !f.Adopted
		return hasIDs(f) && (!hasIDs(rival) || follows && hasNames(f) && !hasNames(rival))
	})
}

// neighbours returns the entries before and after a form, as far as they can be read.
func (f *form) neighbours(ctx context.Context) (all []history.Record) {
	if len(f.holders) == 0 {
		return nil
	}
	log := repository.ReadLog(f.holders[0])
	listing, _ := log.Listing(ctx)
	if i := slices.Index(listing.Entries, f.Name); i >= 0 {
		for _, name := range listing.Entries[max(i-1, 0):min(i+2, len(listing.Entries))] {
			if e, err := log.Read(ctx, name); err == nil && name != f.Name {
				all = append(all, e)
			}
		}
	}
	return all
}
