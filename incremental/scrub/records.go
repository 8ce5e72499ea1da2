package scrub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/filestorage/salvage"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// CompareRecords compares a Data.fs that was packed since with a chain of the file before the pack: each record with
// the one of the same oid and tid. It reads the whole chain, and takes 12 to 16 bytes of memory for each object. The
// error is that of reading; damage is in the Report.
func CompareRecords(ctx context.Context, o Options) (_ *Report, err error) {
	c, err := newComparison(o)
	if err != nil {
		return nil, err
	}
	defer c.closeOn(&err)
	chains, err := c.goodChains(ctx)
	if err != nil {
		return nil, err
	}
	m, err := c.match(ctx, append(chains, c.Chain))
	if err == nil {
		c.report.set(m.ranges)
	}
	return c.report, err
}

// goodChains returns the chains before that of the comparison, from the oldest one that has good records of it.
func (c *comparison) goodChains(ctx context.Context) ([][]repository.Increment, error) {
	good, isDamaged := c.goodChain()
	if !isDamaged {
		return nil, nil
	}
	if good.Number == 0 {
		return nil, unreadError{fault.New(fault.Gap, "the log has no earlier chain")}
	}
	var partial [][]repository.Increment
	for _, src := range c.Sources {
		chains, _, _ := Chains(ctx, src) // another source may have them
		chains = slices.DeleteFunc(chains, func(chain []repository.Increment) bool {
			e := chain[0].Entry
			return e == nil || e.Lineage != c.Chain[0].Entry.Lineage || e.Name.Compare(good) < 0 ||
				e.Name.Compare(c.Chain[0].Entry.Name) >= 0
		})
		if len(chains) == 0 || chains[0][0].Entry.Name != good {
			continue
		}
		isWhole := true
		for i, chain := range chains {
			last := chain[len(chain)-1]
			isWhole = isWhole && gapIn(chain, nil) == nil && (last.Entry != nil || last.MD5 == "")
			chains[i] = slices.DeleteFunc(chain, func(inc repository.Increment) bool { return inc.Entry == nil })
		}
		if isWhole {
			return chains, nil
		} else if partial == nil {
			partial = chains
		}
	}
	if partial != nil {
		c.report.Problem = fmt.Sprintf("its backup, the chain %s, was made of a damaged file, and entries with the "+
			"good records are missing", c.report.Chain)
		return partial, nil
	}
	return nil, cmp.Or(ctx.Err(), error(unreadError{fault.New(fault.Gap, "%s does not have the chain %s",
		c.Sources[0], good)}))
}

// inherited adds the damage that the chain itself has. A record that differs from the chain because it was repaired
// is no damage.
func (c *comparison) inherited(ctx context.Context) error {
	r := c.report
	chains, err := c.goodChains(ctx)
	var m *matcher
	if err == nil {
		chains, err = c.unpacked(ctx, chains)
	}
	if err == nil {
		m, err = c.match(ctx, chains)
	}
	switch unread, isUnread := errors.AsType[unreadError](err); {
	case err == nil:
		r.set(append(without(r.all, m.matched), m.ranges...))
		return nil
	case isUnread:
		r.Problem = fmt.Sprintf("its backup, the chain %s, was made of a damaged file, and the good records cannot "+
			"be read: %s", r.Chain, unread)
	case errors.Is(err, fault.Corrupt) && r.Count > 0 && r.good == nil: // the headers are among the damage
		return nil
	case salvage.IsDamage(err, c.Name):
		r.Problem = fmt.Sprintf("its backup, the chain %s, was made of a damaged file: %s", r.Chain, err)
	default:
		return err
	}
	for i := range r.all {
		r.all[i].Problem = r.Problem
	}
	return nil
}

// unpacked compares the bytes of the chains that no pack has followed, and returns the others. Only that shows all
// damage in headers. The oldest chain that has a byte decides.
func (c *comparison) unpacked(ctx context.Context, chains [][]repository.Increment) ([][]repository.Increment, error) {
	for i, chain := range slices.Backward(chains) {
		earlier, err := c.bytesOf(ctx, chain, nil) // those of another file must not replace good bytes
		if errors.Is(err, ErrOther) || err == nil && earlier.End < chain[len(chain)-1].End {
			return chains[:i+1], nil
		}
		if err == nil && earlier.Count > 0 && c.report.good != nil {
			earlier, err = c.bytesOf(ctx, chain, c.report.good)
		}
		if err != nil {
			return nil, err
		}
		var compared []Range
		for _, inc := range earlier.Increments {
			compared = append(compared, Range{Start: inc.Start, End: inc.End})
		}
		c.report.set(append(without(c.report.all, compared), earlier.all...))
	}
	return nil, nil
}

// bytesOf compares Data.fs with another chain, whole.
func (c *comparison) bytesOf(ctx context.Context, chain []repository.Increment, good *spool) (*Report, error) {
	other := *c
	other.Chain, other.turn, other.report = chain, nil, &Report{good: good}
	return other.report, other.bytes(ctx)
}

// without returns what is left of sorted ranges without the others.
func without(ranges, others []Range) (left []Range) {
	slices.SortFunc(others, func(a, b Range) int { return cmp.Compare(a.Start, b.Start) })
	for _, r := range ranges {
		for _, o := range within(others, r.Start, r.End) {
			if o.Start > r.Start {
				part := r
				part.End = o.Start
				left = append(left, part)
			}
			r.Start = max(r.Start, o.End)
		}
		if r.Start < r.End {
			left = append(left, r)
		}
	}
	return left
}

// matcher walks through stored transactions and those of Data.fs, in the order of their tids.
type matcher struct {
	*comparison
	headers *filestorage.File // with the damage mended that was located before
	index   filestorage.Index
	last    filestorage.TID // of Data.fs
	end     int64
	removed filestorage.Index // the objects of the chains that Data.fs does not have

	covered filestorage.TID // older chains have the transactions up to it; their records count
	walk
}

// walk is what the increments so far have given.
type walk struct {
	cursor  int64   // the position of the first transaction in Data.fs that was not passed
	ranges  []Range // that differ
	matched []Range // that were compared, of those that lie in earlier ranges of the report
	// undone has the records of Data.fs in which the pack has put data in place of a back pointer, by the position in
	// the chain to which that leads.
	undone map[int64][]filestorage.Record
}

// match compares Data.fs with chains, the oldest first.
func (c *comparison) match(ctx context.Context, chains [][]repository.Increment) (*matcher, error) {
	m := &matcher{comparison: c,
		headers: filestorage.NewPart(&buffered{Reader: c.report.Mended()}, c.Name, filestorage.MagicSize)}
	whole := filestorage.NewPart(c.report.Mended(), c.Name, filestorage.MagicSize)
	ext, err := whole.Committed(ctx, filestorage.MagicSize)
	if err == nil {
		err = whole.ExtendIndex(ctx, &m.index, filestorage.MagicSize, ext.End)
	}
	if err != nil {
		return nil, err
	}
	m.last, m.end, m.cursor = ext.Last, ext.End, filestorage.MagicSize
	for _, chain := range chains {
		if err := m.chain(ctx, chain); err != nil {
			return nil, err
		}
	}
	if _, isInherited := c.goodChain(); m.removed.Len() == 0 || len(m.ranges) == 0 && !isInherited {
		return m, nil
	}
	return m, m.findRemoved(ctx)
}

// findRemoved adds the objects that the chains have, and to which good records of Data.fs refer in vain: while such a
// record was damaged, a pack took them for garbage. A repair of the record does not end this damage.
func (m *matcher) findRemoved(ctx context.Context) error {
	slices.SortStableFunc(m.ranges, func(a, b Range) int { return cmp.Compare(a.Start, b.Start) })
	file := filestorage.NewPart(mended{m.report.Mended(), m.ranges, m.report.good}, m.Name, filestorage.MagicSize)
	report, err := objects.StateOf(file, m.end, &m.index).Check(ctx, objects.Options{})
	if err != nil {
		return err
	}
	told := map[int64]bool{} // referrers
	for oid, referrer := range report.MissingOIDs.All() {
		if _, was := m.removed.Get(oid); !was || told[referrer] || len(told) == listedRanges {
			continue
		}
		pos, _ := m.index.Get(filestorage.OID(referrer))
		rec, err := file.RecordAt(pos)
		if err != nil {
			return err
		}
		lost := Range{Start: pos, End: pos + filestorage.DataHeaderSize, Problem: fmt.Sprintf("the pack has removed "+
			"oid %s, to which the undamaged record refers; only a recovery restores it", oid)}
		lost.Add(rec.TID, rec.OID)
		m.ranges, told[referrer] = append(m.ranges, lost), true
	}
	return nil
}

func (m *matcher) chain(ctx context.Context, chain []repository.Increment) error {
	for _, inc := range chain {
		if inc.Entry.Data.LastTID > m.covered && inc.Entry.Data.FirstTID <= m.last {
			if err := m.pass(ctx, inc, nil); err != nil {
				return err
			}
		}
	}
	m.covered = max(m.covered, chain[len(chain)-1].Entry.Data.LastTID)
	for len(m.undone) > 0 { // a back pointer may lead to another one, which lies before it
		wanted := m.undone
		m.undone = nil
		positions := slices.Sorted(maps.Keys(wanted))
		for _, inc := range chain {
			if i, _ := slices.BinarySearch(positions, inc.Start); i < len(positions) && positions[i] < inc.End {
				if err := m.pass(ctx, inc, wanted); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// pass reads an increment, and takes over what it has given if it is whole.
func (m *matcher) pass(ctx context.Context, inc repository.Increment, wanted map[int64][]filestorage.Record) error {
	var p *pass
	err := m.read(ctx, inc, func() reading {
		p = newPass(m, inc, wanted)
		return p
	})
	if err != nil {
		return err
	}
	m.cursor, m.ranges, m.matched = p.cursor, append(m.ranges, p.found...), append(m.matched, p.matched...)
	for pos, records := range p.undone {
		if m.undone == nil {
			m.undone = map[int64][]filestorage.Record{}
		}
		m.undone[pos] = append(m.undone[pos], records...)
	}
	return nil
}
