package transport

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"

	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
)

// continueReturned is Continue for a repository whose disk has been away, while backups went to another disk at its
// path, or below its mount point. The targets have those entries, and would refuse others with the same numbers. So
// the log continues after them, across a hole, and the next backup is a full backup. For any other repository,
// continueReturned reads only this host's records.
//
// Until a backup has published an entry, each run comes here again. A crash leaves, at the points:
//
//	"hole marked"       the entries as they were
//	"entry continued"   some new entries, without their data and without the mark in pruned/
func (o ContinueOptions) continueReturned(ctx context.Context) error {
	used := auditstate.Used{Data: o.Data}
	first := used.FirstOfLastDisk(ctx, o.Repository)
	if first == (history.Name{}) {
		return nil
	}
	hint := hints.ReadOwn(ctx, o.Repository).Log
	if hint.Head.Compare(first) >= 0 {
		return nil
	}
	own := repository.ReadLog(o.Repository).Sight(ctx, history.Line{}, hint)
	head := own.Hint().Head
	if len(own.Epochs) == 0 || head.Epoch != first.Epoch || head.Compare(first) >= 0 { // the judge decides
		return nil
	}

	if err := used.NoteIfUnmounted(ctx, o.Repository); err != nil {
		return err
	}
	from, err := o.pastAfter(ctx, own, first)
	if from != nil {
		if from.isDoubt { // a master that has its repository warns of that, and continues
			from.lacks = nil
		}
		err = from.mayContinue(o)
	}
	switch {
	case err != nil && len(o.Targets) == 0: // the shipment reports it
		return nil
	case err != nil:
		return err
	}

	lock, err := repository.Lock(ctx, o.Repository)
	if err != nil {
		return err
	}
	defer lock.Close()
	if from != nil {
		if err := o.extendLog(ctx, own, from); err != nil {
			return err
		}
	}
	return o.markMissed(ctx, cmp.Or(hint.Head, head).Name)
}

// pastAfter returns the longest history that a target has of the repository's epoch, or nil if none is longer than the
// repository's. A target that cannot be read is an error, unless another one has reached first. Without targets it
// asks those to which other jobs have shipped; they may be retired, and so cause no error.
func (o ContinueOptions) pastAfter(ctx context.Context, own history.Sight, first history.Name) (newest *past,
	unread error) {
	targets := o.Targets
	if len(targets) == 0 {
		targets = hints.Targets(ctx, o.Repository)
		o.Connect.Timeout = briefly
	}
	head := own.Hint().Head
	for _, where := range targets {
		p, err := readPast(ctx, o, where)
		if err != nil && unread == nil && len(o.Targets) > 0 {
			unread = fault.New(nil, "the repository %s has been away, and %s may hold the backups of that time",
				o.Repository, where).Because(err).Keeping("nothing was backed up").
				Remedy("%s\nif that target is lost: remove it from the targets; its history is then not continued",
					cmp.Or(fault.NextStep(err), fault.Text("make that target readable")))
		}
		if p != nil && p.sight.Lineage == own.Lineage && p.head().Epoch == head.Epoch &&
			p.head().Number > head.Number && p.isAfter(newest) {
			newest = p
		}
	}
	if newest != nil && (unread == nil || newest.head().Compare(first) >= 0) {
		return newest, nil
	}
	return nil, unread
}

// extendLog gives the repository the entries of a target that the next backup needs. It does nothing if the two logs
// differ in an entry. The caller has the lock.
func (o ContinueOptions) extendLog(ctx context.Context, own history.Sight, from *past) error {
	repo, head := o.Repository, own.Hint().Head
	log := repository.OpenLog(repo)
	if now := log.Sight(ctx, history.Line{}, own.Hint()); now.Hint().Head != head { // another run was faster
		return now.Err
	}
	entries, err := o.readAfter(ctx, from, head)
	if err != nil || len(entries) == 0 {
		return err
	}
	if err := o.copyNames(ctx, from); err != nil {
		return err
	}
	auditstate.Used{Data: o.Data}.NoteDisk(ctx, repo, from.head().Next())
	_ = auditstate.OfOwn(repo).NoteChain(ctx, log, head) // else the next audit does

	before := head.Name
	for _, e := range entries {
		if before.Next() != e.Name {
			if err := repository.MarkHole(ctx, repo, before); err != nil {
				return err
			}
			crashpoint.At(ctx, "hole marked")
		}
		if _, _, err := log.Append(ctx, e); err != nil {
			return err
		}
		crashpoint.At(ctx, "entry continued")
		before = e.Name
	}
	o.Log.Info("the repository has been away: it continues the history that a target holds", "repository", repo,
		"target", from.where, "entry", from.head())
	return nil
}

// markMissed marks the increments at the end of the log as skipped that this disk has never had: those after
// published, and after the last one whose data is there. The mark follows the entries, so that it never covers a
// number that a backup may take. The caller has the lock.
func (o ContinueOptions) markMissed(ctx context.Context, published history.Name) error {
	log := repository.ReadLog(o.Repository)
	listing, err := log.Listing(ctx)
	if err != nil {
		return err
	}
	var missed history.Range
	hasMissedData := false // an empty increment has no file
	for _, name := range slices.Backward(listing.Entries) {
		missed.First = name.Next()
		if name.Number == 0 || name.Compare(published) <= 0 {
			break
		}
		r, err := log.Read(ctx, name)
		if err != nil {
			return err
		}
		if r.Data == nil {
			continue
		}
		if _, err := os.Lstat(o.Repository.Path(r.Data.File)); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		missed.Last = cmp.Or(missed.Last, name)
		hasMissedData = hasMissedData || !r.Data.Empty()
	}
	if !hasMissedData || missed.Last.Epoch != missed.First.Epoch || listing.Removed(missed.Last) {
		return nil
	}
	return repository.MarkSkipped(ctx, o.Repository, missed)
}

// readAfter returns the needed entries of a target after head, or none if the target has another entry in its place.
func (o ContinueOptions) readAfter(ctx context.Context, from *past, head history.Ref) (entries []*history.Entry,
	_ error) {
	target, err := Open(from.where, o.Connect)
	if err != nil {
		return nil, err
	}
	target = crashpoint.Wrap(ctx, target)
	defer target.Close()

	isEarlier := func(n history.Name) bool { return n.Compare(head.Name) < 0 }
	names := append(slices.DeleteFunc(slices.Clone(from.needed), isEarlier), head.Name, head.Next())
	slices.SortFunc(names, history.Name.Compare)
	for r := range repository.ReadLog(target).Entries(ctx, slices.Compact(names)) {
		isNeeded := r.Name != head.Name && slices.Contains(from.needed, r.Name)
		switch {
		case errors.Is(r.Err, fs.ErrNotExist) && !isNeeded: // retention has removed it
		case r.Err != nil:
			return nil, r.Err
		case r.Name == head.Name && r.Record.Ref() != head, r.Name == head.Next() && *r.Record.Previous != head:
			return nil, nil
		case isNeeded:
			entries = append(entries, r.Record.Entry)
		}
	}
	return entries, ctx.Err()
}
