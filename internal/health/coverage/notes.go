package coverage

import (
	"context"
	"fmt"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/health/auditstate"
)

// Note is advice about a copy that is no problem of check.
type Note struct {
	Kind       string `json:"note_kind"`
	Repository string `json:"repository"`
	Message    string `json:"message"`
	Remedy     string `json:"remedy"`

	Step fault.Step `json:"-"` // Remedy with its commands
}

// The kinds of notes.
const (
	olderChains = "older-chains"
	notPruned   = "not-pruned"
)

func newNote(kind string, about backend.Source, message string, step fault.Step) Note {
	return Note{Kind: kind, Repository: about.String(), Message: message, Remedy: step.String(), Step: step}
}

// Copy is a repository or a target whose inventory is known.
type Copy struct {
	*Inventory
	Policies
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

func (s Site) isNamed(stamp repository.Stamp) bool {
	return slices.ContainsFunc(s.names, func(n repository.NamedMoment) bool { return n.Chain == stamp })
}

// olderChainsFor returns a note if ship --all would give a target older chains.
func (s Site) olderChainsFor(ctx context.Context, target Copy) []Note {
	readable, sealed := s.offered(ctx, target)
	if target.OfShip != nil && len(readable)+len(sealed) > 0 {
		all := union(s.Copies)
		retained, _ := verdicts(all, target.OfShip, s.Now.Add(day)) // stamps may be a little ahead
		isUnwanted := func(stamp repository.Stamp) bool {
			return !slices.Contains(retained, stamp) && !s.isNamed(stamp)
		}
		readable = slices.DeleteFunc(readable, isUnwanted)
		sealed = slices.DeleteFunc(sealed, isUnwanted)
	}
	count := int64(len(readable) + len(sealed))
	if count == 0 {
		return nil
	}

	step := fault.Stepf("run %s", fault.Run("ship", "--all"))
	if len(sealed) > 0 {
		step = fault.Stepf("an encrypted target must be read for that: %s",
			fault.Run("ship", "--all", "--key", "RECOVERY.KEY"))
	}
	message := fmt.Sprintf("does not have %s that another copy has", fault.Count(count, "older chain"))
	return []Note{newNote(olderChains, target.src, message, step)}
}

// offered returns the older chains that other copies have, and that a target neither has nor has pruned. sealed are
// those that only recovery.key can read. The audit's records leave out the files without an entry, which are not
// shipped.
func (s Site) offered(ctx context.Context, target Copy) (readable, sealed []repository.Stamp) {
	newest := target.chains[len(target.chains)-1].stamp
	isMissing := func(stamp repository.Stamp) bool { return stamp < newest && !target.has(stamp) }
	isReadable := map[repository.Stamp]bool{}
	for _, donor := range s.Copies {
		if !slices.ContainsFunc(donor.chains, func(c chain) bool { return isMissing(c.stamp) }) {
			continue
		}
		records := auditstate.Of{Repository: s.Repository, Copy: donor.src.String()}
		known, _ := records.Reaches(ctx) // the audit reports the error
		for _, r := range known {
			if donor.has(r.Stamp) && isMissing(r.Stamp) && !target.pruned.Removed(r.Chain) {
				isReadable[r.Stamp] = isReadable[r.Stamp] || !backend.AbilitiesOf(donor.src).Has(backend.IsSealed)
			}
		}
	}
	for stamp, ok := range isReadable {
		if ok {
			readable = append(readable, stamp)
		} else {
			sealed = append(sealed, stamp)
		}
	}
	return readable, sealed
}
