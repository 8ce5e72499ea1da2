package catalog

import (
	"cmp"
	"context"
	"iter"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// SearchNeeds are those of a search. It may change them between two files.
type SearchNeeds struct {
	// SkipsOverlaps reports that the search needs each state once, and not each chain.
	SkipsOverlaps bool
	// Since is the transaction at which the search expects to end; 0: it may need all chains.
	Since filestorage.TID
	// AcceptsAnyCopy lets the search begin in the other copies if its repository has no chain that can be chosen.
	AcceptsAnyCopy bool
	// IsForOneFile reports that the search expects to end with its first file.
	IsForOneFile bool
}

// QueuedChain is a chain in one of the copies of a repository.
type QueuedChain struct {
	repository.Chain
	Copy int // the caller's number for that copy
	// IsUnsound reports that the chain is damaged or cannot be read. It replaces no other chain.
	IsUnsound bool

	last     filestorage.TID // 0: the log does not tell its span
	packedTo filestorage.TID
	overlaps bool // the file that reaches furthest back has last, unpacked
}

// NewQueuedChain returns a chain of a copy. It may be abridged.
func NewQueuedChain(chain repository.Chain, copyNumber int) *QueuedChain {
	c := &QueuedChain{Chain: chain, Copy: copyNumber}
	full, last := chain.Increments[0], chain.Last()
	if full.Entry == nil {
		return c
	}

	_, c.IsUnsound = full.GoodChain()
	c.packedTo = LoggedSpan(chain.Increments).Packed
	if IsJournal(last) {
		c.last = last.LastJournalTID()
	} else if last.Entry != nil {
		c.last = last.Entry.Data.LastTID
	}
	return c
}

// lastEntry returns the name of the newest entry of the chain, zero if it has none.
func (c *QueuedChain) lastEntry() history.Name {
	for _, inc := range slices.Backward(c.Increments) {
		if inc.Entry != nil {
			return inc.Entry.Name
		}
	}
	return history.Name{}
}

// isNewer orders the chains. Of two copies of one chain, the one with the later entry is newer.
func (c *QueuedChain) isNewer(other *QueuedChain) bool {
	return cmp.Or(cmp.Compare(c.Stamp, other.Stamp), c.lastEntry().Compare(other.lastEntry())) > 0
}

// Queue decides which chain a search through the past of a database reads next.
//
// The chains of all copies come in one order, the newest first: after a failover and back, those of two copies
// alternate. A pack keeps the transactions after its time, so chains overlap, and a search that needs each state only
// once skips most of them:
//
//	file that was read                  |=========|
//	skipped                          |=========|
//	skipped                       |=========|
//	read next                  |=========|
//	                        |=========|
//	                        ^ pack time ^ last transaction
//
// A chain is skipped only on this evidence:
//
//   - A file that was read has its last transaction, unpacked. So it has no transaction that a failover or a rollback
//     has abandoned.
//   - That file was packed to an earlier time, or an earlier chain of which the same is true was read successfully,
//     and was packed to no later time.
//
// A chain whose ends have no log entries, as those of repozo, is always read. A Queue reads no repository.
type Queue struct {
	needs  *SearchNeeds
	chains []*QueuedChain
	// reached is the pack time of the file that reaches furthest back, if hasReached is set.
	reached    filestorage.TID
	hasReached bool
	isLinked   bool // the chain that was read last overlaps that file
}

// NewQueue returns an empty queue.
func NewQueue(needs *SearchNeeds) *Queue { return &Queue{needs: needs} }

// Add merges the chains of a copy, which begin with the oldest, into the queue. Of two equal chains, the one that was
// there comes first.
func (q *Queue) Add(chains []repository.Chain, copyNumber int) {
	next := 0
	for _, chain := range slices.Backward(chains) {
		c := NewQueuedChain(chain, copyNumber)
		for next < len(q.chains) && !c.isNewer(q.chains[next]) {
			next++
		}
		q.chains = slices.Insert(q.chains, next, c)
		next++
	}
}

// All iterates over the chains, the newest first.
func (q *Queue) All() iter.Seq[*QueuedChain] { return slices.Values(q.chains) }

// Drop removes the chains for which isDropped returns true.
func (q *Queue) Drop(isDropped func(*QueuedChain) bool) {
	q.chains = slices.DeleteFunc(q.chains, isDropped)
}

// Next returns the chain to read, nil if there is none. The chain stays in the queue. isAhead reports that it is read
// in place of newer chains: if that fails, the caller sets IsUnsound and asks again.
//
// It passes no chain of another history, so the states come in the same order as without a skip. It stays in the copy
// of the first chain, since another one may be far away.
func (q *Queue) Next() (next *QueuedChain, isAhead bool) {
	if len(q.chains) == 0 {
		return nil, false
	}

	first := q.chains[0]
	next = first
	for _, c := range q.chains {
		if !c.overlaps || !q.needs.SkipsOverlaps || q.isEnough(next.packedTo) {
			break
		}
		if c.Copy == first.Copy && !c.IsUnsound && c.packedTo < next.packedTo {
			next = c
		}
	}
	return next, next != first
}

func (q *Queue) isEnough(packedTo filestorage.TID) bool {
	return q.needs.Since != 0 && packedTo <= q.needs.Since
}

// Take removes the chain that Next has returned and that was read, and those in whose place it was read.
func (q *Queue) Take(read *QueuedChain) {
	q.isLinked = read.overlaps
	i := slices.Index(q.chains, read)
	newer := slices.DeleteFunc(slices.Clone(q.chains[:i]), func(c *QueuedChain) bool {
		return c.packedTo >= read.packedTo
	})
	q.chains = append(newer, q.chains[i+1:]...)
}

// Searched notes that the search has had all states of an intact Data.fs up to the commit boundary end. It reads the
// headers of the transactions since the last pack. If that fails, the file is no evidence.
func (q *Queue) Searched(ctx context.Context, f *filestorage.File, end int64) {
	if !q.needs.SkipsOverlaps || len(q.chains) == 0 {
		return
	}

	isUnpacked := map[filestorage.TID]bool{}
	for _, c := range q.chains {
		isUnpacked[c.last] = false
	}
	var last, packedTo filestorage.TID
	for t, err := range f.Backwards(end) {
		if err != nil || ctx.Err() != nil {
			return
		}
		last = cmp.Or(last, t.TID)
		if t.Status == filestorage.StatusPacked {
			packedTo = t.TID
			break
		}
		if _, isLast := isUnpacked[t.TID]; isLast {
			isUnpacked[t.TID] = true
		}
	}

	q.reach(packedTo, last, func(c *QueuedChain) bool { return c.last != 0 && isUnpacked[c.last] })
}

// reach notes a file that was searched. A question may ignore a file that reaches no further back than an earlier one,
// or that continues with abandoned transactions, so such a file is no evidence.
func (q *Queue) reach(packedTo, last filestorage.TID, hasLast func(*QueuedChain) bool) {
	mayBeAbandoned := !q.isLinked && last > q.reached
	if q.hasReached && (packedTo >= q.reached || mayBeAbandoned) {
		return
	}
	q.reached, q.hasReached = packedTo, true

	for _, c := range q.chains {
		c.overlaps = hasLast(c)
	}
	q.Drop(func(c *QueuedChain) bool { return c.overlaps && c.packedTo > packedTo })
}

// Forecast returns how many chains the search will read, and the bytes of their Data.fs. A chain that several copies
// have counts once. If a chain fails, or has abandoned transactions, a later forecast may be higher.
func (q *Queue) Forecast() (chains int, size int64) {
	trial := *q
	trial.chains = nil
	for _, c := range q.chains {
		trial.chains = append(trial.chains, new(*c))
	}

	for len(trial.chains) > 0 {
		read, _ := trial.Next()
		chains++
		size += read.End()

		trial.Take(read)
		trial.Drop(func(c *QueuedChain) bool { return c.Stamp == read.Stamp && c.End() <= read.End() })
		if read.last == 0 || !q.needs.SkipsOverlaps {
			continue
		}
		if trial.isEnough(read.packedTo) {
			break
		}
		isWithin := func(c *QueuedChain) bool { return read.packedTo < c.last && c.last <= read.last }
		trial.reach(read.packedTo, read.last, isWithin)
		// read begins with those that were packed to its time.
		trial.Drop(func(c *QueuedChain) bool { return isWithin(c) && c.packedTo == read.packedTo })
	}
	return chains, size
}
