package continuity

import (
	"fmt"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// Relation is that of a Data.fs to its backup.
type Relation int

// The relations.
const (
	Unknown    Relation = iota // it differs, and the evidence does not show why
	Continues                  // it begins with the backed-up bytes
	Packed                     // it was rewritten, and a pack explains each transaction that is missing
	RolledBack                 // a backed-up transaction is missing, and no pack explains that
	Damaged                    // it has the history, with bytes that have changed
	Foreign                    // it shares no transaction with the backup
)

// Probe is a set of the kinds of evidence that have to be fetched.
type Probe uint8

// The probes. Each sets the field of Evidence with its name.
const (
	ProbeNewest Probe = 1 << iota
	ProbeRefused
	ProbeMark
	ProbeShared
	ProbeOld
	ProbeChain
)

// Likeness is the result of comparing a Data.fs with the hashes of its backup.
type Likeness int

// The likenesses.
const (
	Presumed Likeness = iota // it was not compared
	Unlike                   // it has other transactions at the positions of the backed-up ones
	Intact
	Altered // it has the same transactions, with other bytes
)

// Presence is the result of a search for a transaction, or for any of several.
type Presence int

// The presences. Zero is not known.
const (
	Present  Presence = iota + 1
	Packable          // it is missing where a pack may have removed it, or where damage hides it
	Missing
)

// Sought is a transaction, 0 for none, and its presence in the file.
type Sought struct {
	TID filestorage.TID
	Is  Presence
}

// Survey is the result of looking for each backed-up transaction in the file.
type Survey struct {
	IsDone   bool            // it has reached their end, or Lost
	IsShared bool            // the file has one of them
	Removed  filestorage.TID // the first that is missing where a pack may have removed it
	// Lost is missing where a pack keeps everything, or one of its objects has an older revision as its current one,
	// or has none and is no garbage.
	Lost       filestorage.TID
	IsRepacked bool // a transaction that had no mark has one now, or is among the removed ones
}

// Evidence is what is known of a Data.fs and its backup.
type Evidence struct {
	// Tried are the probes that were fetched or cannot be. The field of one that has failed stays zero.
	Tried Probe

	HasEnd     bool // the file has the boundary at which the backup ends
	Bytes      Likeness
	IsBroken   bool // a damaged header hides some of its transactions
	IsStranger bool // no increment is known to be made of this host and path
	IsAccepted bool // its master has backed it up, with a Data.fs.old that is not at hand
	// IsDescent: the question is only whether the file descends from the backup. The newest transaction shows that.
	IsDescent bool

	Newest  Sought   // the last backed-up transaction, also of a journal
	Refused Sought   // one that an earlier verdict has found lost
	Mark    bool     // the marks in the file, or Data.fs.old, show a pack since the backup
	Shared  Presence // of any backed-up transaction
	Old     Survey   // by the transactions of a Data.fs.old that is the backed-up file and that a pack has read
	Chain   Survey   // by those of the backup
}

// Verdict is the answer of Judge. If it Needs a probe, the rest is zero.
type Verdict struct {
	Relation
	Needs Probe
	// Lost is a transaction that is missing from a file that is RolledBack, or Foreign by a survey.
	Lost filestorage.TID
	// IsCertain: nothing suggests that a Foreign file is this database after packs that left no backed-up transaction.
	IsCertain bool
}

// Judge returns the relation that the evidence shows, or the probe that it needs next.
func Judge(e Evidence) Verdict {
	switch isAlien := e.IsStranger && !e.IsShared(); {
	case e.Newest.TID != 0 && e.lacks(ProbeNewest):
		return Verdict{Needs: ProbeNewest}
	case isAlien && e.lacks(ProbeShared):
		return Verdict{Needs: ProbeShared}
	case isAlien && e.Shared == Missing:
		return Verdict{Relation: Foreign, IsCertain: true}
	case e.Newest.Is == Missing, e.Newest.Is == Packable && e.Newest.TID == e.Refused.TID:
		return Verdict{Relation: RolledBack, Lost: e.Newest.TID}
	case e.IsBroken && (e.Newest.Is == 0 || e.Refused.TID != 0):
		return Verdict{}
	case e.HasEnd && e.Newest.Is == Packable && !e.IsBroken && e.lacks(ProbeChain): // the marks may be older
		return Verdict{Needs: ProbeChain}
	case e.HasEnd && e.Chain.Lost != 0:
		return Verdict{Relation: RolledBack, Lost: e.Chain.Lost}
	case e.HasEnd && e.Bytes != Unlike:
		return e.unlessDamaged(Continues)
	case e.HasEnd, e.IsDescent && e.Newest.Is == Present:
		return e.unlessDamaged(Packed)
	case e.Refused.TID != 0 && e.lacks(ProbeRefused):
		return Verdict{Needs: ProbeRefused}
	case e.Refused.TID != 0 && e.Refused.Is != Present: // a pack after the refusal explains nothing
		return Verdict{Relation: RolledBack, Lost: e.Refused.TID}
	}
	return e.judgeRewritten()
}

// judgeRewritten judges a file without the end of its backup, of which no transaction is known to be lost.
func (e Evidence) judgeRewritten() Verdict {
	isUnhashed := e.Bytes == Presumed && !e.IsBroken
	switch {
	case isUnhashed && e.lacks(ProbeMark):
		return Verdict{Needs: ProbeMark}
	case isUnhashed && !e.Mark && e.Newest.Is == Present: // a survey would take a damaged tid for a loss
		return Verdict{}
	case !e.IsBroken && e.lacks(ProbeOld):
		return Verdict{Needs: ProbeOld}
	case !e.IsShared() && e.lacks(ProbeShared):
		return Verdict{Needs: ProbeShared}
	case !e.IsShared() && e.Shared == Missing:
		return Verdict{Relation: Foreign}
	case e.IsBroken && !e.IsShared():
		return Verdict{}
	case e.IsBroken, e.Old.IsDone && e.Old.Lost == 0 && e.IsShared():
		return e.unlessDamaged(Packed)
	case e.lacks(ProbeChain): // it has the last word on a loss: Data.fs.old may be damaged
		return Verdict{Needs: ProbeChain}
	}
	switch s := e.Chain; {
	case s.Lost != 0:
		return Verdict{Relation: RolledBack, Lost: s.Lost}
	case s.Removed != 0 && !e.IsShared():
		return Verdict{Relation: Foreign, Lost: s.Removed}
	case s.Removed != 0 && !s.IsRepacked && !e.IsAccepted: // only the marks of an earlier pack are there
		return Verdict{Relation: RolledBack, Lost: s.Removed}
	case s.IsRepacked, s.IsDone && !isUnhashed, !s.IsDone && e.Mark && e.IsShared() && e.Old.Lost == 0:
		return e.unlessDamaged(Packed)
	}
	return Verdict{}
}

func (e Evidence) lacks(p Probe) bool { return e.Tried&p == 0 }

// IsShared reports whether the file is known to be of the backed-up database.
func (e Evidence) IsShared() bool {
	return e.HasEnd || e.Newest.Is == Present || e.Refused.Is == Present || e.Shared == Present || e.Old.IsShared ||
		e.Chain.IsShared
}

func (e Evidence) unlessDamaged(r Relation) Verdict {
	if e.IsBroken || e.Bytes == Altered {
		r = Damaged
	}
	return Verdict{Relation: r}
}

// Descends reports whether the file is known to have the history of the backup, also if it is damaged.
func (v Verdict) Descends() bool {
	return v.Relation == Continues || v.Relation == Packed || v.Relation == Damaged
}

// ErrSharesNothing is the kind of the Refusal of a Foreign file that may be this database. It is a fault.Diverged.
var ErrSharesNothing = fmt.Errorf("no transaction is shared: %w", fault.Diverged)

// ErrPacked is the kind of the error about a master's file whose pack is not backed up yet. It is a fault.Diverged.
var ErrPacked = fmt.Errorf("a Data.fs was packed: %w", fault.Diverged)

// ErrTruncated is the kind of the error about a file that has lost its end, and is not known to be the master's.
var ErrTruncated = fmt.Errorf("a Data.fs is truncated: %w", fault.Diverged)

// Refusal returns the error about a file that is RolledBack or Foreign, and nil for any other. blobs may be "".
func (v Verdict) Refusal(data, repo, blobs string) *fault.Error {
	another := repository.AnotherDatabase(data, repo)
	switch {
	case v.Relation == RolledBack:
		return repository.WentBack(data, repo, blobs, v.Lost)
	case v.Relation != Foreign:
		return nil
	case v.IsCertain:
		return another
	}
	return fault.New(ErrSharesNothing, "%s shares no transaction with the repository %s: it is another database, or "+
		"packs have removed every backed-up transaction", data, repo).
		Remedy("if this is another database, %s\n"+
			"if this is the same database, start a new chain, which each standby follows: %s",
			fault.NextStep(another), fault.Run("backup", "--replaced"))
}
