package inplace

import (
	"context"
	"os"

	"zodbrepl/cmd/zodbrepl/internal/recovery"
	"zodbrepl/filestorage/moment"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/catalog/branch"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
)

// replace gives Data.fs the planned state, and doc the result. After an error, the result has a last transaction only
// if Data.fs was written.
func (p *Recovery) replace(ctx context.Context, doc *Result) (isChanged bool, err error) {
	planned := *doc
	doc.RecoverResult = restore.RecoverResult{}
	r, err := p.newRecovery(ctx)
	if err != nil {
		return false, err
	}
	r.KeepOld = p.reasonToKeep(ctx, planned.RecoverResult)
	before, _ := os.Stat(p.data)

	if planned.IsUnsaved {
		doc.RecoverResult, err = p.cutBack(ctx, r.RecoverOptions, planned)
	} else {
		doc.RecoverResult, err = r.Restore(ctx, *p.point)
	}
	if doc.HasUncomparedBlobs { // the newest recovery point has the undone blobs until the rollback is recorded
		p.uncompared = &moment.Value{TID: doc.LastTID, IsKnown: true}
	}
	after, _ := os.Stat(p.data)
	isSame := before == nil && after == nil ||
		before != nil && after != nil && os.SameFile(before, after) && before.Size() == after.Size()
	p.isUnfinished = p.isUnfinished || err == nil || !isSame
	doc.IsKept = r.KeepOld != "" && !isSame
	return !isSame, err
}

// cutBack reaches a recovery point that cannot be backed up, so that the commits before it are not given up too.
func (p *Recovery) cutBack(ctx context.Context, r restore.RecoverOptions, planned Result) (
	none restore.RecoverResult, err error) {
	res, end := planned.RecoverResult, planned.Size
	switch {
	case !planned.UndoesWork(): // empty transactions stay
		fi, err := os.Stat(p.data)
		if err != nil {
			return none, err
		}
		end = fi.Size()
	case !p.options.Discard:
		return none, fault.New(fault.Diverged, "%s has %s after the recovery point, and no backup has them", p.data,
			fault.Count(planned.Undone.Transactions, "transaction")).Keeping("Data.fs is unchanged")
	}

	r.Source = p.backup.Repository
	res.DryRun = false
	res.BlobDirectory = r.Blobs.Directory
	if res.ReplacedBlobs, err = restore.CutBack(ctx, r, end); err != nil {
		return none, err
	}
	return res, nil
}

// newRecovery returns a recovery into the configured Data.fs.
func (p *Recovery) newRecovery(ctx context.Context) (*recovery.Recovery, error) {
	r, err := recovery.New(ctx, p.options)
	if err != nil {
		return nil, err
	}
	r.InPlace = true
	r.Accept = p.refuseBranch
	return r, nil
}

// refuseBranch refuses a recovery point that a promotion or a rollback has left behind.
func (p *Recovery) refuseBranch(_ context.Context, source backend.Source, at catalog.Moment) error {
	if p.options.Discard || !branch.Is(source) {
		return nil
	}
	return fault.New(fault.Refused, "%s is not part of the history of %s", at, p.data).
		Keeping("nothing was changed").
		Remedy("to read that state, recover it to another file: give -o FILE instead of --in-place\n" +
			"to put it in place of this Data.fs, with all its later transactions, add --discard")
}
