package transport

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
)

// copyLog makes the log of the repository from that of a target, in one step. A crash leaves, at the points:
//
//	"emptied"   the record of the loss, and no log
//	"pruned"    names in pruned/ of a log that is not there; continued.tmp, which the next run removes
//	"renamed"   the log; perhaps continued.tmp, empty
func (o ContinueOptions) copyLog(ctx context.Context, from *past) error {
	repo := o.Repository
	lock, err := repository.Lock(ctx, repo)
	if err != nil {
		return err
	}
	defer lock.Close()
	entries, absent, err := o.planLog(ctx, from)
	if err != nil {
		return err
	}
	if err := o.copyNames(ctx, from); err != nil {
		return err
	}
	temp := backend.Dir(repo.Path("continued" + durable.TempSuffix))
	if err := makeLike(string(temp), string(repo)); err != nil {
		return err
	}
	defer os.RemoveAll(string(temp))
	log := repository.OpenLog(temp)
	for i, e := range entries {
		if i > 0 && e.Number > 0 && entries[i-1].Next() != e.Name {
			if err := repository.MarkHole(ctx, temp, entries[i-1].Name); err != nil {
				return err
			}
		}
		if _, _, err := log.Append(ctx, e); err != nil {
			return err
		}
	}
	for _, r := range absent {
		if err := repository.MarkSkipped(ctx, repo, r); err != nil {
			return err
		}
	}
	crashpoint.At(ctx, "pruned")
	if err := durable.Rename(temp.Path(history.Dir), repo.Path(history.Dir)); err != nil {
		return err
	}
	crashpoint.At(ctx, "renamed")
	return nil
}

// copyNames gives the repository the names of moments that the target has. They come before the log: a repository
// with a log does not ask again.
func (o ContinueOptions) copyNames(ctx context.Context, from *past) error {
	target, err := Open(from.where, o.Connect)
	if err != nil {
		return err
	}
	defer target.Close()
	if _, err = repository.CopyNames(ctx, target, o.Repository); errors.Is(err, fault.Corrupt) {
		o.Log.Warn("a name of a moment was not copied from the target", "target", from.where, "err", err)
		return nil // it must not prevent a backup
	}
	return err
}

// planLog is readLog, and records if the repository has lost backups of this node. That must come before the log, in
// which they count as pruned. A new server has never had them.
func (o ContinueOptions) planLog(ctx context.Context, from *past) ([]*history.Entry, []history.Range, error) {
	own, used := auditstate.OfOwn(o.Repository), auditstate.Used{Data: o.Data}
	entries, absent, err := o.readLog(ctx, from)
	isNew := from.isNewHost && used.IsNewHost(ctx, o.Adopt)
	hasMoved := o.Adopt && !from.isFromHere(from.newest.Entry) && !used.Had(ctx, own)
	if err != nil || isNew || hasMoved {
		return entries, absent, err
	}
	was, err := repository.ReadLog(o.Repository).Listing(ctx)
	isAbsent := history.Listing{Pruned: absent}.Removed
	isLost := func(e *history.Entry) bool { return from.isOwn(e) && isAbsent(e.Name) && !was.Removed(e.Name) }
	isThere := func(e *history.Entry) bool { return e.Data != nil && !isAbsent(e.Name) }
	hasLostAll := !slices.ContainsFunc(entries, isThere) &&
		used.Had(ctx, own) // also if another master has written since
	if err == nil && (hasLostAll || slices.ContainsFunc(entries, isLost)) {
		err = used.NoteEmptied(ctx, o.Repository)
		crashpoint.At(ctx, "emptied")
	}
	return entries, absent, err
}

// readLog returns what the repository gets of a target's log: the entries that the next backup needs, and all of them
// if only the log was lost, so that every moment can still be recovered. absent names the increments whose data the
// repository does not have. It never names one that is there: prune would remove it. Nor does it name one that a delta
// of this node needs: that is damage, which the audit heals.
func (o ContinueOptions) readLog(ctx context.Context, from *past) (entries []*history.Entry, absent []history.Range,
	err error) {
	files, err := o.Repository.List(ctx, "")
	if err != nil {
		return nil, nil, err
	}
	has := make(map[string]bool, len(files))
	for _, e := range files {
		has[e.Name()] = true
	}
	target, err := Open(from.where, o.Connect)
	if err != nil {
		return nil, nil, err
	}
	target = crashpoint.Wrap(ctx, target)
	defer target.Close()
	log, names := repository.ReadLog(target), slices.Clone(from.needed)
	if slices.ContainsFunc(files, func(e fs.DirEntry) bool { return repository.IsOfIncrement(e.Name()) }) {
		listing, err := log.Listing(ctx)
		if err != nil {
			return nil, nil, err
		}
		names = slices.DeleteFunc(listing.Entries, listing.Removed)
	}
	slices.SortFunc(names, history.Name.Compare)
	broken := history.Name{} // the chain of the last increment that is absent
	for r := range log.Entries(ctx, slices.Compact(names)) {
		unneeded := !slices.Contains(from.needed, r.Name)
		if unneeded && (errors.Is(r.Err, fault.Corrupt) || errors.Is(r.Err, fs.ErrNotExist)) {
			continue
		}
		if r.Err != nil {
			return nil, nil, r.Err
		}
		entries = append(entries, r.Record.Entry)
		d := r.Record.Data
		if d != nil && has[d.File] && broken == d.Chain && from.isOwn(r.Record.Entry) {
			absent, broken = rangesBefore(absent, d.Chain), history.Name{}
		}
		if d == nil || !d.Empty() && has[d.File] || d.Empty() && broken != d.Chain {
			continue
		}
		broken = d.Chain
		if n := len(absent); n > 0 && absent[n-1].Last.Next() == r.Name {
			absent[n-1].Last = r.Name
		} else {
			absent = append(absent, history.Range{First: r.Name, Last: r.Name})
		}
	}
	return entries, absent, ctx.Err()
}

// rangesBefore cuts sorted ranges off before an increment.
func rangesBefore(ranges []history.Range, end history.Name) []history.Range {
	ranges = slices.DeleteFunc(ranges, func(r history.Range) bool { return r.First.Compare(end) >= 0 })
	if n := len(ranges); n > 0 && ranges[n-1].Has(end) {
		ranges[n-1].Last.Number = end.Number - 1
	}
	return ranges
}

// makeLike makes an empty directory with the mode and the owner of another.
func makeLike(dir, other string) error {
	fi, err := os.Stat(other)
	if err != nil {
		return err
	}
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	d, err := durable.MakeDir(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	return durable.SetRights(d, fi, fi.Mode()&(fs.ModePerm|fs.ModeSetgid))
}
