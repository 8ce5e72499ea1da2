package audit

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/health/auditstate"
	"zodbrepl/internal/repo/catalog"
	"zodbrepl/internal/repo/dirlimit"
	"zodbrepl/internal/sys/crashpoint"
)

const prunedDir = "pruned"

// planRefill makes an emptied repository miss the earlier chains that its targets have and its policy retains. Its own
// records have gone with it. Without a known policy it misses none, since a target may have far more than it ever had.
//
// After a failure the next round tries again. A crash leaves, at the point:
//
//	"refill unmarked"   entries without their data, which the next round restores
func (r *restorer) planRefill(ctx context.Context) {
	if !r.IsOwn || !r.MayWrite {
		return
	}
	if h, ok := r.of.Emptied(ctx); !ok || h.IsRefilling || h.MissingMount != "" {
		return
	}
	if r.Policy == nil || r.Policy() == nil { // no target need be read
		return
	}
	if err := r.noteEarlierChains(ctx); err != nil {
		r.Log.Info("cannot determine which earlier backups the targets have", "repository", r.Place, "err", err)
	}
}

func (r *restorer) noteEarlierChains(ctx context.Context) error {
	own := repository.ReadLog(r.Repository).Sight(ctx, history.Line{}, history.Hint{})
	listing, err := repository.ReadLog(r.Repository).Listing(ctx)
	if err != nil || own.Chain == (history.Name{}) || listing.Removed(own.Chain) { // a backup comes first
		return err
	}

	var wanted []auditstate.Reach
	hasEarlier := false
	for _, c := range r.donors(false) {
		if c.Err != nil {
			return c.Err
		}
		if c.isSealed() {
			continue
		}
		there, err := catalog.Open(ctx, c.Place)
		if err != nil {
			return err
		}
		points, ok := r.recoveryPoints(ctx, there.Repo)
		if !ok {
			return nil
		}
		for _, was := range missedChains(ctx, there, own, listing) {
			hasEarlier = true
			if !points.hasExpired(was.Stamp, false) && !slices.Contains(wanted, was) {
				wanted = append(wanted, was)
			}
		}
	}
	if !hasEarlier {
		return nil
	}

	if err := r.unmark(ctx, wanted); err != nil {
		return err
	}
	crashpoint.At(ctx, "refill unmarked")
	known, _ := r.of.Reaches(ctx) // the survey reports that
	if err := r.of.ReplaceReaches(ctx, known, slices.Concat(known, wanted)); err != nil {
		return err
	}
	return r.of.NoteRefilling(ctx)
}

// missedChains returns the chains of a target, before the repository's newest, whose ends the repository is
// missing.
func missedChains(ctx context.Context, there *catalog.Catalog, own history.Sight,
	listing history.Listing) (missed []auditstate.Reach) {
	for _, chain := range repository.ByChain(there.Past.Increments) {
		last := chain[len(chain)-1].Entry
		_, has := slices.BinarySearchFunc(listing.Entries, last.Name, history.Name.Compare)
		if last.Lineage != own.Lineage || last.Compare(own.Chain) >= 0 || has && !listing.Removed(last.Name) {
			continue
		}
		was := auditstate.Reach{Chain: last.Data.Chain, Last: last.Ref(), Stamp: chain[0].Stamp}
		if zero, err := there.Repo.Log().Read(ctx, last.Zero()); err == nil {
			was.Zero = zero.Ref()
		}
		missed = append(missed, was)
	}
	return missed
}

// unmark removes the marks in pruned/ from some chains. A repository that continues the history of a target has them
// for the chain whose entries it has got without the data.
func (r *restorer) unmark(ctx context.Context, chains []auditstate.Reach) error {
	lock, err := repository.AwaitLock(ctx, r.Repository)
	if err != nil {
		return err
	}
	defer lock.Close()
	for _, was := range chains {
		if err := unmarkChain(ctx, r.Repository, was.Chain, was.Last.Name); err != nil {
			return err
		}
	}
	return nil
}

// unmarkChain replaces each mark that overlaps the entries from first to last by marks for its other entries.
func unmarkChain(ctx context.Context, repo backend.Dir, first, last history.Name) error {
	files, err := dirlimit.ListIfAny(ctx, repo, prunedDir)
	if err != nil {
		return err
	}
	for _, f := range files {
		a, b, _ := strings.Cut(f.Name(), "_")
		from, _ := history.ParseName(a) // the zero name overlaps nothing
		to, _ := history.ParseName(b)
		if to.Compare(first) < 0 || from.Compare(last) > 0 {
			continue
		}

		before := history.Range{First: from, Last: history.Name{Epoch: first.Epoch, Number: first.Number - 1}}
		for _, rest := range []history.Range{before, {First: last.Next(), Last: to}} {
			if rest.First.Compare(rest.Last) > 0 {
				continue
			}
			err := repo.Create(ctx, prunedDir+"/"+rest.String(), nil)
			if err != nil && !errors.Is(err, fs.ErrExist) {
				return err
			}
		}
		if err := repo.Remove(ctx, prunedDir+"/"+f.Name()); err != nil {
			return err
		}
	}
	return nil
}
