package scrub

import (
	"encoding"
	"encoding/json"
	"hash"
	"time"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

// turnExt makes the name of the file with the progress of a round from that of a Data.fs.
const turnExt = ".zodbrepl-verified"

// round is what a run remembers for the next one. A round compares all of Data.fs, in turns if their time is limited.
type round struct {
	Chain    history.Ref `json:"full"`
	Position int64       `json:"position"`   // the bytes before it were hashed
	Tree     []byte      `json:"tree_state"` // the SHA-256 over the pieces of the increment that it lies in
	Began    time.Time   `json:"began_at"`
}

// turn is the part of a round that one run compares. A nil turn is a whole round.
type turn struct {
	round
	now, until time.Time
	cut        bool // something is left for the next run
}

// readTurn continues the round of a Data.fs. If its file cannot be used, a new round begins.
func readTurn(data string, now time.Time, limit time.Duration) *turn {
	t := &turn{now: now, until: time.Now().Add(limit)}
	if b, err := durable.ReadFile(data+turnExt, 4<<10); err != nil || json.Unmarshal(b, &t.round) != nil {
		t.round = round{}
	}
	return t
}

// resume returns the position at which the turn begins in the chain of a full backup, and sets the tree.
func (t *turn) resume(full repository.Increment, tree hash.Hash) int64 {
	if t == nil {
		return 0
	}
	var chain history.Ref
	if full.Entry != nil {
		chain = full.Entry.Ref()
	}
	if t.cut = false; t.Chain != chain || repository.IsAhead(t.Began, t.now) ||
		tree.(encoding.BinaryUnmarshaler).UnmarshalBinary(t.Tree) != nil {
		t.round = round{Chain: chain, Began: t.now}
		tree.Reset()
	}
	return t.Position
}

// pause reports whether the time is over, and then notes where the next turn begins.
func (t *turn) pause(pos int64, tree hash.Hash) bool {
	if t == nil || t.Chain == (history.Ref{}) || time.Now().Before(t.until) {
		return false
	}
	t.Position, t.cut = pos, true
	t.Tree, _ = tree.(encoding.BinaryMarshaler).MarshalBinary() // SHA-256 never fails at that
	return true
}

// end remembers the progress. After damage, and after the last turn, the next run begins a new round.
func (t *turn) end(data string, isDamaged bool) error {
	var err error
	if t.cut && !isDamaged {
		b, _ := json.Marshal(t.round) // it has only plain values
		err = durable.WriteRecord(data+turnExt, data, append(b, '\n'))
	} else {
		err = durable.Remove(data + turnExt)
	}
	if err != nil {
		return fault.New(nil, "cannot record the progress, so the next run would compare the same bytes").
			Because(err).Remedy("give this user write permission for the directory of %s\notherwise omit --max-time",
			data)
	}
	return nil
}
