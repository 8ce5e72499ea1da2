package transport

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"sync"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// send copies entries from name on, until the own log ends, or its epoch does, or another host was faster. all
// reports whether the target has everything then.
//
// The files of a batch of entries travel at once, and get their names in order: repozo goes by the names. Then the
// entries of the batch are created, each durable before the next, while the files of the next batch travel.
func (s *shipment) send(ctx context.Context, name history.Name) (all bool, err error) {
	if err := s.renewProof(ctx); err != nil {
		return false, err
	}
	if err := s.clearStale(ctx, name); err != nil {
		return false, err
	}
	s.settled = s.settleJournals(ctx)
	if head := s.hint.Log.Head.Name; head.Epoch == name.Epoch && head.Next() != name {
		if err := s.settled(); err != nil {
			return false, err
		}
		if err := repository.MarkHole(ctx, s.target, head); err != nil {
			return false, err
		}
	}
	last := s.from.Line().Anchor(name.Epoch).Name
	s.progress.makePlan(ctx, s.own, name, last)
	s.created = func() creation { return creation{} }
	var end func() (bool, error)
	var reading chainLease
	defer func() { reading.Release() }()
	for end == nil {
		var batch []history.Record
		batch, end = s.gather(ctx, name, last)
		reading.follow(ctx, s.Repository, batch)
		n, err := s.sendFiles(ctx, batch)
		if errors.Is(err, errUnsendable) {
			end = func() (bool, error) { return false, s.lack(ctx, batch[n].Name, err) }
		} else if err != nil {
			end = func() (bool, error) { return false, err }
		}
		if before := s.created(); before.failed() {
			return false, s.withdraw(ctx, before, batch[:n])
		}
		s.createAll(ctx, batch[:n])
		name.Number += int64(len(batch))
	}
	if before := s.created(); before.failed() {
		return false, s.withdraw(ctx, before, nil)
	}
	return end()
}

// inBackground begins work, and returns the function that waits for its result.
func inBackground[T any](work func() T) (wait func() T) {
	wait = sync.OnceValue(work)
	go wait()
	return wait
}

// chainLease is the lease on the chain that is being sent.
type chainLease struct {
	*repository.Lease
	chain history.Name
}

// follow moves the lease to the chain of a batch. A full is the first of its batch.
func (l *chainLease) follow(ctx context.Context, repo backend.Dir, batch []history.Record) {
	for _, r := range batch {
		if inc, err := repository.IncrementOf(r); err == nil && r.Data.Chain != l.chain {
			l.Release()
			l.Lease, l.chain = repository.NewLease(ctx, repo, inc), r.Data.Chain
		}
	}
}

// settleJournals begins to look at what live backups have brought the target ahead of the increments. The files of the
// next ones may travel meanwhile; they get their names when the result is nil.
func (s *shipment) settleJournals(ctx context.Context) func() error {
	if s.Known || s.isNew {
		return func() error { return nil }
	}
	left := repository.LeftJournals{Data: s.data, Blobs: s.Blobs, Repository: s.Repository, Replaced: s.Replaced,
		Log: s.Log}
	head := s.hint.Log.Head.Name
	hasEnded := head.Epoch < s.from.Line().At.Epoch
	return inBackground(func() error {
		err := left.Before(ctx, s.target, head)
		if left.Replaced = hasEnded && errors.Is(err, repository.ErrWentBack); left.Replaced {
			err = left.Before(ctx, s.target, head) // the promoted host did not have these commits: they are stale
		}
		return orNewTarget(err)
	})
}

// clearStale renames the data of stale entries to quarantine before the first entry of a new epoch: repozo goes by
// the names of files. It reads no target that cannot rename, so there the data stays.
func (s *shipment) clearStale(ctx context.Context, name history.Name) error {
	head := s.hint.Log.Head
	if head.Epoch != name.Epoch || s.route().checkQuarantine() != nil {
		return nil
	}
	for head.Number == 0 && head.Epoch > 1 {
		zero, err := s.log.Read(ctx, head.Name)
		if errors.Is(err, fs.ErrNotExist) { // the repository begins behind that epoch, and the target never had it
			return nil
		}
		if err != nil {
			return err
		}
		if head, err = s.log.Before(ctx, zero.Entry); err != nil {
			return err
		}
		renamed, err := repository.QuarantineStale(ctx, s.target, s.log, head)
		for _, name := range renamed {
			s.Log.Warn("quarantined a stale increment, which the promoted host did not have", "target", s.where,
				"increment", name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// creation is the outcome for the entries of a batch. The zero value means that all are there.
type creation struct {
	err   error
	there history.Record   // another host has created this one
	rest  []history.Record // the entries from the first that was not created
}

func (c creation) failed() bool { return len(c.rest) > 0 }

// createAll creates the entries of a batch in the background; s.created waits for the outcome.
func (s *shipment) createAll(ctx context.Context, batch []history.Record) {
	s.created = inBackground(func() creation {
		for i, r := range batch {
			if r.Kind == history.Full {
				s.audit.noteChain(ctx, s.log, s.hint.Log.Head)
			}
			there, won, err := s.create(ctx, r)
			if err != nil || !won {
				return creation{err, there, batch[i:]}
			}
			s.hint.Log = s.hint.Log.After(ctx, r)
			if r.Kind == history.Full {
				s.audit.noteChain(ctx, s.log, s.hint.Log.Head)
			}
			if r.Data != nil {
				s.dat.add(r)
				s.shipped = append(s.shipped, r.Data.File)
				s.Log.Info("shipped", "target", s.where, "increment", r.Data.File, "position", r.Data.Position,
					"tid", r.Data.LastTID)
			}
		}
		return creation{}
	})
}

// create gives an entry its name. When something has that name, or the answer was lost, the log finds out by the
// bytes.
func (s *shipment) create(ctx context.Context, r history.Record) (there history.Record, won bool, err error) {
	f := s.files.entryFile(r)
	err = s.target.Publish(ctx, f.temp, f.name)
	if !errors.Is(err, backend.ErrExists) && !errors.Is(err, fs.ErrNotExist) {
		return r, err == nil, err
	}
	if there, won, err = s.log.Append(ctx, r.Entry); err == nil {
		err = s.target.Remove(ctx, f.temp)
	}
	return there, won, err
}

// lack is called for an increment that cannot be sent. It returns an error unless a later full replaces the
// increment: then the judge continues with that.
func (s *shipment) lack(ctx context.Context, name history.Name, err error) error {
	if own, lerr := s.own.Listing(ctx); lerr == nil && own.Removed(name) { // so there is a later full
		s.Log.Warn("prune removed an increment before it was sent; a later full backup replaces it", "target", s.where,
			"entry", name)
		s.lacks = name
		return nil
	}
	if ctx.Err() != nil || s.from.Chain.Compare(name) <= 0 {
		return fault.New(nil, "cannot send %s (the target has all earlier entries)", name).Because(err).
			Remedy("%s", cmp.Or(fault.NextStep(err), fault.Stepf(
				"%s\notherwise make a full backup (the missing increment stays lost): %s",
				fault.FromCopy(s.Repository.String()), fault.Run("backup", "--full"))))
	}
	s.Log.Warn("an increment cannot be sent; a later full backup replaces it", "target", s.where, "entry", name,
		"err", err)
	s.lacks = name
	return nil
}

// withdraw returns why the entries of a batch were not created. If another host has created the first, the data that
// was published for it and for all behind it is renamed to quarantine; not when both hosts publish the same files.
func (s *shipment) withdraw(ctx context.Context, c creation, behind []history.Record) error {
	s.hint.Unswept = true
	if c.err != nil || s.route().checkQuarantine() != nil { // data without an entry is ignored
		return c.err
	}
	var files []string
	for _, r := range slices.Concat(c.rest, behind) {
		if r.Data != nil && c.there.Data != nil && r.Data.File == c.there.Data.File {
			return nil
		}
		if r.Data != nil && !r.Data.Empty() {
			files = append(files, r.Data.File)
		}
	}
	_, err := repository.Quarantine(ctx, s.target, files...)
	return err
}
