package standby

import (
	"context"

	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// examine completes the blob directory, and once in a run updates the finding about blobs that are left out.
func (c *blobCopier) examine(ctx context.Context, state *stateFile, log *history.Log) error {
	if err := c.completeBlobs(ctx, state, log); err != nil || c.examined || state.current.Applied.Position == 0 {
		return err
	}
	if state.current.Blobs != nil || c.options.None {
		c.settleBlobs(ctx, nil)
	} else if (c.searches || c.switched) && !c.leftOut {
		// The increments may have been applied by an earlier release, or Data.fs may have been copied here.
		err := c.searchBlobs(ctx, log, state.current.Applied.Entry)
		if err != nil && (c.accepts && !isLasting(err) || ctx.Err() != nil) {
			return unreadable(ctx, err)
		}
	}
	if c.switched { // a promotion goes by it, also if nothing else changes the state
		if err := state.write(state.current); err != nil {
			return err
		}
	}
	c.examined = true
	return nil
}

// completeBlobs brings the blobs of all that is applied, when the blob directory is new.
func (c *blobCopier) completeBlobs(ctx context.Context, state *stateFile, log *history.Log) error {
	if state.current.Blobs == nil || state.current.Applied.Position == 0 {
		return nil
	}
	if err := c.findDirectory(ctx, state); err != nil || state.current.Blobs.Whole {
		return err
	}
	last, ok, err := log.NewestIncrement(ctx, state.current.Applied.Entry)
	if err != nil || !ok {
		return unreadable(ctx, err)
	}
	chain, missing, err := repository.ChainTo(ctx, log, incrementOf(last))
	if err != nil {
		return unreadable(ctx, err)
	}
	if missing != "" {
		return unusable(fault.New(fault.Gap, "cannot determine the blobs of the transactions already applied: %s",
			missing).
			Remedy("make a full backup on the master and ship it: zodbrepl backup --full"))
	}
	c.logger.Info("copying blobs for transactions already applied", "data", c.data, "directory",
		state.current.Blobs.Directory)
	brought, err := c.bring(ctx, state, true, chain...)
	if err != nil {
		return err
	}
	st := state.current
	st.Blobs = brought
	return state.write(st)
}

// searchBlobs looks for blobs in the entries of the applied chain.
func (c *blobCopier) searchBlobs(ctx context.Context, log *history.Log, applied history.Ref) error {
	last, ok, err := log.NewestIncrement(ctx, applied)
	if err != nil || !ok {
		return err
	}
	inc := incrementOf(last)
	chain, _, err := repository.ChainTo(ctx, log, inc)
	for _, inc := range append(chain, inc) {
		if _, size := inc.BlobCount(); size > 0 {
			c.leaveOutBlobs(ctx)
		}
	}
	return err
}

// leaveOutBlobs records that the repository has blobs, and that nobody has said where they belong.
func (c *blobCopier) leaveOutBlobs(ctx context.Context) {
	if !c.leftOut {
		c.leftOut = true
		c.settleBlobs(ctx, c.withoutBlobs())
	}
}

// leftOutError returns an error if this run or an earlier one has applied transactions without their blobs, unasked.
func (c *blobCopier) leftOutError(record *finding.Record) error {
	if _, isLeftOut := record.Get(finding.BlobsLeftOut); isLeftOut || c.leftOut {
		return c.withoutBlobs()
	}
	return nil
}

func (c *blobCopier) settleBlobs(ctx context.Context, problem error) {
	finding.Open(ctx, c.data, nil).Settle(ctx, c.logger, finding.BlobsLeftOut, finding.Recent, c.data, problem)
}

// missing returns why this node does not have the blobs. An idle watch is slow to notice a lost directory.
func (c *blobCopier) missing(ctx context.Context, b *node.Blobs, record *finding.Record) error {
	if err := c.leftOutError(record); err != nil {
		return err
	}
	if b == nil || b.ID == "" {
		return nil
	}
	return c.disk.ask(ctx, b.Directory, blobAnswer, nil, func() error { return CheckBlobDirectory(*b) })
}

func (c *blobCopier) withoutBlobs() error {
	return fault.New(fault.Gap, "%s does not have the blobs of its master: watch has no blob directory", c.data).
		Remedy("give watch the blob directory of this host with --blobs, or blobs in the configuration\n" +
			"if another tool copies the blobs, give watch --no-blobs")
}
