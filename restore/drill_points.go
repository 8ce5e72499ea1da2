package restore

import (
	"context"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/salvage"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

// recoverBoth recovers the newest moment, then an earlier one. They share one catalog, and read no blob twice.
func (d *drill) recoverBoth(ctx context.Context, res *repository.Drill) (err error) {
	if isRepository(d.Source, d.Scratch) {
		return fault.New(fault.Usage, "the scratch directory %s is the repository itself", d.Scratch)
	}
	dir, remove, err := MakeScratch(d.Scratch, "drill")
	if err != nil {
		return failedTrial(catalog.Moment{}, err)
	}
	defer func() { err = errors.Join(err, remove()) }()
	d.blobs = drilledBlobs{list: filepath.Join(dir, "verified")}
	defer d.releaseIncrements()

	newest, err := d.recover(ctx, dir, catalog.Moment{})
	if err != nil {
		return failedTrial(catalog.Moment{}, err)
	}
	res.Moments = append(res.Moments, newest)
	if d.Brief {
		return nil
	}

	for before := newest.LastTID; ; {
		at, err := d.earlier(ctx, before)
		if err != nil {
			return failedTrial(at, err)
		}
		if at.TID == 0 {
			return nil
		}

		m, err := d.recover(ctx, dir, at)
		if salvage.IsDamage(err, d.Source.String()) { // reported when its chain was the newest
			before = at.TID
			continue
		}
		if err != nil {
			return failedTrial(at, err)
		}
		res.Moments = append(res.Moments, m)
		return nil
	}
}

func failedTrial(at catalog.Moment, err error) error {
	return fault.New(nil, "trial recovery of %s", at).Because(err).Keeping("the repository is unchanged")
}

// earlier returns a random recovery point before tid that is the end of an increment, and the zero Moment if there is
// none. The catalog decides what is a recovery point. With an error, the moment is the one that could not be planned.
func (d *drill) earlier(ctx context.Context, tid filestorage.TID) (catalog.Moment, error) {
	isNoEnd := func(inc repository.Increment) bool {
		return inc.Entry == nil || inc.Entry.Data.Transactions == 0 || inc.Entry.Data.LastTID >= tid
	}
	for _, chain := range d.shuffled {
		if isOfDamage(chain.Increments) {
			continue
		}

		chain, _ = d.first.Whole(ctx, chain) // Plan reports the error
		ends := slices.DeleteFunc(slices.Clone(chain.Increments), isNoEnd)
		for _, j := range rand.Perm(len(ends)) {
			at := catalog.MomentAt(ends[j].Entry.Data.LastTID)
			at.Named = true // after a rollback, several chains span a tid that only one of them has

			plan, err := d.first.Plan(ctx, catalog.Request{At: at})
			if errors.Is(err, catalog.ErrMomentMissing) || err == nil && isOfDamage(plan.Chain) {
				continue
			}
			return at, err
		}
	}
	return catalog.Moment{}, nil
}

// isOfDamage reports whether a chain was made of a damaged Data.fs. That was reported when the chain was the newest.
func isOfDamage(chain []repository.Increment) bool {
	_, is := chain[0].GoodChain()
	return is
}

// recover recovers a moment into a directory, checks the result, and removes it.
func (d *drill) recover(ctx context.Context, dir string, at catalog.Moment) (m repository.DrilledMoment, err error) {
	dataDir := filepath.Join(dir, "data")
	if err := durable.MakeSubdir(dataDir, 0o700); err != nil {
		return m, unusableScratch(dir, err)
	}
	defer func() { err = errors.Join(err, removeTree(dataDir)) }()

	o := d.RecoverOptions
	o.At = at
	o.Output = filepath.Join(dataDir, "Data.fs")
	o.Blobs.SkipPacked = true // that is recorded, and no fault
	blobDir := filepath.Join(dataDir, "blobs")
	if !o.Blobs.None {
		o.Blobs.Directory = blobDir
	}

	r := newRecovery(o, d.Scratch)
	r.drill = d
	r.catalog = d.first
	d.blobs.unwritten = 0
	start := time.Now()
	if err := r.run(ctx); err != nil {
		return m, err
	}
	res := r.res
	m = repository.DrilledMoment{Chain: res.Chain, LastTime: res.LastTime, Transactions: res.Transactions,
		Blobs: res.Blobs, BlobBytes: res.BlobBytes, LackingBlobs: res.LackingBlobs, UnwrittenBlobs: d.blobs.unwritten,
		Seconds: time.Since(start).Seconds()}
	r.named = repository.BlobNames{} // the checks need the memory

	// No check reads a blob, so they are removed meanwhile. What stays goes with the directory.
	var removal sync.WaitGroup
	defer removal.Wait()
	removal.Go(func() { _ = removeTree(blobDir) })

	err = d.check(ctx, r, at.TID == 0, &m)
	return m, err
}

// admit is called by a recovery of the drill once it has its plan, and before it writes.
func (d *drill) admit(r *recovery) error {
	d.first = r.catalog
	if r.At.TID == 0 && !d.Brief {
		d.shuffled = nil
		for _, i := range rand.Perm(len(r.catalog.Chains)) {
			d.shuffled = append(d.shuffled, r.catalog.Chains[i])
		}
		d.keepIncrements(r.plan, d.shuffled[0])
	}
	return d.requireSpace(r.res.Size)
}
