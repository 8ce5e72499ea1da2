package retention

import (
	"context"
	"errors"
	"iter"
	"math"
	"slices"
	"strings"

	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/catalog"
	"zodbrepl/internal/fault"
)

// A plan holds only some chains whole. Of an abridged one it knows the moments and the size, which is enough to decide
// about it. It never removes anything from one: the chains that lose increments are made whole, a batch in each round.

// digest is what a run has read of an abridged chain.
type digest struct {
	moments []moment // the oldest first; nil: the chain has a fault or a strange file, and is not to be abridged
	stored  int64
}

// open reads the repository, with the chains of the batch whole.
func (p *prune) open(ctx context.Context) (*repository.Repository, error) {
	recent := catalog.Recent
	if p.Orphans || p.damage.ofRepository { // these read every blob list, or every increment that stays
		recent = math.MaxInt
	}
	repo, err := repository.OpenAbridged(ctx, p.removal.place, recent)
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
	var irregular []repository.Stamp
	for _, chain := range c.Stored {
		if !repo.IsAbridged(chain.Stamp) {
			continue
		}
		d, isKnown := p.digests[chain.Last().Entry.Ref()]
		if !isKnown {
			if d, err = digestOf(ctx, repo.Alone(chain.Stamp)); err != nil {
				return err
			}
			p.digests[chain.Last().Entry.Ref()] = d
		}
		if d.moments == nil {
			irregular = append(irregular, chain.Stamp)
		}
	}
	if irregular != nil {
		return p.load(ctx, repo.Unabridged(irregular...))
	}
	p.repo, p.past, p.chains, p.orphans, p.res.Chains = repo, c.Past, c.Stored, nil, []PrunedChain{}
	p.keep, p.later = make([]int, len(p.chains)), map[repository.Stamp]int{}
	return p.understand(c.Others)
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
	d.moments = make([]moment, 0, len(c.Stored[0].Increments))
	for _, inc := range c.Stored[0].Increments {
		if inc.Entry == nil || inc.Entry.Data.Blobs != nil && !alone.Has(inc.Entry.Data.Blobs.File) {
			return digest{}, nil
		}
		d.moments, d.stored = append(d.moments, momentOf(inc)), d.stored+inc.Entry.Data.StoredSize
	}
	return d, nil
}

// digestOf returns that of one of the chains, abridged or not.
func (p *prune) digestOf(c repository.Chain) (d digest) {
	if p.repo.IsAbridged(c.Stamp) {
		return p.digests[c.Last().Entry.Ref()]
	}
	for _, inc := range c.Increments {
		d.moments, d.stored = append(d.moments, momentOf(inc)), d.stored+p.sizes[inc.File]
		if inc.Entry != nil {
			d.stored += inc.Entry.Data.StoredSize
		}
	}
	return d
}

// nextBatch returns the oldest of the abridged chains that are to lose increments, and that no batch has had.
// It ends with the chain that makes it longer than the recent part of a log.
func (p *prune) nextBatch() (batch []repository.Stamp) {
	n := 0
	for _, c := range p.chains {
		if _, loses := p.later[c.Stamp]; loses && n <= catalog.Recent && !slices.Contains(p.batched, c.Stamp) {
			batch, n = append(batch, c.Stamp), n+len(p.digestOf(c).moments)
		}
	}
	return batch
}

// withoutAbridged returns some stored blobs without those that the abridged chains list. For a dry run, it first adds
// those of the increments that later rounds would remove, unless kept has them.
func (r *removal) withoutAbridged(ctx context.Context, blobs, kept iter.Seq2[blob.Blob, error]) (rest []blob.Blob,
	err error) {
	collect := func(from iter.Seq2[blob.Blob, error]) {
		var all []blob.Blob
		for b, failed := range from {
			if err = failed; err != nil {
				break
			}
			all = append(all, b)
		}
		rest = all
	}
	collect(blobs)
	for _, isGoing := range []bool{true, false} {
		for _, c := range r.abridged {
			stay, loses := r.foreseen[c.Stamp]
			if err != nil || isGoing && !loses || !isGoing && (len(rest) == 0 || loses && stay == 0) {
				continue
			}
			if c, _, err = r.repo.Whole(ctx, c); err != nil {
				break
			}
			if !loses {
				stay = len(c.Increments)
			}
			if stay = min(stay, len(c.Increments)); isGoing {
				theirs := repository.AllBlobs(ctx, r.place, c.Increments[stay:])
				collect(blob.Merge(blob.Each(rest), blob.InStore(blob.Without(theirs, kept))))
			} else {
				collect(blob.Without(blob.Each(rest), repository.AllBlobs(ctx, r.place, c.Increments[:stay])))
			}
		}
	}
	if fault.IsDamage(err) {
		err = errors.Join(errDamagedList, err)
	}
	return rest, err
}
