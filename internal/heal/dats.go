package heal

import (
	"context"
	"slices"

	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/repository"
)

// Dats writes the .dat of a chain from its entries, if it is missing, cannot be read, or contradicts them; that of an
// old chain also if it is short.
func (r *Run) Dats(ctx context.Context, repo *repository.Repository, incs []repository.Increment) error {
	if !r.isPlainDirectory() {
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
		err := r.confirmed(func() (err error) {
			if lines, _, err = repo.Dat(ctx, full.Stamp); err != nil {
				repo.ForgetDat(full.Stamp)
			}
			return err
		})
		if err != nil && !IsLost(err) {
			return err
		}
		n := min(len(lines), len(want)) // a run may be between an entry and its line, in either order
		isWhole := n == len(want) || n > 0 && !IsOld(ctx, repo, full)
		if full.Start != 0 || n > 0 && isWhole && slices.Equal(lines[:n], want[:n]) ||
			err == nil && n == 0 && full.Family() != codec.RepozoFamily {
			continue
		}
		for _, l := range lines { // only they have the hashes of what repozo has added
			if last := want[len(want)-1]; l.Start == last.End && l.File > last.File {
				want = append(want, l)
			}
		}
		name := repository.DatName(full.Stamp)
		if err := r.write(ctx, name, want.Bytes()); err != nil {
			return err
		}
	}
	return nil
}

// IsOld reports whether the log has a later chain than that of an increment, so that no run adds to its .dat.
func IsOld(ctx context.Context, repo *repository.Repository, inc repository.Increment) bool {
	past, err := repo.Past(ctx)
	if err != nil || len(past.Increments) == 0 {
		return false
	}
	newest := past.Increments[len(past.Increments)-1].Entry
	return newest != nil && inc.Entry != nil && newest.Data.Chain != inc.Entry.Data.Chain
}
