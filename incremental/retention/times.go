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

// kept returns for each moment, the newest first, the words that keep it.
func (p *prune) kept() []words {
	var chains [][]moment
	for _, c := range p.chains {
		chains = append(chains, p.digestOf(c).moments)
	}
	// from yields the moments without the n newest ones.
	from := func(n int) iter.Seq[moment] {
		return func(yield func(moment) bool) {
			skip := n
			for _, chain := range slices.Backward(chains) {
				for _, m := range slices.Backward(chain) {
					if skip--; skip < 0 && !yield(m) {
						return
					}
				}
			}
		}
	}
	kept, n := p.keptByAnyClock(from(0)), 0
	for m := range from(0) {
		if !p.isUnplaced(m) {
			break
		}
		n++
	}
	// The place of these in the history is not known, so they must not use up what the words keep.
	if n > 0 {
		for i, words := range p.keptByAnyClock(from(n)) {
			kept[n+i] |= words
		}
	}
	return kept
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
