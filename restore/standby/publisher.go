package standby

import (
	"context"
	"errors"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// publisher creates the entries that decide a promotion, and refuses a source in which two hosts could both win.
type publisher struct {
	data   string // path of Data.fs
	source *source

	proven bool // the source was verified to create names exclusively
}

// publish creates an entry in the log. Another host may have been faster: the next look tells.
func (p *publisher) publish(ctx context.Context, e *history.Entry) (err error) {
	if p.source.has(backend.StoresObjects) {
		p.proven = false // the store may have changed since watch began
	}
	if why := p.cannotDecide(ctx, true); why != nil {
		return p.refuseDeciding(why)
	}
	if !p.proven {
		err = backend.ProveExclusive(ctx, p.source.place)
		p.proven = err == nil
	}
	if err == nil {
		_, _, err = p.source.log.Append(ctx, e)
	}
	if err != nil && ctx.Err() == nil {
		return &unusableError{node.Unreadable(err)}
	}
	return err
}

// cannotDecide returns why no promotion may be decided in the source, by its kind or by a probe of the bucket. It is
// nil if the probe fails for another reason: publish repeats it before any entry is created.
func (p *publisher) cannotDecide(ctx context.Context, probe bool) error {
	switch {
	case p.source.has(backend.IsPast):
		return errors.New("as-of shows an earlier time")
	case p.source.has(backend.IsArchive):
		return errors.New("in an archive, two hosts could both become the master")
	case probe && !p.proven && p.source.has(backend.StoresObjects):
		err := backend.ProveExclusive(ctx, p.source.place)
		p.proven = err == nil
		if errors.Is(err, backend.ErrNotExclusive) {
			return err
		}
	}
	return nil
}

// refuseDeciding returns the refusal of a promotion for a result of cannotDecide.
func (p *publisher) refuseDeciding(why error) error {
	if why == nil {
		return nil
	}
	return fault.New(fault.Refused, "no promotion can be decided in %s", p.source.place).Because(why).
		Keeping("nothing was promoted, and no server was started").
		Remedy("if the hosts share another repository, give that one with --from\n"+
			"otherwise, stop watch and apply the remaining transactions: %s\n"+
			"then make sure that no other host is the master, and promote with an empty directory: %s",
			fault.Run("watch", "--once", "--data", p.data, "--from", p.source.place), p.promoteAlone())
}

// promoteAlone is the command that promotes this node without its source.
func (p *publisher) promoteAlone() fault.Command {
	return fault.Run("promote", "--data", p.data, "--from", "EMPTY-DIR", "--outage-limit", "1s")
}

// refuseKey returns the refusal of a promotion if err is that of a wrong or missing key, and otherwise nil. Unlike an
// outage, that is corrected in a moment, and the old master may be writing to the repository.
func (p *publisher) refuseKey(err error) error {
	if !errors.Is(err, fault.Usage) {
		return nil
	}
	return fault.New(fault.Usage, "cannot promote with this repository as it was given").Because(err).
		Keeping("nothing was promoted, and no server was started").
		Remedy("%s\nif that is impossible, and no other host is the master, promote without the repository: %s",
			fault.NextStep(err), p.promoteAlone())
}
