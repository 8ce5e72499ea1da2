package retention

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"slices"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// ErrMayNotDelete matches the error of Prune for an account that may not delete in a bucket. Nothing was changed.
var ErrMayNotDelete = errors.New("the account may not delete")

// deleteProbe returns a name that no file has. It is new each time, because its removal leaves a version in a
// versioned bucket.
func deleteProbe() string { return "zodbrepl.delete." + rand.Text() + ".probe" }

func isBucket(src backend.Source) bool { return backend.AbilitiesOf(src).Has(backend.StoresObjects) }

// requireDeletion refuses an account that could write the marks in pruned/, and so hide recovery points, but could not
// remove their files.
func (p *prune) requireDeletion(ctx context.Context, place backend.Place) error {
	if !isBucket(place) || p.DryRun || !p.removes() {
		return nil
	}
	if _, err := place.Facts(ctx, ""); err != nil { // a denied read is another problem
		return err
	}
	err := place.Remove(ctx, deleteProbe())
	if !errors.Is(err, fs.ErrPermission) || backend.AbilitiesOf(place).Has(backend.IsPast) {
		return err
	}
	return fault.New(errors.Join(ErrMayNotDelete, fs.ErrPermission), "cannot prune %s: s3:DeleteObject is denied",
		place).
		Keeping("nothing was changed").
		Remedy("run prune on another host than the master, with an account that has s3:DeleteObject")
}

// findStale applies the rules of the quarantine to a bucket, where stale data keeps its name. The data and its entry
// stay until Options.Quarantine has passed since the upload, and since the epoch of the entry has ended. It sets
// quarantined, and adds the other files to the removal.
func (p *prune) findStale(ctx context.Context, r *removal) error {
	p.quarantined = map[history.Name]bool{}
	if !isBucket(r.place) || len(p.past.Increments) == 0 {
		return nil
	}
	old, err := p.olderThanQuarantine(ctx)
	if err != nil {
		return err
	}
	used := r.stillUsed()
	expire := func(file string) {
		r.others, r.bytes = append(r.others, file), r.bytes+old[file].Size()
		p.res.Expired++
	}
	for _, inc := range p.past.Stale {
		switch {
		case used[inc.File] || !p.repo.Has(inc.File):
		case old[inc.File] == nil || old[p.successorOf(inc.Entry.Epoch).Path()] == nil:
			p.quarantined[inc.Entry.Name] = true
		case !p.goes(inc.Entry.Name):
			expire(inc.File)
		}
	}
	if slices.ContainsFunc(p.repo.Names(), func(name string) bool { return strings.HasSuffix(name, layout.DatExt) }) {
		return nil // repozo's increments have no entries
	}
	newest := p.past.Increments[len(p.past.Increments)-1].Stamp
	for _, file := range p.repo.Unpublished(ctx, p.chains) { // a stale master has lost the race for their entries
		if old[file] != nil && !p.past.Mentions(file) && repository.StampOf(file) < newest &&
			p.unlisted[repository.StampOf(file)] == "" && !p.mayHaveLostItsEntry(file) {
			expire(file)
		}
	}
	return ctx.Err()
}

// successorOf returns the entry that begins the next epoch of the timeline, or the zero name.
func (p *prune) successorOf(epoch int) (next history.Name) {
	for _, end := range p.past.Timeline {
		if end.Epoch > epoch && (next.Epoch == 0 || end.Epoch < next.Epoch) {
			next = end.Zero()
		}
	}
	return next
}

// olderThanQuarantine returns the data files and entries that were stored before the age of Options.Quarantine.
func (p *prune) olderThanQuarantine(ctx context.Context) (map[string]fs.FileInfo, error) {
	old := map[string]fs.FileInfo{}
	if p.needsLeftovers() || p.Quarantine == (Age{}) {
		return old, nil
	}
	for _, dir := range []string{"", history.Dir} {
		entries, err := p.repo.Source().List(ctx, dir)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			if fi, err := e.Info(); err == nil && !e.IsDir() && fi.ModTime().Before(p.Quarantine.Before(p.now)) {
				old[strings.TrimPrefix(dir+"/"+e.Name(), "/")] = fi
			}
		}
	}
	return old, nil
}

// removeJournals removes the journals that increments have replaced, which their writer may have no right to do.
func (p *prune) removeJournals(ctx context.Context, place backend.Place) error {
	if _, err := repository.RemoveReplacedJournals(ctx, place); err != nil {
		return fault.New(nil, "cannot remove the replaced journals").Because(err).Keeping("no increment was removed")
	}
	return nil
}

// sweep removes the temporary files of creations that died, as far as this account may. No reader uses one that stays.
// Those of the log and of the repository's own directory are left to the next backup or shipment.
func sweep(ctx context.Context, place backend.Place) {
	for _, dir := range []string{layout.NamesDir, layout.DrillsDir, layout.FindingsDir, layout.PrunedDir,
		layout.StandbyDir} {
		entries, _ := place.List(ctx, dir)
		for _, e := range entries {
			if backend.IsCreateTemp(e.Name()) {
				_ = place.Remove(ctx, dir+"/"+e.Name())
			}
		}
	}
}
