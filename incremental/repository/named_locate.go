package repository

import (
	"context"
	"errors"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
)

// Absence says why a repository does not have the moment of a name.
type Absence string

// The reasons.
const (
	NotStored    Absence = "not-stored"    // it was never shipped here, has not arrived yet, or was removed
	GivenUp      Absence = "given-up"      // a promoted host did not have the transaction
	OtherLineage Absence = "other-lineage" // the name was given in another history
)

// NamePlace is where a repository has the moment of a name.
type NamePlace struct {
	Absence    Absence // "": the repository has the moment, and the other fields are set
	Chain      int     // index of the chain
	Increments int     // how many of the chain a recovery reads; all of them if the moment is in the journal
}

// LocateName finds the chain from which a recovery takes a named moment: the one in which the name was given, or
// else another that reaches it and was not packed beyond it. chains are those of r.Chains, or the last ones of them.
// It goes by entries and the journal, so a moment in an increment of repozo is NotStored. Increments may count only
// the ends of an abridged chain.
func (r *Repository) LocateName(ctx context.Context, chains []Chain, m NamedMoment) (NamePlace, error) {
	past, err := r.Past(ctx)
	if err != nil || len(past.Increments) == 0 {
		return NamePlace{Absence: NotStored}, err
	}
	doubt, err := r.doubtAbout(ctx, past, m)
	if err != nil {
		return NamePlace{}, err
	}
	chains = slices.Clone(chains)
	for _, p := range m.places(chains) {
		if doubt == "" && chains[p.Chain].Stamp == m.Chain {
			return p, nil
		}
		if p.Increments > 1 { // the increment that has the tid may lie between the ends of an abridged chain
			if chains[p.Chain], _, err = r.Whole(ctx, chains[p.Chain]); err != nil {
				return NamePlace{}, err
			}
		}
	}
	for _, p := range m.places(chains) {
		c := chains[p.Chain]
		// An increment that ends with the transaction removes the doubt: a new log has adopted the chain, or a pack
		// has removed the transaction before the promotion.
		inc := c.Increments[p.Increments-1]
		if inc.Entry.Data.LastTID == m.TID || doubt == "" && c.Stamp >= m.Chain {
			return p, nil
		}
		if doubt != "" {
			continue
		}
		// An earlier chain went on beyond the tid, so Data.fs was replaced. What cannot be read may have it.
		if has, err := inc.Has(ctx, r.src, m.TID); has || err != nil {
			return p, ctx.Err()
		}
	}
	if doubt != "" {
		return NamePlace{Absence: doubt}, nil
	}
	last := past.Increments[len(past.Increments)-1]
	i := slices.IndexFunc(chains, func(c Chain) bool { return c.Last().Entry == last.Entry })
	if i >= 0 && m.TID > last.Entry.Data.LastTID {
		journal, err := past.Journal(ctx, r.src)
		newest := journal.LastJournalTID()
		if sealed, ok := errors.AsType[*backend.SealedError](err); ok {
			newest = sealed.Last
		} else if err != nil && !errors.Is(err, fault.Diverged) { // which is no part of the history
			return NamePlace{}, err
		}
		if newest >= m.TID {
			return NamePlace{Chain: i, Increments: len(chains[i].Increments)}, nil
		}
	}
	return NamePlace{Absence: NotStored}, ctx.Err()
}

// places returns where the chains reach the tid of a name, the most certain first: the chain of the name, those with
// an increment that ends with the tid, the later chains, and the earlier ones.
func (m NamedMoment) places(chains []Chain) []NamePlace {
	var own, ending, later, earlier []NamePlace
	for i, c := range chains {
		switch p := (NamePlace{Chain: i, Increments: c.reaching(m.TID)}); {
		case p.Increments == 0:
		case c.Stamp == m.Chain:
			own = append(own, p)
		case c.Increments[p.Increments-1].Entry.Data.LastTID == m.TID:
			ending = append(ending, p)
		case c.Stamp > m.Chain:
			later = append(later, p)
		default:
			earlier = append(earlier, p)
		}
	}
	return slices.Concat(own, ending, later, earlier)
}

// doubtAbout returns why the transaction of a name may be no part of the history, although later ones are; else "".
func (r *Repository) doubtAbout(ctx context.Context, past *Past, m NamedMoment) (Absence, error) {
	if m.Lineage != "" && m.Lineage != past.Increments[0].Entry.Lineage {
		return OtherLineage, nil
	}
	for _, end := range past.Timeline {
		if m.Epoch == 0 || end.Epoch <= m.Epoch {
			continue
		}
		zero, err := r.log.Read(ctx, end.Zero())
		if err != nil {
			return "", err
		}
		if zero.Kind == history.Promoted && zero.Promotion.Boundary.LastTID < m.TID {
			return GivenUp, nil
		}
	}
	return "", nil
}

// reaching returns how many increments it takes to reach the state after a transaction, or 0 if the entries of the
// chain do not show that state.
func (c Chain) reaching(tid filestorage.TID) int {
	var first filestorage.TID
	for n, inc := range c.Increments {
		if inc.Entry == nil {
			continue
		}
		d := inc.Entry.Data
		if first == 0 {
			first = d.FirstTID
		}
		switch {
		case tid < first || tid < d.PackedTo:
			return 0
		case tid <= d.LastTID:
			return n + 1
		}
	}
	return 0
}
