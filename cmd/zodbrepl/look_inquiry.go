package main

import (
	"cmp"
	"context"
	"errors"

	"zodbrepl/cmd/zodbrepl/internal/copysearch"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/filestorage/moment"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/timeline"
)

// inquiry is one call of objectOptions.look.
type inquiry struct {
	*objectOptions
	request  browse.Request
	question func(browse.Request) error
	progress *ui.StepProgress
	others   *copysearch.Others
	isAsked  bool
}

// ask puts the question to a copy, or with nil to Data.fs.
func (q *inquiry) ask(source backend.Place, at catalog.Moment) error {
	defer q.progress.End()
	q.isAsked = true
	if at.TID != 0 && at.TID < q.request.Since {
		return fault.New(fault.Usage, "%s: --since %q is after --at %q", q.Command, q.since, q.at)
	}

	r := q.request
	r.Repository = source
	r.At = at
	if source != nil || q.Data == "" {
		r.Others = q.others
	}
	return q.question(r)
}

// withoutBackups asks the live Data.fs alone if the error says that no copy has the moment.
func (q *inquiry) withoutBackups(ctx context.Context, v moment.Value, err error) error {
	isMissing := errors.Is(err, catalog.ErrMomentMissing) || errors.Is(err, fault.Absent)
	isDataUnread := !q.isAsked || q.prefersBackups && isMissing
	if !isDataUnread || q.request.Data == "" || q.at != "" && !v.HasTIDs() || ctx.Err() != nil {
		return err
	}

	var at catalog.Moment
	if q.at != "" {
		at = catalog.MomentOf(v)
	}
	if requireInData(ctx, q.request.Data, at) != nil {
		return err
	}
	live := q.ask(nil, at)
	if errors.Is(live, fault.Gap) || q.prefersBackups && errors.Is(live, timeline.ErrNotFound) {
		return err
	}
	if q.prefersBackups && live == nil {
		q.request.Log.Warn("the backups cannot be used: using only Data.fs", "err", err)
	}
	return live
}

// requireInData returns an error if a moment was given by a tid that a Data.fs is known not to have.
func requireInData(ctx context.Context, data string, at catalog.Moment) error {
	tid := at.GivenTID()
	if tid == 0 {
		return nil
	}
	if _, has, err := copysearch.FindInData(ctx, data, tid); has || err != nil { // the question reports damage
		return nil
	}
	return catalog.NoSuchTransaction(data, tid)
}

// inFile asks --data, with a repository only for its blobs. If it is the saved end of a Data.fs whose beginning this
// host no longer has, inFile asks again with the backups: by default those that the node follows.
func (q *inquiry) inFile(ctx context.Context) error {
	q.Data = q.request.Data
	if q.Data == "" {
		return fault.New(fault.Usage, "%s: --repository or --data is required", q.Command)
	}
	q.request.Blobs, q.request.IsBlobsGuessed = cmp.Or(q.Blobs, q.blobsOfData(ctx)), q.Blobs == ""

	at, err := q.momentInFile(ctx, q.progress.Out)
	if err != nil {
		return err
	}
	saved := timeline.SavedAt(q.Data)
	if saved == nil || !saved.IsEnd {
		if err := requireInData(ctx, q.Data, at); err != nil {
			return err
		}
	}
	if q.IsRepositoryTyped && (saved == nil || !saved.IsEnd) {
		store, err := q.OpenUnsealed(q.Repository, q.request.Log)
		if err != nil {
			return err
		}
		defer store.Close()
		q.request.BlobStore = store
	}

	local := q.ask(nil, at)
	if saved == nil || !errors.Is(local, timeline.ErrNoBase) {
		return local
	}

	if q.Repository == "" {
		db := q.DB
		db.Data = saved.Data
		followed, _, err := db.Followed()
		if err != nil || followed.Name == "" {
			return local
		}
		q.Repository, q.DB.Repository = followed.String(), followed
	}

	q.isAsked = false
	err = copysearch.WithValue(ctx, &q.Common, moment.Value{TID: saved.Common}, q.progress.Out,
		func(source backend.Place, _ catalog.Moment) error { return q.ask(source, at) })
	if err != nil && !q.isAsked || errors.Is(err, catalog.ErrMomentMissing) {
		return fault.New(nil, "%v", local).Because(err).Remedy("%s", fault.Advice(local))
	}
	return err
}
