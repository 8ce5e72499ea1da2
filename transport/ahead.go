package transport

import (
	"context"
	"errors"
	"io/fs"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/crashpoint"
)

// Ahead is a target with backups of this master that its repository does not have, as after the return of the host to
// a snapshot. That target refuses every shipment until [Ahead.Continue] is called.
type Ahead struct {
	Target string          // as in ContinueOptions.Targets
	Last   filestorage.TID // its newest transaction, also in a journal
	// IsForked: the repository has entries that the target does not have, or may have some.
	IsForked bool
	// IsOnlyJournal: the repository has all entries of the target, and Data.fs is missing commits of a live backup.
	IsOnlyJournal bool
}

// FindAhead returns the target that is ahead with the newest transaction, or nil. It changes nothing, and needs no
// Data.fs. It passes over a target that cannot be read, or that another node writes to: the shipment reports those.
func FindAhead(ctx context.Context, o ContinueOptions) (newest *Ahead) {
	o = o.withDefaults()
	o.Connect.Timeout = briefly
	o.Connect.MayBegin = false
	own := repository.ReadLog(o.Repository).Sight(ctx, history.Line{}, history.Hint{})
	if own.Err != nil || len(own.Epochs) == 0 {
		return nil
	}

	for _, where := range o.Targets {
		a, err := o.readAhead(ctx, own, where)
		if err != nil {
			o.Log.Info("cannot determine whether a target is ahead of the repository", "target", TargetName(where),
				"err", err)
		}
		if a != nil && (newest == nil || a.Last > newest.Last) {
			newest = a
		}
	}
	return newest
}

func (o ContinueOptions) readAhead(ctx context.Context, own history.Sight, where string) (*Ahead, error) {
	target, err := Open(where, o.Connect)
	if err != nil {
		return nil, err
	}
	target = crashpoint.Wrap(ctx, target)
	defer target.Close()

	log := repository.ReadLog(target)
	sight := log.Sight(ctx, history.Line{}, history.Hint{})
	head, ownHead := sight.Hint().Head, own.Hint().Head
	if sight.Err != nil || sight.Lineage != own.Lineage || head.Number == 0 ||
		head.Epoch != max(ownHead.Epoch, o.Promoted) {
		return nil, sight.Err
	}
	self, err := o.node(ctx, log, sight)
	if err != nil || !permits(history.Judge(history.Backup, history.View{Log: sight, Node: self})) {
		return nil, err
	}

	a, err := o.compareHeads(ctx, target, head, ownHead)
	if a == nil {
		return nil, err
	}
	a.Target = where
	if a.Last, err = lastIn(ctx, target, head); err != nil {
		return nil, err
	}
	return a, nil
}

// compareHeads returns nil unless a target with the last entry head is ahead.
func (o ContinueOptions) compareHeads(ctx context.Context, target backend.Place, head, ownHead history.Ref) (*Ahead,
	error) {
	if head.Compare(ownHead.Name) > 0 {
		there, err := repository.ReadLog(target).Read(ctx, ownHead.Name)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		return &Ahead{IsForked: err != nil || there.Ref() != ownHead || head.Epoch != ownHead.Epoch}, nil
	}

	here, err := repository.ReadLog(o.Repository).Read(ctx, head.Name)
	switch {
	case errors.Is(err, fs.ErrNotExist): // it lags, and retention has removed that entry here
		return nil, nil
	case err != nil:
		return nil, err
	case here.Ref() != head:
		return &Ahead{IsForked: true}, nil
	}
	err = repository.LeftJournals{Data: o.Data, Repository: o.Repository}.Before(ctx, target, head.Name)
	if !errors.Is(err, repository.ErrWentBack) {
		return nil, err
	}
	return &Ahead{IsForked: head != ownHead, IsOnlyJournal: true}, nil
}

// lastIn returns the newest transaction of a place with the last entry head. It works with writer.key.
func lastIn(ctx context.Context, src backend.Source, head history.Ref) (last filestorage.TID, _ error) {
	newest, ok, err := repository.ReadLog(src).NewestIncrement(ctx, head)
	if err != nil {
		return 0, err
	}
	journals := []history.Name{head.Name}
	if ok {
		last = newest.Data.LastTID
	}
	if ok && newest.Kind == history.Delta { // the journal before continues until the next one has begun
		journals = append(journals, history.Name{Epoch: head.Epoch, Number: head.Number - 1})
	}

	for _, of := range journals {
		tid, err := repository.LastInJournal(ctx, src, of)
		if err != nil {
			return 0, err
		}
		last = max(last, tid)
	}
	return last, nil
}

// Continue makes the next backup continue the history of the target. A repository that IsForked is set aside, and its
// new directory is returned. Any other keeps its chains, and gets the entries that the backup needs. After a crash,
// FindAhead finds the target again, or the repository is ready: see repository.SetAside and continueReturned.
func (a Ahead) Continue(ctx context.Context, o ContinueOptions) (aside string, err error) {
	o = o.withDefaults()
	lock, err := repository.AwaitLock(ctx, o.Repository)
	if err != nil {
		return "", err
	}
	defer lock.Close()

	if a.IsOnlyJournal && !a.IsForked {
		return "", nil
	}
	var from *past
	if !a.IsForked {
		if from, err = readPast(ctx, o, a.Target); err != nil {
			return "", err
		}
	}
	if from == nil {
		if aside, err = repository.SetAside(ctx, o.Repository); err == nil { // without the note, check only warns
			_ = auditstate.OfOwn(o.Repository).NoteEmptied(ctx, auditstate.Healing{WasEmpty: true, IsSetAside: true})
		}
		return aside, err
	}

	published := hints.ReadOwn(ctx, o.Repository).Log.Head
	own := repository.ReadLog(o.Repository).Sight(ctx, history.Line{}, history.Hint{})
	if err := o.extendLog(ctx, own, from); err != nil {
		return "", err
	}
	return "", o.markMissed(ctx, published.Name)
}
