package standby

import (
	"cmp"
	"context"

	"github.com/google/uuid"

	"zodbrepl/incremental/finding"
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
	if err := cmp.Or(record.Err(), s.blobs.missing(ctx, s.state.current.Blobs, record)); err != nil {
		return "", err
	}
	return s.acceptance, nil
}

// acceptanceOf returns the id by which a node accepts an offer in one repository. It is the same after a restart of
// the watch, and another one in every other repository.
func acceptanceOf(node, repository string) string {
	return uuid.NewSHA1(uuid.MustParse(node), []byte(repository)).String()
}
