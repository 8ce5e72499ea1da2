package incremental

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/salvage"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/scrub"
	"zodbrepl/internal/fault"
)

// accept clears the findings that end when a run has accepted Data.fs. It returns a damaged header that the chain has
// too, whose finding a deep comparison must not clear.
func (r *run) accept(ctx context.Context, seen observation, p plan) (header, err error) {
	r.dir.Found(ctx, finding.LostTransactions, finding.Recent, r.live, nil)
	if err := continuity.UnmarkRecovered(r.Data); err != nil { // a user who only backs up may not write there
		r.Log.Debug("the mark of a recovery stays", "data", r.Data, "err", err)
	}
	if r.Deep && p.prev != nil && r.dir.Knows(finding.DamagedData) {
		if err := p.Feed(ctx, filestorage.NewChecker(r.Data, 0), p.prev.End); salvage.IsDamage(err, r.Data) {
			header = r.recordHeader(ctx, err)
		} else if err != nil {
			return nil, r.dir.Unreadable(p.File, err)
		}
	}
	if !seen.server.Astray {
		r.settleAstray(ctx)
	}
	// Data.fs is a copy of the file that was backed up, and the server may still have that one open. After a pack
	// another file is expected.
	reason := ""
	if seen.server.Unexamined && p.prev != nil {
		reason = fmt.Sprint(seen.id.Inode)
	}
	r.dir.Hint.Warn(r.Log, "server", reason, "Data.fs is another file than before: cannot determine whether the "+
		"server writes to it", "data", r.Data, "next", "unless the server was started after the file was replaced, "+
		"run the backup as root on the server's host before you stop the server")
	return header, nil
}

// settleAstray clears the finding of a server that was astray, if its file was rescued since or the operator accepts
// the loss, and otherwise warns once.
//
// Nothing else shows that Data.fs has the last commit of that server: not that the server has stopped, nor
// Data.fs.tmp, which may be a copy, or that of the next server.
func (r *run) settleAstray(ctx context.Context) {
	switch f, ok := r.dir.Findings.Get(finding.ReplacedUnderServer); {
	case r.Replaced:
		r.dir.Found(ctx, finding.ReplacedUnderServer, finding.Broad, r.live, nil)
	case ok && !f.Found.IsZero() && filestorage.LastRescue(r.live).After(f.Found):
		r.dir.Found(ctx, finding.ReplacedUnderServer, finding.Recent, r.live, nil)
	}
	f, stays := r.dir.Findings.Get(finding.ReplacedUnderServer)
	reason := ""
	if stays {
		reason = fmt.Sprint(f.Found.Unix())
	}
	r.dir.Hint.Warn(r.Log, "astray", reason, "Data.fs was replaced or deleted under its server, and may be missing "+
		"commits", "data", r.Data, "next", fault.NextStep(f.Err()))
}

// recordTail records whether bytes follow the last commit that no server leaves. It returns the error about a damaged
// last transaction.
func (r *run) recordTail(ctx context.Context, data *filestorage.File, ext filestorage.Extent) (damage error) {
	torn := ""
	var incomplete error
	switch ext.Tail {
	case filestorage.TailDamaged:
		damage = fault.New(fault.Corrupt, "%s: the last transaction, at offset %d, is damaged: %s", r.Data, ext.End,
			ext.Reason).Keeping("all earlier transactions are backed up").Remedy("%s", data.TailRemedy(ext))
	case filestorage.TailTorn:
		torn = fmt.Sprint(ext.End)
		incomplete = fault.New(nil, "%s: the bytes after the last commit, from offset %d, are not a transaction: %s",
			r.Data, ext.End, ext.Reason).Remedy("%s", fault.Text(data.TailRemedy(ext)))
	}
	r.dir.Found(ctx, finding.IncompleteEnd, finding.Recent, r.live, incomplete)
	r.dir.Hint.Warn(r.Log, "tail", torn, "bytes after the last commit are not a transaction; FileStorage will "+
		"truncate them when it opens the file for writing",
		"data", r.Data, "position", ext.End, "bytes", ext.InFlight, "reason", ext.Reason)
	return damage
}

// recordHeader records a damaged header that the backups have too, and returns the error of the run.
func (r *run) recordHeader(ctx context.Context, damage error) error {
	header := fault.New(nil, "").Because(damage).Remedy("%s", salvage.Step(r.live))
	r.dir.Found(ctx, finding.DamagedData, finding.Broad, r.live, header)
	// This one outlasts a repair of Data.fs in place, after which deltas continue the chain.
	r.dir.Found(ctx, finding.DamagedChain, finding.Broad, r.Repository.String(),
		fault.New(fault.Corrupt, "the newest chain was made of a Data.fs with a damaged header").
			Remedy("when Data.fs is sound again, begin a new chain: %s", fault.Run("backup", "--full")))
	return fault.New(nil, "").Because(header).
		Keeping("the transactions before and after the damage are backed up, and so are the damaged bytes")
}

// recordAltered keeps the damage of a report, which may be nil, as a finding.
func (r *run) recordAltered(ctx context.Context, report *scrub.Report) {
	if report != nil {
		report.Data = r.live // the next step is typed in another directory
		known, _ := r.dir.Findings.Get(finding.AlteredData)
		r.dir.Findings.Keep(ctx, r.Log, report.Finding(r.live, known))
	}
}

// recordDamage records what a run that has ended with err has found in Data.fs.
func (r *run) recordDamage(ctx context.Context, done outcome, err error) {
	corrupt, isCorrupt := errors.AsType[*filestorage.CorruptError](err)
	isFull := done.prev == nil
	switch {
	case isCorrupt && corrupt.File == r.Data && (isFull || corrupt.Pos < done.prev.End):
		r.dir.Found(ctx, finding.DamagedData, finding.Broad, r.live, err)
	case isCorrupt && corrupt.File == r.Data: // every backup reads these bytes, until one succeeds
		r.dir.Found(ctx, finding.DamagedData, finding.Recent, r.live, err)
	case done.tail != nil:
		r.dir.Found(ctx, finding.DamagedData, finding.Recent, r.live, done.tail)
	case err != nil:
	// A deep comparison counts as much as a full backup: the bytes whose hashes it compares had their structure
	// checked when they were backed up, or by accept.
	case done.header == nil && (isFull || r.Deep) && done.likeness != continuity.Altered:
		r.dir.Found(ctx, finding.DamagedData, finding.Broad, r.live, nil)
	default: // a damaged header may have been in the last transaction before
		r.dir.Found(ctx, finding.DamagedData, finding.Recent, r.live, nil)
	}
	if err == nil && done.header == nil && isFull {
		r.dir.Found(ctx, finding.DamagedChain, finding.Broad, r.Repository.String(), nil)
	}
	switch {
	case err != nil || r.isComparisonOwed:
	case done.isMadeUp || r.Replaced:
		r.dir.Found(ctx, finding.UncomparedData, finding.Broad, r.Repository.String(), nil)
	default:
		r.dir.Found(ctx, finding.UncomparedData, finding.Recent, r.live, nil)
	}
	isGuarded := isFull && (done.likeness == continuity.Presumed || r.Replaced)
	if err == nil && (done.likeness == continuity.Intact || isGuarded) {
		r.dir.Found(ctx, finding.AlteredData, finding.Broad, r.live, nil)
	}
}

// conclude records the damage that a run has found, and returns its result. The next step of any other error may be to
// stop the server, so a server that is astray comes first.
func (r *run) conclude(ctx context.Context, seen observation, done outcome, err error) (BackupResult, error) {
	r.recordDamage(ctx, done, err)
	failed := func(because error) error {
		return fault.New(nil, "the backup has failed (%s)", err).Because(because).Keeping("%s", fault.Kept(err))
	}
	res := BackupResult{Damage: done.tail}
	if err == nil {
		res = done.BackupResult
		// Another copy may have a header that the repository could not give, and a repair loses nothing.
		if done.prev == nil && done.report != nil && !done.report.IsMendable() {
			done.header = nil
		}
		res.Damage = cmp.Or(done.header, done.alteredError(*seen.tip.last), done.tail, r.blobs.Misnamed,
			r.blobs.Larger)
	} else if done.report != nil && !errors.Is(err, fault.Diverged) && ctx.Err() == nil {
		err = failed(done.report.Err())
	}
	res.ServerUnexamined = seen.server.Unexamined
	switch astray := seen.server.Err(r.live); {
	case astray == nil || errors.Is(err, context.Canceled):
	case err != nil:
		err = failed(astray)
	case seen.server.File == "":
		res.Damage = fault.New(nil, "").Because(astray).Keeping("the commits since then are not backed up")
	default:
		res.Damage = fault.New(nil, "").Because(astray).Keeping("the commits in that file are backed up so far")
	}
	return res, err
}

// alteredError returns the error of a run that has saved the new transactions of a damaged Data.fs, or nil. last is
// the newest increment.
func (p plan) alteredError(last repository.Increment) error {
	switch good, isMarked := last.GoodChain(); {
	case p.report != nil && p.prev == nil && isMarked:
		return fault.New(nil, "").Because(p.report.Err()).Keeping("the new transactions are in a full backup that "+
			"has the damage too; the chain %s is kept, whatever the retention", good)
	case p.report != nil:
		return fault.New(nil, "").Because(p.report.Err()).
			Keeping("no full backup was made; any new transactions are backed up, without the damage")
	case p.gone != nil:
		return fault.New(nil, "").Because(p.gone).Keeping("Data.fs is backed up, and no damaged record is left in it").
			Remedy("find out what damaged the file: check the disk, the memory and the kernel log")
	}
	return nil
}
