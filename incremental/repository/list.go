package repository

import (
	"cmp"
	"context"
	"maps"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
)

// Listing is the content of a repository, as zodbrepl list prints it.
type Listing struct {
	Repository string        `json:"repository"`
	Lineage    string        `json:"lineage,omitempty"` // absent when repozo alone has written there
	Chains     []ListedChain `json:"chains"`
	Names      []ListedName  `json:"named_moments"`
	Problems   []string      `json:"problems"`

	later error
}

// Later returns the refusal of an entry, a journal or a name of a later format, which the listing omits, or nil.
func (l Listing) Later() error { return l.later }

// ListedChain is a chain of a Listing.
type ListedChain struct {
	Chain      Stamp             `json:"chain"`
	Increments []ListedIncrement `json:"increments"`
}

// ListedIncrement is an increment of a Listing. Positions and sizes are bytes. Without an entry only the stored size
// and the fields that a .dat records are set.
type ListedIncrement struct {
	Stamp        Stamp           `json:"stamp"`
	File         string          `json:"file"`
	Kind         history.Kind    `json:"kind"`
	Codec        string          `json:"codec"`
	Entry        history.Ref     `json:"entry,omitzero"` // absent when repozo made it
	Host         string          `json:"host,omitempty"`
	Start        int64           `json:"start"`
	End          int64           `json:"position"`
	StoredSize   int64           `json:"stored_bytes"`
	Transactions int64           `json:"transaction_count"`
	FirstTID     filestorage.TID `json:"first_tid"`
	LastTID      filestorage.TID `json:"last_tid"`
	Reason       string          `json:"reason,omitempty"`
	Blobs        int64           `json:"blob_count"` // that it lists
	BlobBytes    int64           `json:"blob_bytes"` // of those that the repository has
	// Base is the chain that a full backup rests on, if it is stored as a patch.
	Base Stamp `json:"base_chain,omitempty"`
}

// ListedName is a name of a Listing. Chain or Absence is set, unless a problem hides which.
type ListedName struct {
	Name    string          `json:"moment_name"`
	ID      string          `json:"name_id"`
	TID     filestorage.TID `json:"tid"`
	Time    time.Time       `json:"time"`
	Host    string          `json:"host"`
	Named   time.Time       `json:"named_at"`
	Chain   Stamp           `json:"chain,omitempty"`
	Absence Absence         `json:"absence,omitempty"`
}

// List reads the log, the names and the .dat files of a repository, and no increment. Faults are in the Listing's
// Problems; the error is that of the listing of src or of ctx.
func List(ctx context.Context, src backend.Source) (Listing, error) {
	repo, err := Open(ctx, src)
	if err != nil {
		return emptyListing(src), err
	}
	return repo.List(ctx, func(*ListedChain) {})
}

func emptyListing(src backend.Source) Listing {
	return Listing{Repository: src.String(), Chains: []ListedChain{}, Names: []ListedName{}, Problems: []string{}}
}

// List is the function List for a repository that is open. It calls each with every chain, whole, and keeps what that
// leaves of it.
func (r *Repository) List(ctx context.Context, each func(*ListedChain)) (Listing, error) {
	l := emptyListing(r.src)
	chains, others, err := r.Chains(ctx)
	if err != nil {
		return l, err
	}
	sizes, err := r.SizesWithoutEntry(ctx, chains)
	if err != nil {
		return l, err
	}
	for n, c := range chains {
		c, faults, err := r.Whole(ctx, c)
		if err != nil {
			return l, err
		}
		if others = append(others, faults...); r.IsAbridged(c.Stamp) {
			more, err := r.SizesWithoutEntry(ctx, []Chain{c})
			if err != nil {
				return l, err
			}
			maps.Copy(sizes, more)
			chains[n] = c.Abridged()
		}
		lc := ListedChain{Chain: c.Stamp, Increments: make([]ListedIncrement, 0, len(c.Increments))}
		for _, i := range c.Increments {
			li := ListedIncrement{Stamp: i.Stamp, File: i.File, Kind: i.Kind, Codec: i.Codec(), Start: i.Start,
				End: i.End, StoredSize: sizes[i.File]}
			if e := i.Entry; e != nil {
				l.Lineage = e.Lineage
				li.Entry, li.Host, li.Reason = e.Ref(), e.Host, e.Data.Reason
				li.StoredSize, li.Transactions = i.StoredSize(), e.Data.Transactions
				if i.IsPatch() {
					li.Base = i.Base()
				}
				li.FirstTID, li.LastTID = e.Data.FirstTID, e.Data.LastTID
				if e.Data.Blobs != nil {
					li.Blobs, li.BlobBytes = e.Data.Blobs.Count, e.Data.Blobs.Bytes
				}
			}
			lc.Increments = append(lc.Increments, li)
		}
		each(&lc)
		l.Chains = append(l.Chains, lc)
		for _, p := range c.Problems {
			l.Problems = append(l.Problems, p.Error())
		}
	}
	for _, p := range others {
		l.Problems = append(l.Problems, p.Error())
	}
	if l.later = FirstLater(others); l.later == nil {
		if l.later = RefuseLaterJournals(ctx, r.src, r.past.Head.Name); l.later != nil {
			l.Problems = append(l.Problems, l.later.Error())
		}
	}
	for _, name := range r.Unpublished(ctx, chains) {
		if len(r.past.Listing.Entries) == 0 {
			l.Problems = append(l.Problems, name+": no .dat lists it; recover uses it if it continues a chain")
		}
	}
	l.addNames(ctx, r, chains)
	return l, ctx.Err()
}

func (l *Listing) addNames(ctx context.Context, repo *Repository, chains []Chain) {
	names, problems, err := CheckNames(ctx, repo.src)
	if err != nil {
		l.Problems = append(l.Problems, err.Error())
	}
	for _, p := range problems {
		l.Problems = append(l.Problems, p.Error())
	}
	l.later = cmp.Or(l.later, FirstLater(problems))
	for _, m := range names {
		at, err := repo.LocateName(ctx, chains, m)
		listed := ListedName{Name: m.Name, ID: m.ID, TID: m.TID, Time: m.TID.Time(), Host: m.Host, Named: m.Created}
		if err != nil {
			l.Problems = append(l.Problems, "cannot locate the name "+m.Name+": "+err.Error())
		} else if listed.Absence = at.Absence; at.Absence == "" {
			listed.Chain = chains[at.Chain].Stamp
		}
		l.Names = append(l.Names, listed)
	}
}
