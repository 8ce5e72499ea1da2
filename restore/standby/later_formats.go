package standby

import (
	"context"
	"errors"
	"time"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// refuseLaterFiles refuses, before anything is written, if the source has an entry or a journal of a later format
// after the entry that this node has reached. Its time counts towards DrainLimit.
func (p *promotion) refuseLaterFiles(ctx context.Context, reached history.Name) error {
	if p.s.src == nil || p.IgnoreLaterFormats {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, p.DrainLimit)
	defer cancel()
	defer func(begun time.Time) { p.spent = time.Since(begun) }(time.Now())
	for {
		p.attempt = time.Now()
		_, err := repository.ReadLog(p.s.src).Read(ctx, reached)
		if !errors.Is(err, fault.Unreachable) {
			break
		}
		if again, _ := p.retries(ctx, err); !again {
			p.blind = err // every further read would wait as long
			return nil
		}
	}
	return p.s.refuseLater(repository.RefuseLater(ctx, p.s.src, reached))
}

// refuseLater returns the refusal of a promotion if err is about a file of a later format, and otherwise nil. Unlike
// damage, such a file is intact: it may hold transactions, or the promotion of another host, and an upgrade reads it.
func (s *follower) refuseLater(err error) error {
	if s.ignoresLater || !errors.Is(err, fault.LaterFormat) {
		return nil
	}
	promote := fault.Run("promote", "--data", s.data)
	if s.src != nil {
		promote = promote.With("--from", s.src)
	}
	if s.noDrain {
		promote = promote.With("--no-drain")
	}
	return fault.New(fault.Refused, "a file of a later format may hold transactions, or another promotion").
		Because(err).Keeping("nothing was promoted, and no server was started").
		Remedy("%s\nif no other host is the master, promote without the transactions from that file on: %s",
			fault.UnlessLater(err, fault.Step{}), promote.With("--ignore-later-formats"))
}
