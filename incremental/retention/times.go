package retention

import (
	"iter"
	"math"
	"slices"
	"time"

	"zodbrepl/incremental/repository"
)

// farAhead is how far a stamp may be ahead of the clock and still count as the time of its backup. Up to there it may
// as well be this clock that is wrong, and the difference passes by itself.
const farAhead = 30 * 24 * time.Hour

func (p *prune) isFarAhead(t time.Time) bool { return t.After(p.now.Add(farAhead)) }

// moment has the times of an increment, in seconds since 1970.
type moment struct {
	stamp   int64
	created int64 // noEntry: repozo has made it
}

const noEntry = math.MinInt64

func momentOf(inc repository.Increment) moment {
	if inc.Entry == nil {
		return moment{inc.Stamp.Time().Unix(), noEntry}
	}
	return moment{inc.Stamp.Time().Unix(), inc.Entry.Created.Unix()}
}

// written returns the time in the entry, or else the stamp.
func (m moment) written() time.Time {
	if m.created == noEntry {
		return time.Unix(m.stamp, 0)
	}
	return time.Unix(m.created, 0)
}

// part is one of the stored chains, by its index, without so many increments at its end.
type part struct{ chain, without int }

// partsOf returns the parts of the stored chains that some chains consist of.
func partsOf(chains, stored []repository.Chain) (parts []part) {
	indexes := make(map[repository.Stamp]int, len(stored))
	for i, c := range stored {
		indexes[c.Stamp] = i
	}
	for _, c := range chains {
		if i, ok := indexes[c.Stamp]; ok {
			parts = append(parts, part{i, max(0, len(stored[i].Increments)-len(c.Increments))})
		}
	}
	return parts
}

// kept returns for each moment of each chain the words that keep it. The policy applies to all that is stored, and
// again without the moments that are stale or unplaced: those must not use up what the words keep.
func (p *prune) kept() (kept [][]words) {
	var digests []digest
	var stored []part
	for i, c := range p.chains {
		digests, stored = append(digests, p.digestOf(c)), append(stored, part{chain: i})
		kept = append(kept, make([]words, digests[i].count))
	}
	apply := func(parts []part) {
		found := p.keptByAnyClock(func(yield func(moment) bool) {
			for _, part := range slices.Backward(parts) {
				d := digests[part.chain]
				for _, m := range slices.Backward(d.moments()[:d.count-part.without]) {
					if !yield(m) {
						return
					}
				}
			}
		})
		for _, part := range slices.Backward(parts) {
			for n := digests[part.chain].count - part.without; n > 0; n, found = n-1, found[1:] {
				kept[part.chain][n-1] |= found[0]
			}
		}
	}
	orders := [][]part{stored, p.placed(stored, digests), p.history, p.placed(p.history, digests)}
	for _, parts := range slices.CompactFunc(orders, slices.Equal) {
		apply(parts)
	}
	return kept
}

// placed returns parts without the unplaced moments at their end.
func (p *prune) placed(parts []part, digests []digest) []part {
	parts = slices.Clone(parts)
	for i := len(parts) - 1; i >= 0; i-- {
		for all := digests[parts[i].chain].moments(); parts[i].without < len(all); parts[i].without++ {
			if !p.isUnplaced(all[len(all)-1-parts[i].without]) {
				return parts
			}
		}
	}
	return parts
}

// isUnplaced reports whether repozo has made an increment with a clock that was ahead. Its stamp sorts last, but
// repozo ignores it, and has continued with the stamps of the right clock.
func (p *prune) isUnplaced(m moment) bool {
	return m.created == noEntry && repository.IsAhead(time.Unix(m.stamp, 0), p.now)
}

// keptByAnyClock returns the words that keep each of some increments, the newest first. A wrong clock spoils stamps
// and the times in entries in different ways, and which of them is right cannot always be told. So a moment stays if
// a word keeps it by any of these:
//
//	stamps    They never go back, so they outlast a clock that was behind. After one that was far ahead they advance
//	          by a second for each backup and tell nothing: then the entry's time stands in.
//	ordered   The entries' times, none later than now or than the next backup. They outlast a clock that was ahead.
//	written   The entries' times as they are: the backups of a wrong clock keep their own days. They tell no age.
func (p *prune) keptByAnyClock(moments iter.Seq[moment]) []words {
	by := func(clock func(m moment, ordered time.Time) time.Time) iter.Seq[time.Time] {
		return func(yield func(time.Time) bool) {
			next := p.now
			for m := range moments {
				if m.written().Before(next) {
					next = m.written()
				}
				if !yield(clock(m, next)) {
					return
				}
			}
		}
	}
	stamps := by(func(m moment, ordered time.Time) time.Time {
		switch stamp := time.Unix(m.stamp, 0); {
		case m.created == noEntry || !p.isFarAhead(stamp):
			return stamp
		case p.isFarAhead(m.written()):
			return ordered
		}
		return m.written()
	})
	ordered := by(func(_ moment, ordered time.Time) time.Time { return ordered })
	written := by(func(m moment, _ time.Time) time.Time { return m.written() })
	counting := p.Keep
	counting.Within = Age{}
	kept, byOrdered, byWritten := p.Keep.keeps(stamps), p.Keep.keeps(ordered), counting.keeps(written)
	for i := range kept {
		kept[i] |= byOrdered[i] | byWritten[i]
	}
	return kept
}
