package backfill

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/crashpoint"
)

// keptMarks is how many marks of holes stay at the end of a filled chain: a reader may be about to ask for one.
const keptMarks = 4

// write adds the items of a chain to those that the target had. The files of later items travel while the earlier
// ones are published. A crash leaves the lease of the chain, temporary files, and at the point:
//
//	"older blobs sent"       blobs that no list has
//	"older file published"   a list, or also its data, without the entry
//	"older entry created"    a chain that ends there
func (s *sender) write(ctx context.Context, c *chain, had, items []item) error {
	dat, err := openDat(ctx, s.Target, c.full.Stamp, had)
	if err != nil {
		return err
	}
	w := chainWriter{sender: s, chain: c, dat: dat, lease: catalog.NewArrival(s.Target, c.full.Stamp)}
	if err := w.lease.Renew(ctx); err != nil {
		return err
	}

	err = w.publishAll(ctx, items)
	if err != nil && !errors.Is(err, errUnsendable) {
		return err
	}
	return cmp.Or(w.finish(ctx), err)
}

// chainWriter publishes the items of one chain.
type chainWriter struct {
	*sender
	chain *chain
	dat   *datWriter
	lease *catalog.Arrival

	last  history.Ref // the last entry that was created
	marks []string    // see targetLog.guard
}

// staged are the files of an item under their temporary names, the data last.
type staged struct {
	files []*transfer
	err   error
}

func (w *chainWriter) publishAll(ctx context.Context, items []item) error {
	first := w.forms(items[0].Increment) // only a full backup has a choice, which depends on what changes below
	stage := func(ctx context.Context, it item) staged {
		if it.Kind == history.Full {
			return w.stage(ctx, it, first)
		}
		return w.stage(ctx, it, []heal.File{heal.DataOf(it.Increment)})
	}

	for it, st := range streams.Ahead(ctx, slices.Values(items), filesAtOnce, stage) {
		if st.err != nil {
			return st.err
		}
		if err := w.blobs.send(ctx, it.blobs, w.blobDonors(w.chain)); err != nil {
			return err
		}
		crashpoint.At(ctx, "older blobs sent")

		if it.entry.Entry != nil && w.last == (history.Ref{}) {
			if err := w.log.prepare(ctx, it.entry, items[len(items)-1].entry); err != nil {
				return err
			}
		}
		if err := w.publish(ctx, it, st.files); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// stage sends the list of an item, and its data in the first form that a donor can give.
func (w *chainWriter) stage(ctx context.Context, it item, forms []heal.File) (st staged) {
	if it.Entry != nil && it.Entry.Data.Blobs != nil {
		list := it.Entry.Data.Blobs
		t := &transfer{File: heal.File{Name: list.File, Size: -1, SHA256: list.SHA256}, donors: w.chain.donors,
			isThere: w.log.Repo.Has(list.File)}
		st = staged{[]*transfer{t}, w.files.put(ctx, t)}
	}
	if it.Empty() || st.err != nil {
		return st
	}

	t := &transfer{donors: w.chain.donors, data: &it.Increment, isThere: w.log.Repo.Has(it.File)}
	st.files = append(st.files, t)
	if it.Kind == history.Full {
		t.progress = w.Progress
	}
	if t.isThere {
		stored, err := w.Target.Facts(ctx, it.File)
		i := slices.IndexFunc(forms, func(f heal.File) bool { return f.Size == stored.Size })
		t.File = forms[max(i, 0)]
		w.files.resumed.Add(stored.Size)
		return staged{st.files, err}
	}
	for _, form := range forms {
		t.File = form
		if st.err = w.files.put(ctx, t); !errors.Is(st.err, errUnsendable) {
			break
		}
	}
	return st
}

// publish renames the files of an item into place and creates its entry, in the order of a backup.
func (w *chainWriter) publish(ctx context.Context, it item, files []*transfer) error {
	if err := w.lease.Renew(ctx); err != nil {
		return err
	}
	unlock, err := w.excludeBackups(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if err := ctx.Err(); err != nil {
		return err
	}

	ctx = context.WithoutCancel(ctx) // a signal must not leave a file without its entry
	if err := w.publishFiles(ctx, it, files); err != nil {
		return err
	}
	if it.entry.Entry != nil {
		if err := w.createEntry(ctx, it.entry); err != nil {
			return err
		}
	}

	if it.Kind == history.Full {
		w.isFresh[it.Stamp] = true
	}
	if it.File != "" {
		w.log.usable[w.chain.full.Stamp] = it.End
		w.published = append(w.published, it.File)
		w.Log.Info("shipped", "target", w.Target, "increment", it.File, "position", it.End)
	}
	return nil
}

// excludeBackups locks a target that is the repository of a master. Its backups quarantine a file without an entry.
func (s *sender) excludeBackups(ctx context.Context) (unlock func(), _ error) {
	dir := backend.Dir(s.Dir)
	if _, isRepository := hints.Backups.LastSuccess(dir); dir == "" || !isRepository {
		return func() {}, nil
	}
	lock, err := repository.AwaitLock(ctx, dir)
	return func() { lock.Close() }, err
}

func (w *chainWriter) publishFiles(ctx context.Context, it item, files []*transfer) error {
	if it.Kind == history.Full { // repozo -V fails on a full backup without a .dat
		if err := w.dat.add(ctx, it.Increment); err != nil {
			return err
		}
	}
	for _, t := range files {
		if err := w.files.publish(ctx, t); err != nil {
			return err
		}
		crashpoint.At(ctx, "older file published")
	}
	if it.Kind == history.Delta {
		return w.dat.add(ctx, it.Increment)
	}
	return nil
}

func (w *chainWriter) createEntry(ctx context.Context, e history.Record) error {
	mark, err := w.log.guard(ctx, e)
	if err == nil {
		err = w.log.add(ctx, e)
	}
	if err != nil {
		return err
	}
	if mark != "" {
		w.marks = append(w.marks, mark)
	}
	w.last = e.Ref()
	crashpoint.At(ctx, "older entry created")
	return nil
}

// finish ends the chain where the run has stopped, and tells the audit of it.
func (w *chainWriter) finish(ctx context.Context) error {
	defer w.lease.Release(ctx)
	if w.last == (history.Ref{}) {
		return nil
	}
	// In a bucket the mark also renews zodbrepl.news, so that readers list the log again.
	if err := repository.MarkHole(ctx, w.Target, w.last.Name); err != nil {
		return err
	}
	_ = w.Target.Remove(ctx, w.marks[:max(0, len(w.marks)-keptMarks)]...) // one that stays does no harm

	records := auditstate.Of{Repository: w.Repository, Copy: w.Target.String()}
	if err := records.NoteChain(ctx, repository.ReadLog(w.Target), w.last); err != nil && ctx.Err() == nil {
		w.Log.Warn("cannot record a chain for the audit", "target", w.Target, "err", err)
	}
	return ctx.Err()
}
