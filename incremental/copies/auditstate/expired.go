package auditstate

import (
	"context"
	"slices"

	"zodbrepl/incremental/copies/placement"
	"zodbrepl/incremental/history"
)

// expiry says that a copy has no use for some entries that it does not have, although no mark there shows that.
// Another program has removed their expired chain, or only the listing of another copy has shown that they have
// expired. The marks of chains that its policy retains are recorded too, since they cannot be read while the copy is
// away, and are lost with it. It is stored like a Reach.
type expiry struct {
	First history.Name `json:"expired_from"`
	Last  history.Name `json:"expired_to"`
}

// Expired returns the entries that NoteExpired has recorded. They count as given up.
func (o Of) Expired(ctx context.Context) (entries []history.Range) {
	found, _ := o.readReaches(ctx) // Reaches reports the error
	for _, e := range found.expired {
		entries = append(entries, history.Range(e))
	}
	return entries
}

// NoteExpired records entries that the copy is not to be sent. It keeps only the records of those that end one of the
// chains of the other copies: no others could be sent.
func (o Of) NoteExpired(ctx context.Context, entries []history.Range, others []placement.Chain) error {
	var outdated []string
	recorded := o.Expired(ctx)
	for _, r := range slices.Concat(entries, recorded) {
		name, content := o.encode(ctx, expiry(r))
		switch {
		case !slices.ContainsFunc(others, func(c placement.Chain) bool { return r.Has(c.Last) }):
			outdated = append(outdated, name)
		case !slices.Contains(recorded, r):
			if err := o.Repository.Create(ctx, name, content); err != nil {
				return err
			}
		}
	}
	return o.Repository.Remove(ctx, outdated...)
}
