package auditstate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

const (
	// ChangesFormat is that of the note.
	ChangesFormat = 1

	changesFile = "findings/entries.faulty"
	maxChanges  = 4 << 20 // bytes
)

// Changes are the changed and lost entries of a copy that only a host's memory shows. They are noted in the copy
// itself, before its finding: a command without that memory would find nothing, and clear it.
type Changes []Change

// Change is an entry with the hash that it had, and that with which it was found; zero: it is missing.
type Change struct {
	history.Ref
	Found history.Hash `json:"found_sha256,omitzero"`
	// Guess says how the two forms differ, if Found may also be the good one. Only repair then replaces it.
	Guess string `json:"undecided,omitempty"`
	// Of a missing entry, another host learns the Reach that it ends, or after which entry the log broke off.
	Chain history.Name     `json:"full,omitzero"`
	Zero  history.Ref      `json:"epoch_start,omitzero"`
	Stamp repository.Stamp `json:"stamp,omitzero"`
	After history.Ref      `json:"log_end,omitzero"`
}

// Vanished returns the change for a chain that the copy has lost.
func (r Reach) Vanished() Change {
	return Change{Ref: r.Last, Chain: r.Chain, Zero: r.Zero, Stamp: r.Stamp}
}

// Vanished returns the chains that the copy has lost.
func (c Changes) Vanished() (all []Reach) {
	for _, lost := range c {
		if lost.Stamp != "" {
			all = append(all, Reach{lost.Chain, lost.Ref, lost.Zero, lost.Stamp})
		}
	}
	return all
}

type changesDocument struct {
	Format  int     `json:"format"`
	Entries Changes `json:"entries"`
}

// ReadChanges returns those that are noted in a copy. A note that is damaged or cannot be read is an error if there is
// a finding that it may uphold.
func ReadChanges(ctx context.Context, src backend.Source) (Changes, error) {
	noted, err := readChanges(ctx, src)
	if err == nil || errors.Is(err, fault.Unreachable) || ctx.Err() != nil {
		return noted, err
	}
	if !hasFinding(ctx, src) {
		return nil, nil
	}
	return nil, fault.New(nil, "cannot read which entries of %s have changed", src).Because(err).
		Remedy("%s", fault.UnlessLater(err, fault.Stepf("let this user read %s; if it is damaged, the audit "+
			"replaces it, on the master: %s", fault.Path(src, changesFile), fault.Run("backup", "-v"))))
}

func hasFinding(ctx context.Context, src backend.Source) bool {
	_, has := finding.Open(ctx, "", src).Get(finding.DamagedRepository)
	return has
}

func readChanges(ctx context.Context, src backend.Source) (Changes, error) {
	b, err := backend.ReadSmall(ctx, src, changesFile, maxChanges)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	var doc changesDocument
	if err = json.Unmarshal(b, &doc); doc.Format > ChangesFormat {
		return nil, fault.Later(nil, fault.Path(src, changesFile)+": a note", doc.Format, ChangesFormat)
	} else if err != nil || doc.Format != ChangesFormat {
		return nil, fault.New(fault.Corrupt, "%s is damaged", fault.Path(src, changesFile))
	}
	return doc.Entries, nil
}

// Replace makes these the noted ones of a copy, atomically. An account that may not delete leaves an empty note.
func (c Changes) Replace(ctx context.Context, p backend.Place, noted Changes) error {
	if ctx = context.WithoutCancel(ctx); slices.Equal(c, noted) || len(c) == 0 && p.Remove(ctx, changesFile) == nil {
		return nil
	}
	b, err := json.MarshalIndent(changesDocument{ChangesFormat, c}, "", "  ")
	if err != nil {
		return err
	}
	return backend.WriteFile(ctx, p, changesFile, append(b, '\n'))
}

func (c Change) problem(in fmt.Stringer) repository.Problem {
	err := fault.New(fault.Corrupt, "the entry has changed since an earlier audit").
		Remedy("%s", fault.FromCopy(in.String()))
	if c.Guess != "" {
		err = fault.New(fault.Corrupt, "%s, and either may be damaged", c.Guess).
			Remedy("on the master, replace it by that of the other copy, which the log can continue: %s",
				fault.Run("repair", "-r", in.String()))
	}
	if c.Found == (history.Hash{}) {
		audit := fault.Run("backup", "-v")
		if c.Stamp != "" { // a chain waits only for a target
			audit = fault.Run("ship")
		}
		err = fault.New(fault.Gap, "missing, although the master knows that it was there").
			Remedy("on the master, this restores it from another copy, or says why not: %s", audit)
	}
	return repository.Problem{File: c.Path(), Err: err}
}

// Problems returns one for each.
func (c Changes) Problems(in fmt.Stringer) (all []repository.Problem) {
	for _, change := range c {
		all = append(all, change.problem(in))
	}
	return all
}

// Unsettled returns a problem for each noted entry that is still as it was found, unless the finding was accepted. It
// leaves out those that the caller has seen itself.
func (c Changes) Unsettled(ctx context.Context, src backend.Source, listing history.Listing,
	seen Changes) (all []repository.Problem) {
	if len(c) == 0 || !hasFinding(ctx, src) {
		return nil
	}
	for _, change := range c {
		// No prune marks an entry that was lost before, but it marks the rest of its chain.
		isPruned := listing.Removed(change.Name) || change.Stamp != "" && listing.Removed(change.Chain)
		if isPruned || slices.Contains(seen, change) {
			continue
		}
		switch e, err := repository.ReadLog(src).Read(ctx, change.Name); {
		case errors.Is(err, fs.ErrNotExist):
			all = append(all, Change{Ref: change.Ref, Stamp: change.Stamp}.problem(src))
		case err == nil && e.SHA256 == change.Found:
			all = append(all, change.problem(src))
		case err != nil:
			all = append(all, repository.Problem{File: change.Path(), Err: err})
		}
	}
	return all
}

// ChangeBehind returns the noted damage of a repository or its target for which a verdict takes them for two
// histories; otherwise nil.
func ChangeBehind(ctx context.Context, v history.Verdict, copies ...backend.Source) error {
	if !errors.Is(v.Error(), fault.Diverged) {
		return nil
	}
	for _, src := range copies {
		noted, _ := readChanges(ctx, src) // the verdict stands
		for _, c := range noted {
			if c.Name != v.Entry.Name {
				continue
			}
			if e, err := repository.ReadLog(src).Read(ctx, c.Name); err == nil && e.SHA256 == c.Found {
				p := c.problem(src)
				p.File = fault.Path(src, p.File)
				return p
			}
		}
	}
	return nil
}

// With adds the entries that this host has not seen before they changed.
func (known Ends) With(noted Changes) Ends {
	all := Ends{}
	maps.Copy(all, known)
	for _, c := range noted {
		was, ok := all[c.Path()]
		isRevised := c.Guess != "" && was.Changed == c.SHA256
		if c.Found != (history.Hash{}) && (!ok || was.Entry == c.Found && !isRevised) {
			all[c.Path()] = End{Entry: c.SHA256, Changed: c.Found, Guess: c.Guess}
		}
	}
	return all
}

// WithNoted is With for the changes that are noted in a copy.
func (known Ends) WithNoted(ctx context.Context, src backend.Source) (Ends, error) {
	noted, err := ReadChanges(ctx, src)
	return known.With(noted), err
}
