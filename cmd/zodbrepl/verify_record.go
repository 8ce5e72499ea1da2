package main

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"

	"zodbrepl/cmd/zodbrepl/internal/examination"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/fault"
)

func (o *verifyOptions) verification(repo backend.Source) examination.Examination {
	e := examination.OfRepository(o.DB, finding.UnfinishedVerify, finding.Thorough, repo)
	if backend.RequireUnsealed(repo) != nil {
		e.Depth = finding.Recent
	} else if o.quick {
		e.Depth = finding.Broad
	}
	return e
}

// settleVerification records whether verify.Repository has come to a result for the repository of the command.
func (o *verifyOptions) settleVerification(ctx context.Context, log *slog.Logger, repo backend.Source, res ownCheck) {
	err := res.repository
	if !errors.Is(res.blobs.Unread, os.ErrNotExist) { // check knows whether a blob directory must exist
		err = cmp.Or(err, res.blobs.Unread)
	}
	e := o.verification(repo)
	isOfBlobs := len(res.Chains) > 0 && (o.Blobs != "" || res.blobs.Damage != nil)
	if err == nil && (!res.Partial || res.followed.isPartial()) { // a round of a followed copy may take months
		e.Finished(ctx, log)
	} else if !isOfBlobs || !fault.IsUnusable(err) { // damage in a blob directory is a result
		e.Failed(ctx, log, err)
	}
}
