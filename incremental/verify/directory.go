package verify

import (
	"cmp"
	"context"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/blobstore"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// BlobDirectory is the part of Repository that checks Options.Blobs. It reads the entries and blob lists of the newest
// chain, and no stored data. The result is partial: its chains have no increments. Faults of the repository are
// neither reported nor recorded, unless its log cannot be read. Findings are stored only beside Options.StandbyData.
func BlobDirectory(ctx context.Context, src backend.Source, o Options) (Result, error) {
	return restarting(ctx, src, o, (*attempt).runOnDirectory)
}

// runOnDirectory checks the blob directory once. It records nothing if the attempt is void.
func (a *attempt) runOnDirectory(ctx context.Context, src backend.Source, o Options) (Result, error) {
	res, stored, err := a.open(ctx, src, o)
	if err != nil {
		return res, err
	}
	for _, c := range stored.Stored {
		res.Chains = append(res.Chains, ChainResult{Chain: c.Stamp, Increments: []IncrementResult{}})
	}
	res.Partial = true

	v := newVerifier(stored.Repo, stored.Past, stored.Stored, o, &res)
	var unread error
	if o.Blobs != "" {
		unread = v.onlyDirectory(ctx)
	}
	if err := cmp.Or(ctx.Err(), v.first, unread); ctx.Err() != nil || a.isVoid(ctx, res, err) {
		return res, err
	}
	if o.Live == nil && unread != nil {
		return res, unread
	}

	if o.Live != nil {
		o.Live.IsCompared = v.found.compared && unread == nil
		o.Live.IsOnlyFault = true
		if v.found.unlisted == nil {
			o.Live.Unread = cmp.Or(o.Live.Unread, unread)
		}
	}
	v.recordOfStandby(ctx, stored, unread)
	res.OK = v.first == nil
	if v.first != nil {
		return res, fault.New(nil, "").Because(v.first).Remedy("%s", v.firstStep)
	}
	return res, nil
}

// onlyDirectory compares the blob directory with the lists of the newest chain and of the journal. It returns why that
// could not be completed.
func (v *verifier) onlyDirectory(ctx context.Context) (err error) {
	newest, err := v.newest(ctx)
	if err != nil {
		return err
	}
	c := blobCheck{verifier: v, incs: newest.Increments}
	if err := c.addJournal(ctx); err != nil {
		return err
	}
	if c.directory, err = blob.OpenDirectory(v.Blobs); err != nil {
		return err
	}
	defer c.directory.Close()

	err = c.compareDirectory(ctx)
	if err == nil && !v.Quick {
		err = c.readOnlyDirectory(ctx)
	}
	if fault.IsDamage(err) {
		v.found.unlisted = err
	}
	return err
}

// readOnlyDirectory compares the hashes of the listed blobs in the blob directory.
func (c *blobCheck) readOnlyDirectory(ctx context.Context) error {
	check := func(ctx context.Context, b blob.Blob) error {
		if b.State == blob.Stored {
			c.readDirectory(ctx, b)
		}
		return nil
	}
	var unlisted error
	for _, err := range blob.Parallel(ctx, repository.AllBlobs(ctx, c.repo.Source(), c.incs), blobstore.Jobs, check) {
		unlisted = cmp.Or(unlisted, err)
	}
	c.reportDirectory()
	return unlisted
}

// recordOfStandby stores the result for the blob directory of a standby. unread is why it is incomplete, or nil.
func (v *verifier) recordOfStandby(ctx context.Context, stored *catalog.Catalog, unread error) {
	if v.StandbyData == "" || !v.Record {
		return
	}
	record := finding.Open(ctx, v.StandbyData, nil)
	hasDamage := v.found.blobSizes != nil || v.found.blobContent != nil
	if v.found.compared && (unread == nil || hasDamage) {
		var newest history.Name
		if incs := stored.Past.Increments; len(incs) > 0 {
			newest = incs[len(incs)-1].Entry.Name
		}
		v.recordBlobs(ctx, record, v.isStandbyCurrent(newest))
	} else if v.found.unlisted != nil && v.Live != nil && !v.Quick {
		record.Settle(ctx, v.Log, finding.UnfinishedBlobAudit, finding.Thorough, v.Blobs, v.found.unlisted)
	}
}
