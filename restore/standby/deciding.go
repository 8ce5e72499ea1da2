package standby

import (
	"context"
	"errors"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
)

// cannotDecide returns why no promotion may be decided in the source, by its kind or by a probe of the bucket. It is
// nil if the probe fails for another reason: publish repeats it before any entry is created.
func (s *follower) cannotDecide(ctx context.Context, probe bool) error {
	switch {
	case s.sourceIs(backend.IsPast):
		return errors.New("as-of shows an earlier time")
	case s.sourceIs(backend.IsArchive):
		return errors.New("in an archive, two hosts could both become the master")
	case probe && !s.proven && s.sourceIs(backend.StoresObjects):
		err := backend.ProveExclusive(ctx, s.src)
		if s.proven = err == nil; errors.Is(err, backend.ErrNotExclusive) {
			return err
		}
	}
	return nil
}

// refuseDeciding returns the refusal of a promotion for a result of cannotDecide.
func (s *follower) refuseDeciding(why error) error {
	if why == nil {
		return nil
	}
	return fault.New(fault.Refused, "no promotion can be decided in %s", s.src).Because(why).
		Keeping("nothing was promoted, and no server was started").
		Remedy("if the hosts share another repository, give that one with --from\n"+
			"otherwise, stop watch and apply the remaining transactions: %s\n"+
			"then make sure that no other host is the master, and promote with an empty directory: %s",
			fault.Run("watch", "--once", "--data", s.data, "--from", s.src), s.promoteAlone())
}

// promoteAlone is the command that promotes this node without its source.
func (s *follower) promoteAlone() fault.Command {
	return fault.Run("promote", "--data", s.data, "--from", "EMPTY-DIR")
}

// refuseKey returns the refusal of a promotion if err is that of a wrong or missing key, and otherwise nil. Unlike an
// outage, that is corrected in a moment, and the old master may be writing to the repository.
func (s *follower) refuseKey(err error) error {
	if !errors.Is(err, fault.Usage) {
		return nil
	}
	return fault.New(fault.Usage, "cannot promote with this repository as it was given").Because(err).
		Keeping("nothing was promoted, and no server was started").
		Remedy("%s\nif that is impossible, and no other host is the master, promote without the repository: %s",
			fault.NextStep(err), s.promoteAlone())
}
