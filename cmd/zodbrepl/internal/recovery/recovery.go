package recovery

import (
	"context"

	"zodbrepl/cmd/zodbrepl/internal/references"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage/moment"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/catalog/branch"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
	"zodbrepl/restore/node"
)

// Recovery is a recovery whose options are checked. A caller may adjust the exported fields before it begins.
type Recovery struct {
	restore.RecoverOptions // without Source and At
	// Accept may refuse the copy that has the recovery point; nil: any copy is accepted.
	Accept func(context.Context, backend.Source, catalog.Moment) error

	options Options
}

// New determines the blob directory, and refuses that of another Data.fs. It changes nothing.
func New(ctx context.Context, o Options) (*Recovery, error) {
	blobs, err := o.BlobsIn(o.Blobs, blobsOfStandby(ctx, o.Output))
	if err != nil {
		return nil, err
	}
	if err := o.refuseForeignBlobs(blobs.Directory); err != nil {
		return nil, err
	}

	return &Recovery{options: o, RecoverOptions: restore.RecoverOptions{
		Output: o.Output, Stdout: o.Stdout, Jobs: o.Jobs, Log: o.Log,
		DryRun: o.DryRun, Discard: o.Discard, Unverified: o.Unverified,
		Blobs: restore.BlobOptions{Directory: blobs.Directory, None: blobs.None, Link: blobs.Link, Deep: o.Deep,
			SkipMissing: blobs.SkipMissing},
		KeepsBlobs: o.keepsBlobs(blobs.Directory),
	}}, nil
}

// blobsOfStandby returns the blob directory that a Data.fs had as a standby; nil: there is none.
func blobsOfStandby(ctx context.Context, data string) *node.Blobs {
	if data == "" {
		return nil
	}
	st, _, _ := node.ReadState(ctx, data) // the recovery reports a state that cannot be read
	return st.Blobs
}

// Run is Restore, followed by the warnings for a configured Data.fs that was replaced.
func (r *Recovery) Run(ctx context.Context, at moment.Value) (restore.RecoverResult, error) {
	res, err := r.Restore(ctx, at)
	if err != nil || r.DryRun {
		return res, err
	}

	db := r.options.DB
	references.WarnOfMisfit(ctx, db, r.Output, r.Log)
	if !res.Newest && res.Skipped == "" && db.Name != "" && site.IsSamePath(r.Output, db.Configured.Data) {
		r.Log.Warn("Data.fs was rolled back: backup refuses it if it is missing backed-up transactions",
			"next", fault.Stepf("if this is the right state: %s", fault.Run("backup", "--replaced")))
	}
	return res, nil
}

// Restore recovers from the copy that has the recovery point.
func (r *Recovery) Restore(ctx context.Context, at moment.Value) (res restore.RecoverResult, err error) {
	q := Query{At: at, Only: r.options.Only,
		HasOneAttempt: r.Stdout != nil || r.Unverified || r.Blobs.SkipMissing && !r.Blobs.Link}
	err = r.options.Copies.Search(ctx, q, func(source backend.Place, at catalog.Moment) (err error) {
		if r.Accept != nil {
			if err := r.Accept(ctx, source, at); err != nil {
				return err
			}
		}
		res, err = r.restoreFrom(ctx, source, at)
		return err
	})
	return res, err
}

// restoreFrom makes one attempt, and shows its progress.
func (r *Recovery) restoreFrom(ctx context.Context, source backend.Source, at catalog.Moment) (
	restore.RecoverResult, error) {
	o := r.RecoverOptions
	o.Source = source
	o.At = at
	if _, isUnion := source.(*catalog.Union); !r.options.IsRateLimited && !isUnion {
		o.Blobs.Local = site.Parse(source.String()).Local()
	}
	if r.options.OnRecovered != nil {
		o.Blobs.OnRecovered = func() { r.options.OnRecovered(o.Output) }
	}

	endProgress := func() {}
	if r.options.Progress != nil {
		o.Progress, o.Blobs.Progress, endProgress = r.options.Progress()
	}
	res, err := restore.Recover(ctx, o)
	endProgress()

	res.Newest = res.Newest && !branch.Is(source)
	if err == nil {
		WarnOfRoot(o, res)
	}
	return res, err
}
