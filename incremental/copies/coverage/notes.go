package coverage

import (
	"context"
	"fmt"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/placement"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// Note is advice about a copy that is no problem of check.
type Note struct {
	Kind       string     `json:"note_kind"`
	Repository string     `json:"repository"`
	Message    string     `json:"message"`
	Remedy     fault.Step `json:"remedy"`
}

// The kinds of notes.
const (
	olderChains = "older-chains"
	notPruned   = "not-pruned"
)

func newNote(kind string, about backend.Source, message string, step fault.Step) Note {
	return Note{Kind: kind, Repository: about.String(), Message: message, Remedy: step}
}

// Copy is a repository or a target whose inventory is known.
type Copy struct {
	*Inventory
	placement.Policies
	Local    backend.Dir // "": it is encrypted, or on another host
	Since    time.Time   // when this host began to use it; zero: long ago
	HasHolds bool
}

// Site is a master's repository with the copies that could be read.
type Site struct {
	Repository backend.Dir
	Copies     []Copy
	HasPatches bool
	Now        time.Time

	names []repository.NamedMoment
}

// Notes returns those of all copies.
func (s Site) Notes(ctx context.Context) (notes []Note) {
	names, err := repository.ReadNames(ctx, s.Repository)
	if err != nil { // any chain may be retained; the audit reports the error
		return nil
	}
	s.names = names
	for _, c := range s.Copies {
		if c.Local != s.Repository {
			notes = append(notes, s.olderChainsFor(ctx, c)...)
		}
		notes = append(notes, s.unpruned(ctx, c)...)
	}
	return notes
}

// decide returns the verdicts about a copy under a policy, as of a time.
func (s Site) decide(c Copy, policy placement.Policy, known []placement.Chain, at time.Time) []placement.Verdict {
	stock := placement.Copy{Chains: upTo(c.parts(), at), Policy: policy, GivenUp: c.pruned.Pruned}
	return placement.Decide(stock, placement.Known{Chains: upTo(known, at), Names: s.names, Now: at})
}

// upTo returns chains without their recovery points after a time.
func upTo(chains []placement.Chain, at time.Time) (earlier []placement.Chain) {
	for _, c := range chains {
		n, _ := slices.BinarySearch(c.Deltas, at.Unix()+1)
		c.Deltas = c.Deltas[:n]
		if !c.Stamp.Time().After(at) {
			earlier = append(earlier, c)
		}
	}
	return earlier
}

// olderChainsFor returns a note if a target surely retains older chains that it has neither got nor given up.
func (s Site) olderChainsFor(ctx context.Context, target Copy) []Note {
	isOffered, isReadable := map[repository.Stamp]bool{}, map[repository.Stamp]bool{}
	var known []placement.Chain
	for _, donor := range s.Copies {
		known = append(known, donor.parts()...)
		for _, r := range s.offeredBy(ctx, donor, target) {
			known = append(known, placement.Chain{Stamp: r.Stamp, Full: r.Chain})
			isOffered[r.Stamp] = true
			isReadable[r.Stamp] = isReadable[r.Stamp] || !backend.AbilitiesOf(donor.src).Has(backend.IsSealed)
		}
	}
	if len(isOffered) == 0 {
		return nil
	}

	count, step := 0, fault.Stepf("run %s", fault.Run("ship", "--all"))
	for _, v := range s.decide(target, target.OfShip, known, s.Now.Add(day)) { // stamps may be a little ahead
		if !isOffered[v.Stamp] || v.Retention != placement.Retained || v.Presence == placement.GivenUp {
			continue
		}
		count++
		if !isReadable[v.Stamp] {
			step = fault.Stepf("an encrypted target must be read for that: %s",
				fault.Run("ship", "--all", "--key", "RECOVERY.KEY"))
		}
	}
	if count == 0 {
		return nil
	}
	message := fmt.Sprintf("does not have %s that another copy has", fault.Count(count, "older chain"))
	return []Note{newNote(olderChains, target.src, message, step)}
}

// offeredBy returns the older chains that a donor has, and a target has not. The audit's records leave out the files
// without an entry, which are not shipped.
func (s Site) offeredBy(ctx context.Context, donor, target Copy) []auditstate.Reach {
	newest := target.chains[len(target.chains)-1].stamp
	isMissing := func(stamp repository.Stamp) bool { return stamp < newest && !target.has(stamp) }
	if !slices.ContainsFunc(donor.chains, func(c chain) bool { return isMissing(c.stamp) }) {
		return nil
	}
	records := auditstate.Of{Repository: s.Repository, Copy: donor.src.String()}
	known, _ := records.Reaches(ctx) // the audit reports the error
	isOfNoUse := func(r auditstate.Reach) bool { return !donor.has(r.Stamp) || !isMissing(r.Stamp) }
	return slices.DeleteFunc(known, isOfNoUse)
}
