package heal

import (
	"context"
	"io"
	"math"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// DatState says whether a .dat lists the chain that the log has. Only repozo depends on that.
type DatState int

// The results of StateOfDat. A shipment that is running or was killed leaves DatMissing or DatBehind, too.
const (
	DatFine    DatState = iota // also if the chain is not for repozo, or the catalog has a problem with the file
	DatMissing                 // there is no such file
	DatBehind                  // the newest chain lacks its last lines, or repozo cannot parse the file
	DatBroken                  // other lines are missing or wrong
)

// HasDats reports whether a place is one that repozo can read.
func HasDats(src backend.Source) bool {
	return isPlainDirectory(src) && backend.AbilitiesOf(src).Has(backend.CanAppend)
}

// StateOfDat examines the .dat of a chain, of which the first and the last increment suffice. A second call reads the
// file again.
func StateOfDat(ctx context.Context, repo *repository.Repository, chain []repository.Increment) DatState {
	full, last := chain[0], chain[len(chain)-1]
	if !HasDats(repo.Source()) || full.Entry == nil || full.Start != 0 || full.Family() != codec.RepozoFamily ||
		!repo.Has(full.File) {
		return DatFine
	}
	defer repo.ForgetDat(full.Stamp) // all of them would fill the memory
	lines, size, err := repo.Dat(ctx, full.Stamp)
	reached, isContiguous := map[int64]bool{0: true}, true
	for _, l := range lines {
		isContiguous = isContiguous && reached[l.Start]
		reached[l.End] = reached[l.End] || reached[l.Start]
	}
	isLast := func(l repository.DatLine) bool { return l.Start == last.Start || l.File == last.File }
	hasAll := reached[last.End] && (last.Empty() || slices.Contains(lines, last.DatLine()))
	switch {
	case err != nil, hasAll && size >= 0:
		return DatFine
	case len(lines) == 0 && !repo.Has(repository.DatName(full.Stamp)):
		return DatMissing
	case hasAll, isContiguous && !slices.ContainsFunc(lines, isLast) && !isOld(ctx, repo, last):
		return DatBehind
	}
	return DatBroken
}

// NeedsDats reports whether a repository has a .dat that Dats would write, which needs no other copy. It is false if
// the log cannot be read.
func NeedsDats(ctx context.Context, src backend.Source) bool {
	repo, err := repository.OpenAbridged(ctx, src, catalog.Recent)
	if err != nil {
		return false
	}
	past, err := repo.Past(ctx)
	return err == nil && slices.ContainsFunc(repository.ByChain(past.Increments), func(c []repository.Increment) bool {
		return StateOfDat(ctx, repo, c) != DatFine
	})
}

// Dats writes the .dat of a chain from its entries, if it is missing, short, cannot be read, or contradicts them. A
// shipment that is about to add lines writes the same bytes, or finds the file short and replaces it.
func (r *Run) Dats(ctx context.Context, repo *repository.Repository, incs []repository.Increment) error {
	if !isPlainDirectory(r.Place) {
		return nil
	}
	for _, chain := range repository.ByChain(incs) {
		full, want := chain[0], repository.Dat{}
		for _, inc := range chain {
			if !inc.Empty() {
				want = append(want, inc.DatLine())
			}
		}
		var lines repository.Dat
		var size int64
		err := r.confirmed(func() (err error) {
			if lines, size, err = repo.Dat(ctx, full.Stamp); err != nil {
				repo.ForgetDat(full.Stamp)
			}
			return err
		})
		if err != nil && !IsLost(err) {
			return err
		}
		if full.Start != 0 || err == nil && len(lines) == 0 && full.Family() != codec.RepozoFamily {
			continue
		}
		if want = withUnlogged(want, lines); size >= 0 && slices.Equal(lines[:min(len(lines), len(want))], want) {
			continue
		}
		if err := CheckUnlisted(ctx, repo, full.Stamp, want[len(want)-1].File); err != nil {
			r.Left(err)
			continue
		}
		name := repository.DatName(full.Stamp)
		if err := r.write(ctx, name, want.Bytes()); err != nil {
			return err
		}
	}
	return nil
}

// CheckUnlisted returns an error if a delta without an entry follows the last known file of a chain. repozo would
// continue a .dat without that delta with an overlapping one.
func CheckUnlisted(ctx context.Context, repo *repository.Repository, chain repository.Stamp, last string) error {
	files := repo.Files()
	i := slices.IndexFunc(files, func(f repository.Increment) bool {
		return f.Stamp > repository.StampOf(last) && !IsEmptyDelta(ctx, repo.Source(), f)
	})
	if past, err := repo.Past(ctx); err != nil || i < 0 || files[i].Kind != history.Delta ||
		past.Mentions(files[i].File) {
		return err
	}
	return fault.New(fault.Corrupt, "%s cannot be written from the log, which does not list %s",
		repository.DatName(chain), files[i].File).
		Remedy("if that is the newest chain, a backup adds the file; on the master: %s\n"+
			"otherwise restore the .dat from a copy", fault.Run("backup"))
}

// IsEmptyDelta reports whether a listed file is a delta of no bytes, as repozo writes during a commit.
func IsEmptyDelta(ctx context.Context, src backend.Source, f repository.Increment) bool {
	f.MD5 = "d41d8cd98f00b204e9800998ecf8427e" // of no bytes
	return f.Kind == history.Delta && f.Copy(ctx, src, io.Discard, 1) == nil
}

// withUnlogged adds to the lines of a chain's entries the stored ones that continue them where the log has nothing.
// Only those have the hashes of what repozo has added, and of an increment that has lost its entry.
func withUnlogged(logged, stored repository.Dat) (all repository.Dat) {
	byStart := map[int64]repository.Dat{}
	for _, l := range stored {
		byStart[l.Start] = append(byStart[l.Start], l)
	}
	for i, own := range logged {
		all = append(all, own)
		limit := int64(math.MaxInt64)
		if i+1 < len(logged) {
			limit = logged[i+1].Start
		}
		for {
			last := all[len(all)-1]
			next := slices.IndexFunc(byStart[last.End], func(l repository.DatLine) bool {
				return l.End <= limit && l.File > last.File && (i+1 == len(logged) || l.File != logged[i+1].File)
			})
			if next < 0 {
				break
			}
			all = append(all, byStart[last.End][next])
		}
	}
	return all
}

// isOld reports whether the log has a later chain than that of an increment, so that no run adds to its .dat.
func isOld(ctx context.Context, repo *repository.Repository, inc repository.Increment) bool {
	past, err := repo.Past(ctx)
	if err != nil || len(past.Increments) == 0 {
		return false
	}
	newest := past.Increments[len(past.Increments)-1].Entry
	return newest != nil && inc.Entry != nil && newest.Data.Chain != inc.Entry.Data.Chain
}
