package inplace

import (
	"context"
	"errors"

	"zodbrepl/cmd/zodbrepl/internal/copysearch"
	"zodbrepl/cmd/zodbrepl/internal/datafs"
	"zodbrepl/cmd/zodbrepl/internal/rollback"
	"zodbrepl/filestorage"
	"zodbrepl/filestorage/moment"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
	"zodbrepl/restore/clientcache"
	"zodbrepl/restore/node"
)

// foresight is the result that a recovery in place will have.
type foresight struct {
	restore.RecoverResult
	// isUnsaved: only Data.fs has the recovery point. The real run backs it up first, or else cuts Data.fs back.
	isUnsaved bool
}

// locate is a dry run of the recovery, and turns before:latest into a tid. mayBeUnsaved admits a recovery point among
// the commits that are not backed up.
func (p *Recovery) locate(ctx context.Context, mayBeUnsaved bool) (foresight, error) {
	if err := p.refuseEmptyLatest(ctx); err != nil {
		return foresight{}, err
	}
	if mayBeUnsaved {
		if res, ok := p.locateUnsaved(ctx); ok {
			return foresight{res, true}, nil
		}
	}

	if err := p.replaceLostRepository(ctx); err != nil {
		return foresight{}, err
	}
	res, err := p.locateInBackups(ctx)
	if err == nil && p.isOfStaleRepository(res) {
		res, err = p.locateInTargetAhead(ctx, res)
	}
	if err == nil && p.point.Latest && p.point.Before { // the search has found the transaction
		p.point = &moment.Value{TID: res.At.TID + 1, Before: true}
	}
	return foresight{RecoverResult: res}, err
}

// refuseEmptyLatest refuses a before:latest that would undo no work. To pass over the empty transactions would let
// each repetition of a rollback undo one more commit.
func (p *Recovery) refuseEmptyLatest(ctx context.Context) error {
	if !p.point.Latest || !p.point.Before {
		return nil
	}
	last, _ := datafs.LastTID(ctx, p.data) // 0 after an error
	work := datafs.LastWork(ctx, p.data)
	isPacked := endsWithPackedEmpty(ctx, p.data)
	if !isPacked && (work == 0 || work >= last) {
		return nil
	}

	refusal := fault.New(fault.Refused, "before:latest would undo no work: %s ends with empty transactions, as after "+
		"a promotion or a recovery", p.data).Keeping("Data.fs is unchanged")
	if isPacked {
		var err error
		if work, err = restore.LastWork(ctx, p.backup.Repository); err != nil {
			return refusal.Remedy("give the recovery point as a time, a name or a tid")
		}
	}
	return refusal.Remedy("to undo the last commit that changes an object, of %s: %s", fault.Time(work.Time()),
		fault.Run("recover", "--at", moment.Value{TID: work, Before: true}.String()))
}

// locateInBackups refuses to give this host the Data.fs of another master.
func (p *Recovery) locateInBackups(ctx context.Context) (restore.RecoverResult, error) {
	r, err := p.newRecovery(ctx)
	if err != nil {
		return restore.RecoverResult{}, err
	}
	r.DryRun = true
	r.Accept = func(ctx context.Context, source backend.Source, at catalog.Moment) error {
		if err := p.refuseBranch(ctx, source, at); err != nil {
			return err
		}
		return p.refuseOtherMaster(ctx, source)
	}

	res, err := r.Restore(ctx, *p.point)
	if res.LastTID != 0 && errors.Is(err, fault.Corrupt) && !p.options.DryRun { // the recovery reports it
		err = nil
	}
	return res, err
}

// locateUnsaved finds the recovery point among the commits that the next backup would save.
func (p *Recovery) locateUnsaved(ctx context.Context) (res restore.RecoverResult, ok bool) {
	last, _ := datafs.LastTID(ctx, p.data) // 0 after an error
	saved := p.lastSaved(ctx)
	if p.point.Name != "" || saved == 0 || last <= saved {
		return res, false
	}
	first := saved + 1
	if pending := rollback.ReadPending(ctx, p.data); pending.IsUnrecorded() && !p.hasSaved(ctx) {
		first = pending.LastTID
	} else if !p.hasSaved(ctx) {
		return res, false
	}

	if p.point.Latest && p.point.Before {
		p.point = &moment.Value{TID: last, Before: true}
		p.command.SuggestPoint(*p.point)
	}
	var at catalog.Moment
	if !p.point.Latest {
		at = catalog.MomentOf(*p.point)
	}
	end, count := lastUpTo(ctx, p.data, first, at.TID)
	if count == 0 || at.Named && end.TID != at.TID || at.BeforeTID && !p.isTransaction(ctx, *p.point) {
		return res, false
	}

	res, _ = restore.Recover(ctx, restore.RecoverOptions{Source: p.backup.Repository, Output: p.data,
		DryRun: true, Blobs: restore.BlobOptions{None: true}}) // the chain that the next backup continues, if usable
	res.At = at
	res.LastTID = end.TID
	res.LastTime = end.TID.Time()
	res.IsLastRead = true
	res.Size = end.End()
	res.Transactions += count
	res.Newest = end.TID == last
	return res, res.Chain != ""
}

// isTransaction reports whether the site is known to have committed the tid of a value. It reads no backup.
func (p *Recovery) isTransaction(ctx context.Context, v moment.Value) bool {
	_, has, _ := copysearch.FindInData(ctx, p.data, v.TID)
	return has || v.IsKnown || p.command.IsOfOtherDatabase(ctx, v.TID)
}

// lastUpTo counts the transactions of a Data.fs from first up to a tid, and returns the last one. 0 means no limit.
func lastUpTo(ctx context.Context, data string, first, tid filestorage.TID) (last filestorage.Transaction,
	count int64) {
	err := datafs.WalkBack(ctx, data, func(t filestorage.Transaction) bool {
		if t.TID >= first && (tid == 0 || t.TID <= tid) {
			if count++; count == 1 {
				last = t
			}
		}
		return t.TID > first
	})
	if err != nil {
		return last, 0
	}
	return last, count
}

// endsWithPackedEmpty reports whether the transaction of LastWork was empty until a pack gave it the root's data. That
// pack may have removed the last commit.
func endsWithPackedEmpty(ctx context.Context, data string) (isPacked bool) {
	_ = datafs.WalkBack(ctx, data, func(t filestorage.Transaction) bool {
		if t.IsEmpty() {
			return true
		}
		_, description, _, _ := t.Meta()
		isPacked = string(description) == clientcache.Description
		return false
	})
	return isPacked
}

// lastSaved returns the newest transaction of the repository; 0 if that is not known.
func (p *Recovery) lastSaved(ctx context.Context) filestorage.TID {
	newest, err := catalog.Locate(ctx, p.backup.Repository, catalog.Moment{})
	if err != nil {
		return 0
	}
	return newest.Upto
}

// hasSaved reports whether Data.fs continues the newest state of the repository.
func (p *Recovery) hasSaved(ctx context.Context) bool {
	has, isPacked := datafs.Keeps(ctx, p.data, p.lastSaved(ctx))
	return has || isPacked
}

// replaceLostRepository selects the newest target, as --if-missing does, if the repository was lost with Data.fs.
func (p *Recovery) replaceLostRepository(ctx context.Context) error {
	own := p.ownLog(ctx)
	if !p.isLost() || !p.point.Latest || p.options.Only != "" || own.Err != nil || len(own.Epochs) > 0 {
		return nil
	}

	copies, err := p.options.OpenCopies(ctx)
	if err != nil {
		return err
	}
	defer copies.Close()
	if err := copies.Err(); err != nil {
		return err
	}
	newest, err := restore.SourceFor(ctx, p.data, copies.Sources(), p.options.Log)
	for _, target := range copies[1:] {
		if newest != nil && target.Place.String() == newest.String() {
			p.options.Log.Warn("the repository is empty: using a target", "repository", copies[0].Place, "target",
				newest)
			p.options.Only = target.String()
			return nil
		}
	}
	if newest != nil {
		return nil
	}
	return err
}

// refuseOtherMaster refuses a source whose newest epoch another host writes. Without Data.fs, no backup has asked
// that, and a standby that has lost its disk has lost the record of its role too.
func (p *Recovery) refuseOtherMaster(ctx context.Context, source backend.Source) error {
	if !p.isLost() || p.backup.ContinueOptions(ctx).Promoted > 0 {
		return nil
	}
	log := repository.ReadLog(source)
	epochs := log.Sight(ctx, history.Line{}, history.Hint{}).Epochs
	if len(epochs) == 0 { // the recovery reports a log that cannot be read
		return nil
	}
	m, err := node.OfMaster(ctx, p.data, log)
	newest := epochs[len(epochs)-1]
	if m.Owns || err != nil || newest.Host == history.Unrecorded {
		return err
	}
	return fault.New(fault.Refused, "%s has the backups of another master: %s on %s", source, newest.Path,
		newest.Host).Keeping("nothing was changed").
		Remedy("if that host is still the master, let init set this one up as its standby\n" +
			"if that host is lost, let init restore the site here")
}
