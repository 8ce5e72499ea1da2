package standby

import (
	"cmp"
	"context"

	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// A standby decides by itself whether it may take over: only it knows its findings and its blobs. If it may not, its
// status has no acceptance, so a master of any release makes no offer.

// accepting returns the id by which this node accepts an offer now, or why it accepts none. A node that was not asked
// to accept one returns its known damage, which the master probably has too.
func (s *follower) accepting(ctx context.Context) (acceptance string, unfit error) {
	record := finding.Open(ctx, s.data, nil)
	for _, f := range record.All() {
		switch {
		case f.Kind.IsWarning(), f.Kind == finding.AbandonedTransactions, f.Kind == finding.BlobsLeftOut:
		case s.acceptance == "":
			return "", fault.New(nil, "it has the finding %s", f.Kind)
		default:
			return "", f.Err()
		}
	}
	if s.acceptance == "" {
		return "", nil
	}
	if err := cmp.Or(record.Err(), s.missingBlobs(ctx, record)); err != nil {
		return "", err
	}
	return s.acceptance, nil
}

// missingBlobs returns why this node does not have the blobs. An idle watch is slow to notice a lost directory.
func (s *follower) missingBlobs(ctx context.Context, record *finding.Record) error {
	if _, isLeftOut := record.Get(finding.BlobsLeftOut); isLeftOut || s.blobsLeftOut {
		return s.withoutBlobs()
	}
	b := s.state.Blobs
	if b == nil || b.ID == "" {
		return nil
	}
	return s.askBlobs(ctx, blobAnswer, nil, func() error { return CheckBlobDirectory(*b) })
}

func (s *follower) withoutBlobs() error {
	return fault.New(nil, "%s does not have the blobs of its master: watch has no blob directory", s.data).
		Remedy("give watch the blob directory of this host with --blobs, or blobs in the configuration\n" +
			"if another tool copies the blobs, give watch --no-blobs")
}

// leaveOutBlobs records that the repository has blobs, and that nobody has said where they belong.
func (s *follower) leaveOutBlobs(ctx context.Context) {
	if s.blobsLeftOut {
		return
	}
	s.blobsLeftOut = true
	s.logger.Warn("the repository has blobs, and this standby gets none; specify its blob directory with "+
		"--blobs, or use --no-blobs if another tool copies the blobs", "data", s.data)
	if !s.promoting { // promote reports it, and has no --no-blobs
		s.settleBlobs(ctx, s.withoutBlobs())
	}
}

func (s *follower) settleBlobs(ctx context.Context, problem error) {
	finding.Open(ctx, s.data, nil).Settle(ctx, s.logger, finding.BlobsLeftOut, finding.Recent, s.data, problem)
}

// examineBlobs completes the blob directory, and once in a run updates the finding about blobs that are left out.
func (s *follower) examineBlobs(ctx context.Context) error {
	if err := s.completeBlobs(ctx); err != nil || s.blobsExamined || s.state.Applied.Position == 0 {
		return err
	}
	if s.state.Blobs != nil || s.blobs.None {
		s.settleBlobs(ctx, nil)
	} else if s.searchesBlobs && !s.blobsLeftOut {
		// The increments may have been applied by an earlier release, or Data.fs may have been copied here.
		if err := s.searchBlobs(ctx); err != nil && (s.accepts && !isLasting(err) || ctx.Err() != nil) {
			return unreadable(ctx, err)
		}
	}
	s.blobsExamined = true
	return nil
}

// searchBlobs looks for blobs in the entries of the applied chain.
func (s *follower) searchBlobs(ctx context.Context) error {
	last, ok, err := s.log.NewestIncrement(ctx, s.state.Applied.Entry)
	if err != nil || !ok {
		return err
	}
	inc := incrementOf(last)
	chain, _, err := repository.ChainTo(ctx, s.log, inc)
	for _, inc := range append(chain, inc) {
		if _, size := inc.BlobCount(); size > 0 {
			s.leaveOutBlobs(ctx)
		}
	}
	return err
}
