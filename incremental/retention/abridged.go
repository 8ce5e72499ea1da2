package retention

import (
	"context"
	"encoding/binary"
	"errors"
	"iter"
	"slices"
	"strings"

	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// A plan holds only some chains whole. Of an abridged one it knows the moments and the size, which is enough to decide
// about it. It never removes anything from one: the chains that lose increments are made whole, a batch in each round.

// digest is what a run has read of an abridged chain.
type digest struct {
	count    int    // of its increments; 0: the chain has a fault or a strange file, and is not to be abridged
	steps    []byte // from each moment to the next, as varints: 2 to 4 bytes instead of 16
	last     moment
	stored   int64
	hasBlobs bool
}

// add adds the next increment. Without an entry, its size is missing from stored.
func (d *digest) add(inc repository.Increment) {
	m := momentOf(inc)
	d.steps = binary.AppendVarint(binary.AppendVarint(d.steps, m.stamp-d.last.stamp), m.created-d.last.created)
	if d.count, d.last = d.count+1, m; inc.Entry != nil {
		d.stored, d.hasBlobs = d.stored+inc.StoredSize(), d.hasBlobs || inc.Entry.Data.Blobs != nil
	}
}

// moments returns those of the increments, the oldest first. A step that has overflowed in add does so again here.
func (d digest) moments() []moment {
	all, steps, m := make([]moment, d.count), d.steps, moment{}
	for i := range all {
		for _, seconds := range []*int64{&m.stamp, &m.created} {
			step, n := binary.Varint(steps)
			*seconds, steps = *seconds+step, steps[n:]
		}
		all[i] = m
	}
	return all
}

// increments reads those of the abridged chain c again. It fails unless it gets all of them: the blobs that only an
// unread one lists would count as unused.
func (d digest) increments(ctx context.Context, repo *repository.Repository,
	c repository.Chain) ([]repository.Increment, error) {
	incs, problems, err := repo.Logged(ctx, c.Increments)
	switch {
	case err != nil:
		return nil, err
	case len(problems) > 0:
		return nil, problems[0]
	case len(incs) != d.count:
		return nil, fault.New(fault.Busy, "%s: the chain %s changed while it was read", repo.Source(), c.Stamp).
			Remedy("run the command again")
	}
	return incs, nil
}

// ends identifies an abridged chain by the stamps of its first and its last increment.
type ends [2]repository.Stamp

func endsOf(c repository.Chain) ends { return ends{c.Stamp, c.Last().Stamp} }

// abridged is an abridged chain of a plan.
type abridged struct {
	repository.Chain
	digest
	stay int // how many of its increments are to stay
}

func (a abridged) loses() bool { return a.stay < a.count }

// retained returns the ends of the part that stays after all rounds.
func (a abridged) retained(ctx context.Context, repo *repository.Repository) (c repository.Chain, err error) {
	switch {
	case a.stay == 0:
		return c, nil
	case !a.loses():
		return a.Chain, nil
	}
	incs, err := a.increments(ctx, repo, a.Chain)
	if err != nil {
		return c, err
	}
	return repository.Chain{Stamp: a.Stamp, Increments: incs[:a.stay]}.Abridged(), nil
}

// open reads the repository, with the chains of the batch whole.
func (p *prune) open(ctx context.Context) (*repository.Repository, error) {
	repo, err := repository.OpenAbridged(ctx, p.removal.place, catalog.Recent)
	if err != nil {
		return nil, err
	}
	return repo.Unabridged(p.batch...), nil
}

// load sets repo, past and chains, and has a digest of each chain that remains abridged.
func (p *prune) load(ctx context.Context, repo *repository.Repository) error {
	c, err := catalog.Of(ctx, repo)
	if err != nil {
		return err
	}
	irregular := c.Baseless()
	for i, chain := range c.Stored {
		if !repo.IsAbridged(chain.Stamp) {
			continue
		}
		d, isKnown := p.digests[endsOf(chain)]
		if !isKnown {
			if p.skims && p.Progress != nil { // no old chain is in memory now
				p.Progress(int64(i), int64(len(c.Stored)))
			}
			if d, err = digestOf(ctx, repo.Alone(chain.Stamp)); err != nil {
				return err
			}
			p.digests[endsOf(chain)] = d
		}
		if d.count == 0 {
			irregular = append(irregular, chain.Stamp)
		}
	}
	if irregular != nil {
		return p.load(ctx, repo.Unabridged(irregular...))
	}
	p.repo, p.past, p.chains, p.orphans, p.res.Chains = repo, c.Past, c.Stored, nil, []PrunedChain{}
	if err := p.understand(c.Others); err != nil {
		return err
	}
	if err := p.findBases(ctx, c); err != nil {
		return err
	}
	err = c.Arrange(ctx, catalog.Options{Skim: p.skims, Jobs: p.Jobs})
	p.history, p.decisive = partsOf(c.Chains, p.chains), c.Decisive
	return err
}

func digestOf(ctx context.Context, alone *repository.Repository) (d digest, err error) {
	c, err := catalog.Of(ctx, alone)
	if err != nil || len(c.Stored) != 1 || len(c.Others)+len(c.Stored[0].Problems) > 0 {
		return d, err
	}
	for _, name := range alone.Names() {
		_, isData := repository.ParseFileName(name)
		if (isData || strings.HasSuffix(name, layout.BlobsExt)) && !c.Past.Mentions(name) {
			return d, nil
		}
	}
	for _, inc := range c.Stored[0].Increments {
		if inc.Entry == nil || inc.Entry.Data.Blobs != nil && !alone.Has(inc.Entry.Data.Blobs.File) {
			return digest{}, nil
		}
		d.add(inc)
	}
	return d, nil
}

// digestOf returns that of one of the chains, abridged or not.
func (p *prune) digestOf(c repository.Chain) (d digest) {
	if p.repo.IsAbridged(c.Stamp) {
		return p.digests[endsOf(c)]
	}
	for _, inc := range c.Increments {
		d.add(inc)
		d.stored += p.sizes[inc.File]
	}
	return d
}

// nextBatch returns the oldest of the abridged chains that are to lose increments, and that no batch has had.
// It ends with the chain that makes it longer than the recent part of a log. Where there are patches it returns
// the newest, which must go before their bases.
func (p *prune) nextBatch() (batch []repository.Stamp) {
	n, chains := 0, slices.All(p.abridged)
	if len(p.bases) > 0 {
		chains = slices.Backward(p.abridged)
	}
	for _, c := range chains {
		if c.loses() && n <= catalog.Recent && !slices.Contains(p.batched, c.Stamp) {
			batch, n = append(batch, c.Stamp), n+c.count
		}
	}
	return batch
}

// withoutAbridged returns some stored blobs without those that the abridged chains list. For a dry run, it first adds
// those of the increments that later rounds would remove, unless kept has them.
func (r *removal) withoutAbridged(ctx context.Context, blobs, kept iter.Seq2[blob.Blob, error]) ([]blob.Blob, error) {
	rest, err := collect(blobs)
	if err != nil {
		return nil, err
	}
	for _, isGoing := range []bool{true, false} {
		for _, c := range r.abridged {
			switch {
			case isGoing && c.loses():
				theirs := r.blobsOf(ctx, c, c.stay, c.count)
				rest, err = collect(blob.Merge(blob.Each(rest), blob.InStore(blob.Without(theirs, kept))))
			case !isGoing && len(rest) > 0 && c.stay > 0:
				rest, err = collect(blob.Without(blob.Each(rest), r.blobsOf(ctx, c, 0, c.stay)))
			}
			if err != nil {
				return nil, err
			}
		}
	}
	return rest, nil
}

// blobsOf yields the blobs that the increments of an abridged chain list, from an index up to another.
func (r *removal) blobsOf(ctx context.Context, c abridged, from, to int) iter.Seq2[blob.Blob, error] {
	return func(yield func(blob.Blob, error) bool) {
		if !c.hasBlobs {
			return
		}
		incs, err := c.increments(ctx, r.repo, c.Chain)
		if err != nil {
			yield(blob.Blob{}, err)
			return
		}
		for b, err := range repository.AllBlobs(ctx, r.place, incs[from:to]) {
			if fault.IsDamage(err) {
				err = errors.Join(errDamagedList, err)
			}
			if !yield(b, err) {
				return
			}
		}
	}
}

func collect(blobs iter.Seq2[blob.Blob, error]) (all []blob.Blob, _ error) {
	for b, err := range blobs {
		if err != nil {
			return nil, err
		}
		all = append(all, b)
	}
	return all, nil
}
