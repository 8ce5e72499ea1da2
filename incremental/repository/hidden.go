package repository

import (
	"errors"
	"path"
	"slices"

	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
)

// Hidden returns the unreadable entries that may stand for transactions after the end of the last of the chains, which
// are those of Repository.Chains. While there is one, the newest recovery point is not known. JournalProblems has the
// other reasons for that.
//
// A damaged entry hides nothing if a .dat lists an increment in its place. One of a later format may mean anything.
func (p *Past) Hidden(chains []Chain) (hidden []Problem) {
	var logged history.Name
	listed := 0 // increments after logged that have no entry
	for _, c := range chains {
		for _, inc := range c.Increments {
			if inc.Entry != nil {
				logged, listed = inc.Entry.Name, 0
			} else if inc.Stamp != "" { // else it is a journal
				listed++
			}
		}
	}
	after := slices.DeleteFunc(slices.Clone(p.Problems), func(problem Problem) bool {
		name, err := history.ParseName(path.Base(problem.File))
		stale := !p.Timeline.Has(name) && name.Compare(p.Head.Name) < 0
		return err != nil || stale || name.Compare(logged) <= 0
	})
	for i, problem := range after {
		if i >= listed || errors.Is(problem, fault.LaterFormat) {
			hidden = append(hidden, problem)
		}
	}
	return hidden
}
