package auditstate

import (
	"context"
	"slices"

	"zodbrepl/incremental/history"
)

// deletion says that another program has removed an expired chain from a copy, which leaves no mark there. It is
// stored like a Reach. Without it, a target that this host does not prune would be sent the chain again.
type deletion struct {
	First history.Name `json:"deleted_from"`
	Last  history.Name `json:"deleted_to"`
}

// Deleted returns the entries of the chains that NoteDeleted has recorded.
func (o Of) Deleted(ctx context.Context) (entries []history.Range) {
	found, _ := o.readReaches(ctx) // Reaches reports the error
	for _, d := range found.deleted {
		entries = append(entries, history.Range(d))
	}
	return entries
}

// NoteDeleted records expired chains that have vanished. It forgets those before all the others, which the copy
// still has: none of them is sent anyway.
func (o Of) NoteDeleted(ctx context.Context, chains, others []Reach) error {
	isTooOld := func(entries history.Range) bool {
		return !slices.ContainsFunc(others, func(r Reach) bool { return r.Chain.Compare(entries.First) < 0 })
	}
	for _, r := range chains {
		if entries := (history.Range{First: r.Chain, Last: r.Last.Name}); !isTooOld(entries) {
			name, content := o.encode(deletion(entries))
			if err := o.Repository.Create(ctx, name, content); err != nil {
				return err
			}
		}
	}

	var outdated []string
	for _, entries := range o.Deleted(ctx) {
		if isTooOld(entries) {
			name, _ := o.encode(deletion(entries))
			outdated = append(outdated, name)
		}
	}
	return o.Repository.Remove(ctx, outdated...)
}
