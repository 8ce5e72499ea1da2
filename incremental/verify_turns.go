package incremental

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/clock"
	"zodbrepl/internal/fault"
)

// Verified is what a host remembers of its verifications of a repository. A round reads each increment, then each
// blob, in several runs if their time is limited. So each run begins with what was not read for the longest time.
type Verified struct {
	// Since is when the newest round without a fault began: all that the repository had then was read since.
	Since time.Time `json:"verified_since,omitzero"`
	// Began is when the round began that is not complete; zero: there is none.
	Began time.Time `json:"began_at,omitzero"`
	Fault bool      `json:"found_fault,omitempty"` // by that round
	// Next is the file of the increment that is to be read next. "": the blobs from OID and TID on are.
	Next string          `json:"next_increment,omitempty"`
	OID  filestorage.OID `json:"next_oid,omitzero"`
	TID  filestorage.TID `json:"next_tid,omitzero"`
}

// Damage is the first fault of a verification. It stays until a later one, which reads as much, finds none.
type Damage struct {
	Problem string `json:"problem"`
	Next    string `json:"remedy,omitempty"`
	Quick   bool   `json:"quick,omitempty"` // a quick verification has found it
}

const verifiedHint = "verified"

// FoundDamage returns the damage that this host has found in a repository; the zero Damage is none.
func FoundDamage(ctx context.Context, dir backend.Dir) Damage {
	return ReadHint(ctx, dir, verifiedHint).Damage
}

// recordDamage remembers what was found for status and check. If that fails, they do not know of it: whoever can read
// a repository can verify it.
func (v *verifier) recordDamage(ctx context.Context) {
	if v.Local == "" {
		return
	}
	h := ReadHint(ctx, v.Local, verifiedHint)
	if !v.writes() && h.Damage == (Damage{}) {
		return
	}
	readAll := !v.turn.cut && !v.turn.Fault && (!v.Quick || h.Damage.Quick)
	switch {
	case errors.Is(v.first, fault.Corrupt) || errors.Is(v.first, fault.Gap):
		h.Damage = Damage{Problem: v.first.Error(), Next: fault.Next(v.first), Quick: v.Quick}
		if v.MaxTime == 0 { // a round that has read a part before proves nothing
			h.Verified = Verified{Since: h.Verified.Since}
		}
	case v.first == nil && readAll && h.Damage != Damage{}:
		h.Damage = Damage{}
	default:
		return
	}
	_ = WriteHint(ctx, v.Local, verifiedHint, h)
}

// ReadVerified returns what this host remembers of its verifications of a repository. Rounds that began while the
// clock was ahead prove nothing: nobody knows when that was.
func ReadVerified(ctx context.Context, dir backend.Dir) Verified {
	v := ReadHint(ctx, dir, verifiedHint).Verified
	now, _ := clock.Now() // a command that needs the time fails without it
	if repository.IsAhead(v.Began, now) {
		v = Verified{Since: v.Since}
	}
	if repository.IsAhead(v.Since, now) {
		v.Since = time.Time{}
	}
	return v
}

// turn is the part of a round that a run reads.
type turn struct {
	Verified           // what the next run will know
	first    string    // increment to read; "": that of the next chain
	blobs    blob.ID   // the first to read
	onlyThem bool      // the increments were read
	until    time.Time // nothing more is begun then; zero: everything is read
	begun    bool      // something was
	cut      bool      // something is left for the next run
}

// writes reports whether the host may remember something there: if the time is limited, and if it backs up there. In
// the repositories of others it writes nothing unasked.
func (v *verifier) writes() bool {
	_, own := Backups.LastSuccess(v.Local)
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
	now, err := clock.Now()
	if err != nil {
		return err
	}
	old := ReadVerified(ctx, v.Local)
	v.turn.Since, v.turn.Began = old.Since, now.UTC().Truncate(time.Second)
	if v.MaxTime == 0 {
		return nil
	}
	v.turn.until = time.Now().Add(v.MaxTime)
	isThere := func(c repository.Chain) bool {
		return slices.ContainsFunc(c.Increments, func(inc repository.Increment) bool { return inc.File == old.Next })
	}
	if old.Began.IsZero() || old.Next != "" && !slices.ContainsFunc(chains, isThere) {
		return nil
	}
	v.turn.Began, v.turn.Fault = old.Began, old.Fault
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
		t = Verified{Since: t.Since}
	}
	v.res.Since, v.res.Partial = t.Since, v.turn.cut
	h := ReadHint(ctx, v.Local, verifiedHint)
	h.Verified = t
	if err := WriteHint(ctx, v.Local, verifiedHint, h); err != nil && v.MaxTime > 0 {
		return fault.New(nil, "the next run would begin with the same increments").Because(err).
			Remedy("give this user the right to write to %s, or omit --max-time", v.Local.Path(layout.HintsDir))
	}
	if now, err := clock.Now(); err == nil && v.first == nil {
		Verifications.Succeeded(ctx, v.Local, now.Add(-took), took, true)
	}
	return nil
}
