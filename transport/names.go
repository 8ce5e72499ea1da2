package transport

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// ErrNames is a kind of the error of a shipment that has sent every increment, but not every name of a moment.
var ErrNames = errors.New("the names of moments were not shipped")

// nameCopier copies the names of moments between the repository and a target.
type nameCopier struct {
	route route
	all   bool // see ShipOptions.All

	isSent bool  // by this run
	err    error // see namesError
}

// forget makes the next call of send copy the names again, for a target that begins a new history.
func (n *nameCopier) forget(hint *hints.Target) {
	hint.Names = ""
	n.isSent = false
}

// send copies the names and the drops that the target is missing, once in a run. It runs as soon as the judge
// allows the shipment: a name must be there before the full backup that lets a prune of the target remove its chain.
// A failure is kept for the end of the run, since it must not hold back the increments.
//
// The hint has a hash of the names that were sent, so the target is asked only after a change, and at the first
// contact. With recheck it is asked again, because it may have lost files.
func (n *nameCopier) send(ctx context.Context, hint *hints.Target, state targetState, recheck bool) {
	if n.err != nil || n.isSent {
		return
	}
	ids, err := repository.ListNames(ctx, n.route.repo)
	if err == nil && len(ids.InForce)+len(ids.Dropped) == 0 {
		return
	}
	mark := hashOf(fmt.Sprint(ids))
	if err == nil && mark == hint.Names && state.isKnown && !recheck {
		return
	}
	var added []repository.NamedMoment
	if err == nil {
		added, err = repository.CopyNames(ctx, n.route.repo, n.route.target)
	}
	n.isSent = true
	n.err = err
	hint.Names = mark
	if err != nil {
		hint.Names = ""
	}
	if !state.hasChain && !n.all && len(added) > 0 && !n.hasEarlierChain(ctx) {
		n.warnOfOlderNames(ctx, added)
	}
}

// hasEarlierChain reports whether the target has a backup of an earlier epoch. The audit then fills its gap.
func (n *nameCopier) hasEarlierChain(ctx context.Context) bool {
	entries, _ := n.route.target.List(ctx, "") // the shipment reports an error
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return repository.IsOfIncrement(e.Name()) })
}

// warnOfOlderNames warns of the names whose moments a new target does not get with the newest chain.
func (n *nameCopier) warnOfOlderNames(ctx context.Context, names []repository.NamedMoment) {
	c, err := catalog.Open(ctx, n.route.repo)
	if err != nil || len(c.Stored) < 2 {
		return // the shipment reports an error
	}
	repo, chains := c.Repo, c.Stored
	for _, m := range names {
		here, err := repo.LocateName(ctx, chains, m)
		there, err2 := repo.LocateName(ctx, chains[len(chains)-1:], m)
		if err == nil && err2 == nil && here.Absence == "" && there.Absence != "" {
			n.route.logger.Warn("a new target gets only the newest chain, which does not have the moment of a name",
				"target", n.route.where, "moment_name", m.Name,
				"next", fault.Stepf("to copy that moment: %s", fault.Run("ship", "--all", "--target", n.route.where)))
		}
	}
}

// fetch copies the names and the drops of the target into the repository of a promoted host, once in its epoch.
// The masters before it have given and dropped them, and its repository may know nothing of that.
func (n *nameCopier) fetch(ctx context.Context, hint *hints.Target) {
	epoch := hint.Log.Head.Epoch
	if n.err != nil || epoch < 2 || epoch == hint.NamesEpoch {
		return
	}
	_, n.err = repository.CopyNames(ctx, n.route.target, n.route.repo)
	if n.err == nil {
		hint.NamesEpoch = epoch
	}
}

// namesError returns why the names of the target and the repository may differ, after a run without another error.
func (n *nameCopier) namesError() error {
	if n.err == nil {
		return nil
	}
	return fault.New(ErrNames, "copying the names of moments").Because(n.err).
		Keeping("all increments were shipped")
}
