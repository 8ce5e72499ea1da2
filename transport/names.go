package transport

import (
	"context"
	"errors"
	"fmt"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/repo/catalog"
)

// ErrNames is a kind of the error of a shipment that has sent every increment, but not every name of a moment.
var ErrNames = errors.New("the names of moments were not shipped")

// sendNames copies the names and the drops that the target is missing, once in a run. It runs as soon as the judge
// allows the shipment: a name must be there before the full backup that lets a prune of the target remove its chain.
// A failure is kept for the end of the run, since it must not hold back the increments.
//
// The hint has a hash of the names that were sent, so the target is asked only after a change, and at the first
// contact. With recheck it is asked again, because it may have lost files.
func (s *shipment) sendNames(ctx context.Context, recheck bool) {
	if s.namesErr != nil || s.namesSent {
		return
	}
	ids, err := repository.ListNames(ctx, s.Repository)
	if err == nil && len(ids.InForce)+len(ids.Dropped) == 0 {
		return
	}
	mark := hashOf(fmt.Sprint(ids))
	if err == nil && mark == s.hint.Names && s.sent != (history.Ref{}) && !recheck {
		return
	}
	var added []repository.NamedMoment
	if err == nil {
		added, err = repository.CopyNames(ctx, s.Repository, s.target)
	}
	if s.namesSent, s.hint.Names, s.namesErr = true, mark, err; err != nil {
		s.hint.Names = ""
	}
	if s.there.Chain == (history.Name{}) && !s.All && len(added) > 0 {
		s.warnOfOlderNames(ctx, added)
	}
}

// warnOfOlderNames warns of the names whose moments a new target does not get with the newest chain.
func (s *shipment) warnOfOlderNames(ctx context.Context, names []repository.NamedMoment) {
	c, err := catalog.Open(ctx, s.Repository)
	if err != nil || len(c.Stored) < 2 {
		return // the shipment reports an error
	}
	repo, chains := c.Repo, c.Stored
	for _, m := range names {
		here, err := repo.LocateName(ctx, chains, m)
		there, err2 := repo.LocateName(ctx, chains[len(chains)-1:], m)
		if err == nil && err2 == nil && here.Absence == "" && there.Absence != "" {
			s.Log.Warn("a new target gets only the newest chain, which does not have the moment of a name",
				"target", s.where, "moment_name", m.Name,
				"next", "to copy that moment, ship to an empty target with --all")
		}
	}
}

// fetchNames copies the names and the drops of the target into the repository of a promoted host, once in its epoch.
// The masters before it have given and dropped them, and its repository may know nothing of that.
func (s *shipment) fetchNames(ctx context.Context) {
	epoch := s.hint.Log.Head.Epoch
	if s.namesErr != nil || s.data == "" || epoch < 2 || epoch == s.hint.NamesEpoch {
		return
	}
	if _, s.namesErr = repository.CopyNames(ctx, s.target, s.Repository); s.namesErr == nil {
		s.hint.NamesEpoch = epoch
	}
}

// namesError returns why the names of the target and the repository may differ, after a run without another error.
func (s *shipment) namesError() error {
	if s.namesErr == nil {
		return nil
	}
	return fault.New(ErrNames, "copying the names of moments").Because(s.namesErr).
		Keeping("all increments were shipped")
}
