package verify

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"time"

	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
)

// turn is the part of a round that a run reads.
type turn struct {
	hints.Verified           // what the next run will know
	first          string    // increment to read; "": that of the next chain
	blobs          blob.ID   // the first to read
	onlyThem       bool      // the increments were read
	until          time.Time // nothing more is begun then; zero: everything is read
	begun          bool      // something was
	continued      bool      // an earlier run began the round
	cut            bool      // something is left for the next run
}

// writes reports whether the host may remember something there: if the time is limited, and if it backs up there. In
// the repositories of others it writes no hints.
func (v *verifier) writes() bool {
	_, own := hints.Backups.LastSuccess(v.Local)
	return v.Local != "" && (v.MaxTime > 0 || own)
}

// remembers reports whether the host remembers this verification.
func (v *verifier) remembers() bool {
	return !v.Quick && v.total > 0 && v.writes()
}

// takeTurn continues the round of earlier runs if the time is limited. Otherwise it begins another one, and also if
// the increment that was to be read next is gone.
func (v *verifier) takeTurn(ctx context.Context, chains []repository.Chain) error {
	if !v.remembers() {
		return nil
	}
	now := clock.Now(ctx)
	old := hints.ReadVerified(ctx, v.Local)
	v.turn.Since, v.turn.Began = old.Since, now.UTC().Truncate(time.Second)
	if v.MaxTime == 0 {
		return nil
	}
	defer func() { v.turn.until = time.Now().Add(v.MaxTime) }()
	isThere := func(c repository.Chain) bool {
		if next := repository.StampOf(old.Next); c.Stamp <= next && next <= c.Last().Stamp {
			c, _, _ = v.repo.Whole(ctx, c) // the round reports the faults
		}
		return slices.ContainsFunc(c.Increments, func(inc repository.Increment) bool { return inc.File == old.Next })
	}
	if old.Began.IsZero() || old.Next != "" && !slices.ContainsFunc(chains, isThere) {
		return nil
	}
	v.turn.Began, v.turn.Fault, v.turn.continued = old.Began, old.Fault, true
	v.turn.first, v.turn.blobs, v.turn.onlyThem = old.Next, blob.ID{OID: old.OID, TID: old.TID}, old.Next == ""
	return nil
}

// left returns those increments of a chain that the round has not read yet.
func (t *turn) left(incs []repository.Increment) []repository.Increment {
	i := 0
	if t.first != "" {
		i = slices.IndexFunc(incs, func(inc repository.Increment) bool { return inc.File == t.first })
	}
	if i < 0 || t.onlyThem {
		return nil
	}
	t.first = ""
	return incs[i:]
}

// extend adds the time that reading the log has taken. Otherwise a long log could use up the time of every run.
func (t *turn) extend(took time.Duration) {
	if !t.until.IsZero() {
		t.until = t.until.Add(took)
	}
}

// isLate reports whether the time is over. Every run reads something.
func (t *turn) isLate() bool {
	t.cut = t.cut || t.begun && !t.until.IsZero() && time.Now().After(t.until)
	t.begun = true
	return t.cut
}

// increments yields increments until the time is over.
func (t *turn) increments(incs []repository.Increment) iter.Seq[repository.Increment] {
	return func(yield func(repository.Increment) bool) {
		for _, inc := range incs {
			if t.isLate() {
				t.Next = cmp.Or(t.Next, inc.File)
				return
			}
			if !yield(inc) {
				return
			}
		}
	}
}

// listed yields those blobs of a list that the round has not read yet, until the time is over.
func (t *turn) listed(list iter.Seq2[blob.Blob, error]) iter.Seq2[blob.Blob, error] {
	return func(yield func(blob.Blob, error) bool) {
		for b, err := range list {
			if err == nil && b.Compare(t.blobs) < 0 {
				continue
			}
			if err == nil && t.isLate() {
				t.OID, t.TID = b.OID, b.TID
				return
			}
			if !yield(b, err) {
				return
			}
		}
	}
}

// endTurn remembers how far the round has come, and how long this run took if it has found no fault. That may fail
// unless the next run depends on it: whoever can read a repository can verify it.
func (v *verifier) endTurn(ctx context.Context, took time.Duration) error {
	if !v.remembers() || v.MaxTime == 0 && v.first != nil {
		return nil
	}
	t := v.turn.Verified
	if t.Fault = t.Fault || v.first != nil; !v.turn.cut {
		if !t.Fault {
			t.Since = t.Began
		}
		t = hints.Verified{Since: t.Since}
	}
	v.res.Since, v.res.Partial = t.Since, v.turn.cut
	h := hints.ReadVerification(ctx, v.Local)
	h.Verified = t
	if err := h.Write(ctx, v.Local); err != nil && v.MaxTime > 0 {
		return fault.New(nil, "cannot record the progress, so the next run would begin with the same increments").
			Because(err).
			Remedy("give this user write permission for %s\notherwise omit --max-time",
				v.Local.Path(layout.HintsDir))
	}
	if v.first == nil {
		hints.Verifications.Succeeded(ctx, v.Local, clock.Now(ctx).Add(-took), took, true)
	}
	return nil
}
