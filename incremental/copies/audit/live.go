package audit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/timeout"
)

// Live is the blob directory of a master or a standby. Its audit compares names and sizes with the blob lists of the
// chain that Data.fs has. It only reports: a live directory is changed by repair.
type Live struct {
	Data      string
	Blobs     string // an absolute path
	Records   auditstate.Of
	IsStandby bool // its findings are beside Data.fs, and not in the repository
	IsBeside  bool // no backup or replay waits for a turn
	Log       *slog.Logger
}

// liveTurn is the time of a turn that follows a frequent job: a cold disk with a million blobs takes hours. Tests
// change it.
var liveTurn = 10 * time.Second

// IsDue reports whether a turn is. The first call only begins the record: backup and watch examine a new directory.
func (l Live) IsDue(ctx context.Context) bool {
	now := clock.Now(ctx)
	rec := l.Records.Read(ctx, auditstate.Present)
	if rec.Due.IsZero() {
		rec.Tried, rec.Due = now.UTC(), now.UTC().Add(Period)
		_ = l.Records.Write(ctx, auditstate.Present, rec) // a backup or watch that cannot write there fails
	}
	return !now.Before(rec.Due)
}

// Turn continues the round. src has the log, and head is the last entry whose blobs the directory has got.
func (l Live) Turn(ctx context.Context, src backend.Source, head history.Ref) {
	lock, err := l.Records.Lock(ctx, string(auditstate.Present))
	if errors.Is(err, fault.Busy) {
		return
	} else if err == nil { // without it, two runs may do the same work
		defer lock.Close()
	}
	now := clock.Now(ctx)
	now, rec := now.UTC().Truncate(time.Second), l.Records.Read(ctx, auditstate.Present)
	if rec.Round.Began.IsZero() {
		rec.Round = auditstate.Round{Began: now}
	}
	limit := l.limit(now, rec.Due)
	rec.Tried, rec.Due, rec.Failure = now, now, ""
	findings := l.findings(ctx)
	if !l.IsStandby {
		if e, err := repository.ReadLog(l.Records.Repository).Read(ctx, head.Name); err == nil {
			findings.For(ctx, finding.Master{Epoch: e.Epoch, Data: e.Entry.Path})
		}
	}
	switch err = l.turn(ctx, src, head, findings, &rec, limit); {
	case ctx.Err() != nil, err == errPacked: // the next turn has the new chain
		return
	case err != nil:
		rec.Due, rec.Failure = now.Add(Retry), fault.Line(err)
		l.Log.Info("the blob directory could not be audited", "directory", l.Blobs, "err", err)
	case rec.Round.HasFault:
		rec.Due, rec.Round = now.Add(Retry), auditstate.Round{}
	case rec.Round.Cursor == "":
		rec.Since, rec.Due, rec.Round = rec.Round.Began, rec.Round.Began.Add(Period), auditstate.Round{}
	}
	if l.IsStandby || !heal.IsLost(err) { // the backup or the audit of its repository reports what a master has lost
		findings.Settle(ctx, l.Log, finding.UnfinishedBlobAudit, finding.Broad, l.Blobs, err)
	}
	_ = l.Records.Write(ctx, auditstate.Present, rec) // else the turn is repeated
}

// limit returns the time of a turn.
func (l Live) limit(now, due time.Time) time.Duration {
	if l.IsBeside {
		return Period
	}
	return max(liveTurn, now.Sub(due)/6) // a daily job does it all
}

func (l Live) findings(ctx context.Context) *finding.Record {
	if l.IsStandby {
		return finding.Open(ctx, l.Data, nil)
	}
	return finding.Open(ctx, "", l.Records.Repository)
}

var errPacked = errors.New("the chain is no longer that of Data.fs")

func (l Live) turn(ctx context.Context, src backend.Source, head history.Ref, findings *finding.Record,
	rec *auditstate.Record, limit time.Duration) error {
	last, needed, err := l.needs(ctx, src, head)
	if err != nil {
		return err
	}
	moved, cursor := make(chan struct{}, 1), rec.Round.Cursor
	found, err := timeout.Get(ctx, timeout.Limit{Where: timeout.Path(l.Blobs), After: 5 * time.Minute, Moved: moved},
		func() (lacks, error) {
			if err := l.mustHave(last); err != nil {
				return lacks{}, err
			}
			found, err := l.find(ctx, needed, cursor, limit, moved)
			return found, cmp.Or(err, l.mustHave(last)) // a pack replaces Data.fs before it removes blobs
		}, nil)
	if err != nil {
		return err
	}
	rec.Round.Cursor, rec.Round.HasFault = found.cursor, found.count > 0
	switch known, isKnown := findings.Get(finding.DamagedBlobs); {
	case found.count > 0 && !isKnown:
		damage := fault.New(fault.Gap, "the blob directory %s is missing %s that Data.fs refers to, or has the wrong "+
			"size for them; the first is %s", l.Blobs, fault.Count(found.count, "blob"), found.first).
			Remedy("%s", repository.RestoreBlobsStep(src.String(), l.Blobs))
		l.Log.Warn("a copy is damaged", "directory", l.Blobs, "err", damage, "next", fault.NextStep(damage))
		rec.Reported = fault.Line(damage)
		findings.Settle(ctx, l.Log, finding.DamagedBlobs, finding.Broad, l.Blobs, damage)
	case found == lacks{} && isKnown && known.Problem == rec.Reported:
		findings.Settle(ctx, l.Log, finding.DamagedBlobs, finding.Broad, l.Blobs, nil)
	}
	return nil
}

func (l Live) mustHave(inc repository.Increment) error {
	data, closer, err := filestorage.Open(l.Data)
	if err != nil {
		return err
	}
	defer closer.Close()
	if holds, err := inc.Boundary().Holds(data); err != nil || !holds {
		return cmp.Or(err, errPacked)
	}
	return nil
}

// lacks is what a turn has missed in the directory.
type lacks struct {
	count  int
	first  string
	cursor string // the last blob of a turn that has run out of time
}

func (l Live) find(ctx context.Context, needed blobs, after string, limit time.Duration, moved chan<- struct{}) (
	found lacks, _ error) {
	tree, err := blob.OpenDirectory(l.Blobs)
	if err != nil {
		return found, err
	}
	defer tree.Close()
	position := func(b blob.Blob) string { return fmt.Sprintf("%016x.%016x", uint64(b.OID), uint64(b.TID)) }
	rest := func(yield func(blob.Blob, error) bool) {
		needed(func(b blob.Blob, err error) bool { return err == nil && position(b) <= after || yield(b, err) })
	}
	isLost, began := errors.New("lost"), time.Time{}
	look := func(_ context.Context, b blob.Blob) error {
		if has, _ := tree.Has(b); !has { // ZODB could not read it either
			return isLost
		}
		return nil
	}
	for b, err := range blob.Parallel(ctx, rest, filesAtOnce, look) {
		select {
		case moved <- struct{}{}:
		default:
		}
		if err == isLost {
			found.count, found.first = found.count+1, cmp.Or(found.first, tree.Path(b.ID))
		} else if err != nil {
			return found, err
		}
		if began = cmp.Or(began, time.Now()); time.Since(began) >= limit {
			found.cursor = position(b)
			break
		}
	}
	return found, ctx.Err()
}

// added has the blobs of the deltas of a chain up to Last, so that a round reads only the entries since then.
type added struct {
	Full, Last history.Ref
	Blobs      []blob.Blob // sorted
}

// needs returns the last increment up to an entry, and the stored blobs of its chain.
func (l Live) needs(ctx context.Context, src backend.Source, head history.Ref) (last repository.Increment, _ blobs,
	err error) {
	log, file, known := repository.ReadLog(src), l.Records.File(ctx, "inventory"), added{}
	upTo := func(at history.Ref) (repository.Increment, error) {
		r, ok, err := log.NewestIncrement(ctx, at)
		if err != nil || !ok {
			return repository.Increment{}, cmp.Or[error](err,
				fault.New(fault.Gap, "%s is missing an increment that led to %s", src, at.Name))
		}
		return repository.IncrementOf(r)
	}
	if last, err = upTo(head); err != nil {
		return last, nil, err
	}
	_ = auditstate.Load(ctx, l.Records.Repository, file, &known)
	inc, now := last, added{Last: last.Entry.Ref()}
	for inc.Kind != history.Full {
		before := *inc.Entry.Previous
		if inc.Entry.Ref() == known.Last {
			before, now.Blobs = known.Full, append(known.Blobs, now.Blobs...)
		} else {
			for b, err := range blob.InStore(repository.Blobs(ctx, src, inc)) {
				if err != nil {
					return last, nil, err
				}
				now.Blobs = append(now.Blobs, b)
			}
		}
		if inc, err = upTo(before); err != nil {
			return last, nil, err
		}
	}
	slices.SortFunc(now.Blobs, func(a, b blob.Blob) int { return a.Compare(b.ID) })
	if now.Full = inc.Entry.Ref(); now.Last != known.Last {
		_ = auditstate.Save(ctx, l.Records.Repository, file, now)
	}
	return last, blob.Merge(blob.InStore(repository.Blobs(ctx, src, inc)), blob.Each(now.Blobs)), nil
}
