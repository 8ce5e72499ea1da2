package audit

import (
	"context"
	"errors"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/streams"
)

// maxLookups is the number of files above which a listing is cheaper than a request for each.
const maxLookups = 20_000

var errTooMany = errors.New("too many files expire")

// hasAllSizes reports whether a bucket has each file that goes, with its size. That costs a request for each of those
// files, and nothing for the rest of the history. It is enough for a bucket whose own policy would remove them too.
func (x *expiryCheck) hasAllSizes(ctx context.Context, e Expiry) bool {
	if e.IsRetained || x.Err != nil || !backend.AbilitiesOf(x.Place).Has(backend.StoresObjects) {
		return false
	}
	files, err := e.files(ctx)
	if err != nil {
		return false
	}
	has := func(ctx context.Context, f heal.File) bool {
		facts, err := x.Place.Facts(ctx, f.Name)
		return err == nil && facts.Size == f.As(facts.Size).Size
	}
	for _, ok := range streams.Ahead(ctx, slices.Values(files), filesAtOnce, has) {
		if !ok {
			return false
		}
	}
	return ctx.Err() == nil
}

// files returns the entries that go, with their data files, their blob lists, and those of their blobs that go.
func (e Expiry) files(ctx context.Context) (files []heal.File, err error) {
	from := &listed{Source: e.From}
	if err := from.listDirs(ctx); err != nil {
		return nil, err
	}
	incs, err := e.increments(ctx, from)
	if err != nil {
		return nil, err
	}
	add := func(name string) { files = append(files, heal.File{Name: name, Size: from.size(name)}) }
	for _, inc := range incs {
		add(inc.Entry.Name.Path())
		if list := inc.Entry.Data.Blobs; list != nil {
			add(list.File)
		}
		if !inc.Empty() {
			files = append(files, heal.DataOf(inc))
		}
	}
	for b, err := range blob.InStore(repository.AllBlobs(ctx, from, incs)) {
		if err != nil {
			return nil, err
		}
		if f := heal.BlobOf(b); e.Goes(f.Name) {
			files = append(files, f)
		}
		if len(files) > maxLookups {
			return nil, errTooMany
		}
	}
	return files, nil
}

// increments returns those whose entries go.
func (e Expiry) increments(ctx context.Context, from *listed) (all []repository.Increment, _ error) {
	c, err := catalog.Open(ctx, from)
	if err != nil {
		return nil, err
	}
	goes := func(name history.Name) bool { return e.Goes(name.Path()) }
	for _, chain := range repository.ByChain(c.Past.Increments) {
		if !goes(chain[len(chain)-1].Entry.Name) { // a chain is removed from its end
			continue
		}
		chain, problems, err := c.Repo.Logged(ctx, chain)
		if err != nil {
			return nil, err
		}
		if len(problems) > 0 {
			return nil, problems[0]
		}
		for _, inc := range chain {
			if goes(inc.Entry.Name) {
				all = append(all, inc)
			}
		}
		if len(all) > maxLookups {
			return nil, errTooMany
		}
	}
	if len(c.Past.Problems) > 0 { // one of those entries may go
		return nil, c.Past.Problems[0]
	}
	return all, nil
}
