package audit

import (
	"cmp"
	"context"
	"errors"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/reserve"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/timeout"
)

// Links is a repository on this host, whose blobs may be hard links of those in a live blob directory. One bad sector
// then destroys a blob together with its backup.
type Links struct {
	Repository backend.Dir
	AreWanted  bool // by the setting blob-link
	Reserve    reserve.Site
}

// Separate takes a turn at replacing unwanted links by copies, if one is due. Each host writes in its own place:
// a master in the repository, and a standby in its blob directory. A crash leaves each blob as a link or a whole copy.
//
// It copies nothing unless all copies fit beside the reserve. Links that stay are a finding, with a daily retry.
func (l Live) Separate(ctx context.Context, links Links) {
	now, was := clock.Now(ctx).UTC(), l.Records.Read(ctx, auditstate.Present).Links
	if links.AreWanted && was == (auditstate.Links{}) || !links.AreWanted && (was.AreGone || now.Before(was.Due)) {
		return
	}
	lock, err := l.Records.Lock(ctx, string(auditstate.Present))
	if errors.Is(err, fault.Busy) {
		return
	} else if err == nil {
		defer lock.Close()
	}

	var next auditstate.Links
	var problem error
	if !links.AreWanted {
		next.AreGone, problem = l.separate(ctx, links, l.limit(now, cmp.Or(was.Due, now)))
		next.Due = now
	}
	if ctx.Err() != nil {
		return
	}
	if problem != nil {
		next.Due = now.Add(Period)
		problem = fault.New(nil, "hard links between the blobs in %s and their backups in %s cannot be replaced by "+
			"copies", l.Blobs, links.Repository).Because(problem).
			Remedy("fix the cause, such as a lack of free space: the copies are tried again each day\n" +
				"to keep the links, although damage to a blob also damages its backup, set blob-link")
		l.Log.Warn("blobs share their files with their backups", "directory", l.Blobs, "err", problem, "next",
			fault.NextStep(problem))
	}
	l.findings(ctx).Settle(ctx, l.Log, finding.LinkedBlobs, finding.Broad, l.Blobs, problem)

	rec := l.Records.Read(ctx, auditstate.Present)
	rec.Links = next
	_ = l.Records.Write(ctx, auditstate.Present, rec) // else the turn is repeated
}

// separate reports whether no link is left. It begins no copy after the limit.
func (l Live) separate(ctx context.Context, links Links, limit time.Duration) (bool, error) {
	moved := make(chan struct{}, 1)
	move := func() {
		select {
		case moved <- struct{}{}:
		default:
		}
	}
	do := func() (bool, error) {
		store, err := blob.Open(string(links.Repository), blob.Store)
		if err != nil {
			return false, err
		}
		defer store.Close()
		dir, err := blob.OpenDirectory(l.Blobs)
		if err != nil {
			return false, err
		}
		defer dir.Close()

		found, size, err := blob.FindLinks(ctx, store, dir, move)
		if err != nil || found.Len() == 0 {
			return err == nil, err
		}
		links.Reserve.Newest = links.Repository
		links.Reserve.Copies = append([]string{string(links.Repository)}, links.Reserve.Copies...)
		err = links.Reserve.Guard().Check(ctx, reserve.CanWait, reserve.Write{To: reserve.Dir(l.Blobs), Bytes: size})
		if err != nil {
			return false, err
		}

		if l.IsStandby {
			return copyOver(ctx, dir, store, &found, limit, move)
		}
		return copyOver(ctx, store, dir, &found, limit, move)
	}
	return timeout.Get(ctx, timeout.Limit{Where: timeout.Path(l.Blobs), After: 5 * time.Minute, Moved: moved}, do, nil)
}

// copyOver replaces blobs of a tree by copies from another one, and reports whether it has replaced all of them.
func copyOver(ctx context.Context, to, from *blob.Tree, ids *blob.IDList, limit time.Duration, move func()) (
	isDone bool, failure error) {
	began := time.Now()
	inTime := func(yield func(blob.Blob, error) bool) {
		for b := range ids.All {
			if !yield(b, nil) || time.Since(began) >= limit {
				return
			}
		}
	}
	o := blob.Options{Have: func(blob.Blob) (bool, error) { return false, nil }, Progress: func(int64) { move() }}

	done := 0
	for b, err := range to.Put(ctx, inTime, from, o) {
		move()
		switch {
		case err == nil, b.State == blob.Missing: // a pack or a prune has removed one of the names
			done++
		case errors.Is(err, fault.Corrupt):
			failure = cmp.Or(failure, err)
		default:
			return false, err
		}
	}
	return done == ids.Len(), failure
}
