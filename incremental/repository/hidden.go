package repository

import (
	"errors"
	"path"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
)

// Hidden returns the unreadable or missing entries that may stand for transactions after the end of the last of the
// chains, which are those of Repository.Chains. While there is one, the newest recovery point is not known.
// JournalProblems has the other reasons for that.
//
// A damaged entry hides nothing if a .dat lists an increment in its place. One of a later format may mean anything.
// The head was read once, so JournalProblems takes its journal for usable: if another read of it fails, it is hidden.
func (p *Past) Hidden(chains []Chain) (hidden []Problem) {
	var logged history.Name
	var last filestorage.TID // of logged
	var journaled int64      // the end of the journal after logged
	listed := 0              // increments after logged that have no entry
	for _, c := range chains {
		for _, inc := range c.Increments {
			switch {
			case inc.Entry != nil:
				logged, last, listed = inc.Entry.Name, inc.Entry.Data.LastTID, 0
			case inc.Stamp != "":
				listed++
			default:
				journaled = inc.End
			}
		}
	}
	after := slices.DeleteFunc(slices.Clone(p.Problems), func(problem Problem) bool {
		name, err := history.ParseName(path.Base(problem.File))
		stale := !p.Timeline.Has(name) && name.Compare(p.Head.Name) < 0
		return err != nil || stale || name.Compare(logged) <= 0
	})
	for i, problem := range after {
		if i >= listed || errors.Is(problem, fault.LaterFormat) || problem.File == p.Head.Path() {
			hidden = append(hidden, problem)
		}
	}
	for _, e := range p.unjoined {
		had := e.Promotion.Boundary
		if e.Previous.Name.Compare(logged) > 0 && had.LastTID > last && had.Position != journaled {
			hidden = append(hidden, Problem{e.Previous.Name.Path(), fault.New(fault.Gap, "%s was promoted with "+
				"transaction %s, after an entry that has not arrived here", e.Host, had.LastTID)})
		}
	}
	return hidden
}
