package catalog

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"iter"
	"slices"

	"zodbrepl/filestorage/patch"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/streams"
)

// Bases has, for each chain that is or may be stored as a patch, the earlier chain that it rests on. Whoever keeps,
// locks or verifies a chain must do the same for all of Below.
type Bases map[repository.Stamp]repository.Stamp

// BasesOf returns those of the chains of a log, usable or not.
func BasesOf(past *repository.Past) Bases {
	b := Bases{}
	for _, inc := range past.Increments {
		if base := inc.Base(); base != "" {
			b[inc.Stamp] = base
		}
	}
	return b
}

// Bases is BasesOf, also for patches whose entries are lost. Their first bytes show those, which it reads, or else the
// patches on them.
func (c *Catalog) Bases(ctx context.Context) (Bases, error) {
	b := BasesOf(c.Past)
	if !backend.AbilitiesOf(c.Source()).Has(backend.CanAppend) { // it has no .dat that could stand in for an entry
		b.addUnlogged(c.Past)
		return b, nil
	}
	for i, chain := range c.Stored {
		full := chain.Increments[0]
		if i == 0 || full.Entry != nil || c.Stored[i-1].Stamp >= chain.Stamp {
			continue
		}
		if is, err := IsPatch(ctx, c.Source(), full.File); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		} else if is {
			b[chain.Stamp] = c.Stored[i-1].Stamp
		}
	}
	return b, nil
}

// addUnlogged adds the bases that have lost the entry of their full backup, if the patch on one counts it as a patch.
// Such a base rests on the chain before it.
func (b Bases) addUnlogged(past *repository.Past) {
	var last repository.Stamp // the latest full backup with an entry
	for _, inc := range past.Increments {
		if inc.Kind != history.Full {
			continue
		}
		if base := inc.Base(); last != "" && last < base && inc.Entry.Data.Patch.Depth > 1 {
			b[base] = last
		}
		last = inc.Stamp
	}
}

// Baseless returns the abridged chains that are not in Stored, because their bases are incomplete. Nothing there would
// stand for the increments between their ends.
func (c *Catalog) Baseless() (chains []repository.Stamp) {
	for stamp := range BasesOf(c.Past) {
		isIt := func(chain repository.Chain) bool { return chain.Stamp == stamp }
		if c.Repo.IsAbridged(stamp) && !slices.ContainsFunc(c.Stored, isIt) {
			chains = append(chains, stamp)
		}
	}
	return chains
}

// IsPatch reports whether a file begins as a patch does.
func IsPatch(ctx context.Context, src backend.Source, file string) (bool, error) {
	f, err := streams.OpenBeginning(ctx, src, file, int64(len(patch.Magic)))
	if err != nil {
		return false, err
	}
	defer f.Close()
	head, is := patch.Detect(io.LimitReader(f, int64(len(patch.Magic))))
	_, err = io.Copy(io.Discard, head)
	return is, err
}

// Below yields the chains that a recovery from a chain reads besides it, the newest first.
func (b Bases) Below(chain repository.Stamp) iter.Seq[repository.Stamp] {
	return func(yield func(repository.Stamp) bool) {
		for base := b[chain]; base != "" && yield(base); base = b[base] {
		}
	}
}

// Needs is a set of bases. Each has a chain that rests on it directly.
type Needs map[repository.Stamp]repository.Stamp

// Add adds what a chain needs.
func (n Needs) Add(b Bases, chain repository.Stamp) {
	for base := range b.Below(chain) {
		n[base], chain = chain, base
	}
}
