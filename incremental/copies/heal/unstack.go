package heal

import (
	"context"
	"slices"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// Unstack frees the chains that rest on damage which no copy can repair: it replaces the oldest of their patches with
// the whole file. That makes them recoverable if their base has lost data. If it has lost only a blob or a blob list,
// the base can then expire, and its damage with it. lost are the files that are known to be damaged or missing.
func (r *Run) Unstack(ctx context.Context, lost []string) error {
	c, err := catalog.Open(ctx, r.view)
	if err != nil || len(catalog.BasesOf(c.Past)) == 0 {
		return err
	}
	u := newUnstacking(r, c, lost)

	ends := map[repository.Stamp]int64{}  // of the chains that can be recovered whole
	flawed := map[repository.Stamp]bool{} // the chains that have lost blobs, and those that rest on one
	for _, chain := range repository.ByChain(c.Past.Increments) {
		full := chain[0]
		lacksBlobs, err := u.lacksBlobs(ctx, chain)
		if err != nil {
			return err
		}

		// A chain that has lost the same blob gains nothing from a whole file.
		isBaseless := full.IsPatch() && ends[full.Base()] < full.Entry.Data.Patch.Boundary.Position
		restsOnFlaw := flawed[full.Base()]
		if isBaseless || restsOnFlaw && !lacksBlobs {
			isReplaced, err := u.makeWhole(ctx, full)
			if err != nil {
				return err
			}
			isBaseless = isBaseless && !isReplaced
			restsOnFlaw = restsOnFlaw && !isReplaced
		}

		flawed[full.Stamp] = lacksBlobs || restsOnFlaw
		if !isBaseless && u.hasData(chain) {
			ends[full.Stamp] = chain[len(chain)-1].End
		}
	}
	return nil
}

// unstacking is the state of one Unstack.
type unstacking struct {
	run       *Run
	catalog   *catalog.Catalog
	lost      map[string]bool
	lostData  []string
	lostBlobs bool
	// mayRebuild: the repository may be able to make a whole file from its own patch.
	mayRebuild bool
}

func newUnstacking(r *Run, c *catalog.Catalog, lost []string) *unstacking {
	u := &unstacking{run: r, catalog: c, lost: map[string]bool{}}
	for _, name := range lost {
		if r.view.has(name) {
			continue
		}
		u.lost[name] = true
		u.lostBlobs = u.lostBlobs || strings.HasPrefix(name, "blobs/") || strings.HasSuffix(name, ".blobs")
		if _, isData := repository.ParseFileName(name); isData {
			u.lostData = append(u.lostData, name)
		}
	}
	u.mayRebuild = u.lostData == nil && !backend.AbilitiesOf(r.Place).Has(backend.IsSealed)
	return u
}

// hasData reports whether a chain has all its entries and data files.
func (u *unstacking) hasData(chain []repository.Increment) bool {
	full, last := chain[0], chain[len(chain)-1]
	isIts := func(name string) bool { return full.File <= name && name <= last.File }
	// A changed entry is a problem of the one after it.
	breaksLog := func(p repository.Problem) bool {
		return full.Entry.Name.Path() < p.File && p.File <= last.Entry.Next().Path()
	}
	return full.Kind == history.Full && !slices.ContainsFunc(u.catalog.Past.Problems, breaksLog) &&
		!slices.ContainsFunc(u.lostData, isIts) && (u.catalog.Repo.IsAbridged(full.Stamp) || IsContiguous(chain))
}

// lacksBlobs reports whether a blob of a chain, or a list of them, is lost. It reads the lists only if any is.
func (u *unstacking) lacksBlobs(ctx context.Context, chain []repository.Increment) (bool, error) {
	if !u.lostBlobs {
		return false, nil
	}
	incs, _, err := u.catalog.Repo.Logged(ctx, chain)
	if err != nil {
		return false, err
	}

	for b, err := range blob.InStore(repository.AllBlobs(ctx, u.run.view, incs)) {
		switch {
		case IsLost(err), err == nil && u.lost[blob.Store.Path(b.OID, b.TID)]:
			return true, nil
		case err != nil:
			return false, err
		}
	}
	return false, nil
}

// makeWhole replaces a patch with the whole file from the other copy. That copy may have pruned the chain, so the
// repository itself is the second source.
func (u *unstacking) makeWhole(ctx context.Context, full repository.Increment) (isReplaced bool, err error) {
	if isReplaced, err = u.run.replacePatch(ctx, full); isReplaced || err != nil || !u.mayRebuild {
		return isReplaced, err
	}

	own := *u.run
	own.From = own.Place
	isReplaced, err = own.replacePatch(ctx, full)
	u.mayRebuild = isReplaced // each attempt reads all bases, and a later patch has the same ones
	return isReplaced, err
}

// replacePatch replaces a patch with the whole file, if From has that or can make it.
func (r *Run) replacePatch(ctx context.Context, full repository.Increment) (ok bool, err error) {
	f := DataOf(full)
	if r.Claim != nil {
		release, err := r.Claim(r.From, f)
		if IsLost(err) {
			return false, nil
		} else if err != nil {
			return false, err
		}
		defer release()
	}
	if err = f.Check(ctx, r.From); err == nil {
		err = r.replace(ctx, f.Name, false, func(src backend.Source) error { return f.Whole().Check(ctx, src) })
	}
	if IsLost(err) {
		return false, nil
	}
	return err == nil, err
}
