package history

import "zodbrepl/filestorage"

// Two files cannot show whether a pack has removed a commit, or the history went on without it before the pack: once
// its objects are written again, the packed file has the same bytes. So journals, standbys and spares ask
// Absence.Explain before they give up a commit.

// PackEvidence is what shows that a pack has happened since a commit, and has removed it.
type PackEvidence int

// The kinds of evidence.
const (
	// NoPack: no pack has happened since the commit, or the file has an older revision of one of its objects.
	NoPack PackEvidence = iota
	// InferredPack: the marks and the revisions in the file fit such a pack.
	InferredPack
	// SeenPack: also, the file that the pack has read had the commit, or the master's backups have it before the pack.
	SeenPack
)

// Absence is what is known of a commit that a later state of its database does not have.
type Absence struct {
	TID   filestorage.TID
	Epoch int   // in which the commit was part of the history
	Zeros Zeros // that led to the later state
	// IsRolledBack: a rollback is recorded or announced that may have undone the commit.
	IsRolledBack bool
	Pack         PackEvidence
}

// Cause is why a commit is missing. Only Packed permits removing the last copy of its bytes.
type Cause int

// The causes.
const (
	Unexplained     Cause = iota // the master went back without a person's word
	LeftByPromotion              // the promoted host did not have it
	Undone                       // by a rollback
	ProbablyPacked               // the history goes on without an alarm, and the bytes are kept
	Packed
)

// Explain returns why the commit is missing, and the entry of the promotion that has left it behind, if one has. A
// pack explains it only if one has happened since, and no rollback or promotion.
func (a Absence) Explain() (Cause, *Entry) {
	switch promoted := a.leftBehindBy(); {
	case promoted != nil:
		return LeftByPromotion, promoted
	case a.IsRolledBack:
		return Undone, nil
	case a.Pack == SeenPack:
		return Packed, nil
	case a.Pack == InferredPack:
		return ProbablyPacked, nil
	}
	return Unexplained, nil
}

// leftBehindBy returns the first promotion whose host did not have the commit, or nil. It needs only the entries that
// begin the epochs: every log has those, and retention never removes them.
func (a Absence) leftBehindBy() *Entry {
	for _, e := range a.Zeros {
		if e.Kind == Promoted && e.Epoch > a.Epoch && e.Promotion.Boundary.LastTID < a.TID {
			return e
		}
	}
	return nil
}
