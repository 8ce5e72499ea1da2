package standby

import (
	"cmp"
	"context"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/node"
)

// refuseLeftOut refuses a standby whose watch has left the blobs out, unless the options say what to do about them. A
// promotion that has begun is finished.
func (o PromoteOptions) refuseLeftOut(ctx context.Context, st node.State) error {
	isDecided := st.Blobs != nil || st.NoBlobs || o.Blobs != "" || o.NoBlobs || o.SkipMissingBlobs
	if isDecided || st.Role != node.Standby || st.Promoting != nil {
		return nil
	}
	f, isLeftOut := finding.Open(ctx, o.Data, nil).Get(finding.BlobsLeftOut)
	if !isLeftOut {
		return nil
	}
	return fault.New(fault.Gap, "").Because(f.Err()).Keeping("nothing was changed").
		Remedy("to copy the blobs first: %s, then promote\n"+
			"to promote at once, and restore them while the server runs, give promote --blobs\n"+
			"if another tool copies the blobs, give promote --no-blobs",
			fault.Run("watch", "--once", "--data", o.Data, "--from", "REPOSITORY", "--blobs", "DIR"))
}

// judgeBlobs returns PromoteResult.BlobFault. It ends the finding about blobs that were left out if the operator has
// decided about them, and none is known to be missing.
func (o PromoteOptions) judgeBlobs(ctx context.Context, res PromoteResult) error {
	from := "REPOSITORY"
	if o.Source != nil {
		from = o.Source.String()
	}
	record := finding.Open(ctx, o.Data, nil)
	_, isLeftOut := record.Get(finding.BlobsLeftOut)

	var missing *fault.Error
	switch c := res.BlobCheck; {
	case res.Blobs == nil && !o.NoBlobs && (isLeftOut || o.listsBlobs(ctx, res)):
		missing = fault.New(fault.Gap, "%s refers to blobs, and none was copied: no blob directory is given", o.Data).
			Remedy("restore the blobs; the server may be running: %s\nthen give backup that directory with --blobs\n"+
				"if another tool copies the blobs, give backup --no-blobs",
				fault.Run("recover", "-r", from, "--blobs", "DIR"))
	case res.Already && isPackedSince(o.Data, res): // that has removed blobs of the lists that were checked
	case c != nil && (c.Lacking > c.givenUp || c.isGone || c.Problem != "" && !res.Already && res.LackingBlobs > 0):
		missing = fault.New(fault.Gap, "%s is missing blobs that %s refers to", res.Blobs.Directory, o.Data).
			Remedy("%s", repository.RestoreBlobsStep(from, res.Blobs.Directory))
	case isLeftOut:
		record.Settle(ctx, o.Log, finding.BlobsLeftOut, finding.Recent, o.Data, nil)
	}
	if missing == nil || o.SkipMissingBlobs {
		return nil
	}
	return missing.Keeping("this host is promoted, and its server may run")
}

// listsBlobs reports whether the chain before a promotion is known to refer to blobs, of which nobody has said that
// another tool copies them. watch does not report those that the master has not backed up. A repository that the
// promotion could not reach is not asked again.
func (o PromoteOptions) listsBlobs(ctx context.Context, res PromoteResult) bool {
	st, _, err := node.ReadState(ctx, o.Data)
	isDecided := st.NoBlobs || o.SkipMissingBlobs
	if err != nil || isDecided || len(st.Zeros) == 0 || o.Source == nil || res.Undelivered != "" {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, cmp.Or(o.BlobLimit, DefaultBlobLimit))
	defer cancel()
	hasBlobs, _ := timeout.Get(ctx, timeout.Limit{Where: o.Source}, func() (bool, error) {
		return chainHasBlobs(ctx, repository.ReadLog(o.Source), st.Zeros[len(st.Zeros)-1].Previous)
	}, nil) // the result says that no blob was copied
	return hasBlobs
}

// chainHasBlobs reports whether an increment of the chain that leads to an entry lists blobs.
func chainHasBlobs(ctx context.Context, log *history.Log, at *history.Ref) (bool, error) {
	for at != nil {
		r, ok, err := log.NewestIncrement(ctx, *at)
		if err != nil || !ok {
			return false, err
		}
		if r.Data.Blobs != nil || incrementOf(r).Kind == history.Full {
			return r.Data.Blobs != nil, nil
		}
		at = r.Previous
	}
	return false, nil
}

// isPackedSince reports whether the last transaction before a promotion has left its position in Data.fs.
func isPackedSince(data string, res PromoteResult) bool {
	f, closer, err := filestorage.Open(data)
	if err != nil {
		return false
	}
	defer closer.Close()
	last, _, _ := f.LastBefore(res.Position) // after a pack, the position may be anywhere
	return last.TID != res.LastTID
}
