package retention

import (
	"slices"
	"time"

	"zodbrepl/incremental/repository"
)

// farAhead is how far a stamp may be ahead of the clock and still count as the time of its backup. Up to there it may
// as well be this clock that is wrong, and the difference passes by itself.
const farAhead = 30 * 24 * time.Hour

func (p *prune) isFarAhead(s repository.Stamp) bool { return s.Time().After(p.now.Add(farAhead)) }

// kept returns for each moment, the newest first, the words that keep it.
func (p *prune) kept() [][]string {
	var incs []repository.Increment
	for _, c := range p.chains {
		incs = append(incs, c.Increments...)
	}
	slices.Reverse(incs)
	kept := p.keptByAnyClock(incs)
	// The place of these in the history is not known, so they must not use up what the words keep.
	if n := slices.IndexFunc(incs, func(inc repository.Increment) bool { return !p.isUnplaced(inc) }); n > 0 {
		for i, words := range p.keptByAnyClock(incs[n:]) {
			kept[n+i] = append(kept[n+i], words...)
		}
	}
	return kept
}

// isUnplaced reports whether repozo has made an increment with a clock that was ahead. Its stamp sorts last, but
// repozo ignores it, and has continued with the stamps of the right clock.
func (p *prune) isUnplaced(inc repository.Increment) bool {
	return inc.Entry == nil && repository.IsAhead(inc.Stamp.Time(), p.now)
}

// keptByAnyClock returns the words that keep each of some increments, the newest first. A wrong clock spoils stamps
// and the times in entries in different ways, and which of them is right cannot always be told. So a moment stays if
// a word keeps it by any of these:
//
//	stamps    They never go back, so they outlast a clock that was behind. After one that was far ahead they advance
//	          by a second for each backup and tell nothing: then the entry's time stands in.
//	ordered   The entries' times, none later than now or than the next backup. They outlast a clock that was ahead.
//	written   The entries' times as they are: the backups of a wrong clock keep their own days. They tell no age.
func (p *prune) keptByAnyClock(incs []repository.Increment) [][]string {
	var stamps, ordered, written []time.Time
	next := p.now
	for _, inc := range incs {
		stamp := inc.Stamp.Time()
		created := stamp
		if inc.Entry != nil {
			created = inc.Entry.Created
		}
		if created.Before(next) {
			next = created
		}
		if inc.Entry != nil && p.isFarAhead(inc.Stamp) {
			if stamp = created; created.After(p.now.Add(farAhead)) {
				stamp = next
			}
		}
		stamps, ordered, written = append(stamps, stamp), append(ordered, next), append(written, created)
	}
	counting := p.Keep
	counting.Within = Age{}
	kept, byOrdered, byWritten := p.Keep.keeps(stamps), p.Keep.keeps(ordered), counting.keeps(written)
	for i := range kept {
		kept[i] = slices.Concat(kept[i], byOrdered[i], byWritten[i])
	}
	return kept
}
