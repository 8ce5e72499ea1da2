package repair

import (
	"cmp"
	"context"
	"errors"
	"io"
	"iter"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/scrub"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// A hash shows that a backup has the bytes that were read, not that those were intact: repozo answers damage with a
// full backup of it. Where two states of the same bytes differ, the one that ZODB can read is the good one.

// bestBytes returns Data.fs with the best bytes of all chains, and the ranges in which that differs from the file.
// ranges are those that differ from the newest chain.
func (r *dataRepair) bestBytes(ctx context.Context, found scrub.Result, ranges []scrub.Range) (filestorage.Reader,
	[]scrub.Range, error) {
	file := found.Original()
	good := patched{file, found.Mended(), ranges}
	broken, err := r.brokenIn(ctx, good, found.End)
	if err != nil || len(broken) == 0 {
		return good, ranges, err
	}
	if len(ranges) > 0 {
		before, err := r.brokenIn(ctx, file, found.End)
		if err != nil {
			return nil, nil, err
		}
		good.ranges = slices.DeleteFunc(ranges, func(d scrub.Range) bool {
			isWorse := overlaps(broken, d) && !overlaps(before, d)
			if isWorse {
				r.res.leave(fault.New(nil, "%s is intact, and its backup is damaged, at %s", r.Path, d).
					Remedy("%s", backUpAgain()))
			}
			return isWorse
		})
		broken = slices.DeleteFunc(broken, func(d scrub.Range) bool { return !overlaps(before, d) })
	}
	best, ranges := filestorage.Reader(good), slices.Clone(good.ranges)
	for chain := range r.otherChains(ctx, found.Chain) {
		if len(broken) == 0 {
			break
		}
		o := r.compare.Options
		o.Data, o.Name, o.End, o.Chain, o.OnlyChain = best, r.Path, found.End, chain, true
		report, err := scrub.Compare(ctx, o)
		if errors.Is(err, scrub.ErrOther) || scrub.IsUnread(err) {
			continue
		} else if err != nil {
			return nil, nil, err
		}
		isUseless := func(d scrub.Range) bool { return d.Problem != "" || !overlaps(broken, d) }
		trial := patched{best, report.Mended(), slices.DeleteFunc(slices.Clone(report.All()), isUseless)}
		still := broken
		if len(trial.ranges) > 0 {
			still, err = r.brokenIn(ctx, trial, found.End)
		}
		trial.ranges = slices.DeleteFunc(trial.ranges, func(d scrub.Range) bool { return overlaps(still, d) })
		if err != nil || len(trial.ranges) == 0 {
			if report.Close(); err != nil {
				return nil, nil, err
			}
			continue
		}
		r.Log.Warn("the newest chain was made of the damaged file: using an older one", "chain", report.Chain, "next",
			backUpAgain())
		best, broken, ranges, r.older = trial, still, append(ranges, trial.ranges...), append(r.older, report)
	}
	if _, isKnown := r.findings.Get(finding.DamagedObjects); isKnown && len(broken) > 0 && r.res.left == 0 {
		r.leaveLoaded(ctx, best, broken)
	}
	slices.SortFunc(ranges, func(a, b scrub.Range) int { return cmp.Compare(a.Start, b.Start) })
	return best, ranges, ctx.Err()
}

// leaveLoaded reports the first of some broken parts of a Data.fs that the site still loads.
func (r *dataRepair) leaveLoaded(ctx context.Context, data filestorage.Reader, broken []scrub.Range) {
	f := filestorage.NewPart(data, r.Path, filestorage.MagicSize)
	if committed, err := f.LastCommit(ctx); err == nil {
		broken = stillLoaded(ctx, f, committed.End, broken)
	}
	if len(broken) > 0 {
		r.res.leave(fault.New(nil, "no chain has intact bytes for %s of %s", broken[0], r.Path).
			Remedy(storeEarlierState))
	}
}

func backUpAgain() fault.Step {
	return fault.Stepf("make a new full backup on the master: %s", fault.Run("backup", "--replaced"))
}

// otherChains yields the chains of all copies that are older than one, each once.
func (r *dataRepair) otherChains(ctx context.Context, newest repository.Stamp) iter.Seq[[]repository.Increment] {
	return func(yield func([]repository.Increment) bool) {
		seen := map[string]bool{}
		for _, src := range r.Sources {
			c, err := catalog.Read(ctx, src, catalog.Options{Jobs: r.Jobs})
			if err != nil {
				r.Log.Warn("it is not known whether another copy has the good bytes", "target", src, "err", err)
				continue
			}
			for chain, err := range c.Recorded(ctx) {
				if err != nil || chain[0].Stamp >= newest || seen[chain[len(chain)-1].File] {
					continue
				}
				if seen[chain[len(chain)-1].File] = true; !yield(chain) {
					return
				}
			}
		}
	}
}

// brokenIn returns the sorted parts of a Data.fs, up to a position, that ZODB cannot read. After a damaged header,
// that is all the rest.
func (r *dataRepair) brokenIn(ctx context.Context, data filestorage.Reader, end int64) (all []scrub.Range, _ error) {
	f := filestorage.NewPart(scrub.Tolerant(data), r.Path, filestorage.MagicSize)
	whole := int64(filestorage.MagicSize)
	for t, err := range f.Transactions(whole) {
		if err != nil || t.End() > end {
			break
		}
		whole = t.End()
	}
	err := eachBroken(ctx, f, 0, whole, func(rec filestorage.Record, _ error) {
		all = append(all, rangeOf(rec))
	})
	if corrupt, ok := errors.AsType[*filestorage.CorruptError](err); ok {
		whole, err = corrupt.Pos, nil
	}
	if whole < end {
		all = append(all, scrub.Range{Start: whole, End: end})
	}
	return all, err
}

// overlaps reports whether one of some sorted ranges has a byte of another.
func overlaps(sorted []scrub.Range, d scrub.Range) bool {
	i, _ := slices.BinarySearchFunc(sorted, d.Start+1, func(s scrub.Range, pos int64) int {
		return cmp.Compare(s.End, pos)
	})
	return i < len(sorted) && sorted[i].Start < d.End
}

// patched is a Data.fs with the bytes of another reader in some sorted ranges.
type patched struct {
	filestorage.Reader
	good   io.ReaderAt
	ranges []scrub.Range
}

func (p patched) ReadAt(b []byte, pos int64) (int, error) {
	if !overlaps(p.ranges, scrub.Range{Start: pos, End: pos + int64(len(b))}) {
		return p.Reader.ReadAt(b, pos)
	}
	n, err := scrub.Tolerant(p.Reader).ReadAt(b, pos)
	for _, d := range p.ranges {
		if from, to := max(d.Start, pos), min(d.End, pos+int64(n)); from < to {
			if got, err := p.good.ReadAt(b[from-pos:to-pos], from); int64(got) < to-from {
				return 0, err
			}
		}
	}
	return n, err
}

// confirmOlder reads the written ranges again. The newest chain cannot confirm them.
func (r *dataRepair) confirmOlder(f, good io.ReaderAt, ranges []scrub.Range) error {
	for _, d := range ranges {
		same := &streams.Comparer{With: f, Pos: d.Start, End: d.End}
		if _, err := io.Copy(same, io.NewSectionReader(good, d.Start, d.End-d.Start)); err != nil || same.Differs {
			r.res.leave(fault.New(nil, "%s does not have the written bytes at %s", r.Path, d).Because(err).
				Remedy(failingDisk))
		}
	}
	return nil
}
