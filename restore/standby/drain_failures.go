package standby

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"syscall"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/restore/node"
)

// failure is what a failed read of the source says about the transactions there.
type failure int

const (
	rejected failure = iota // a permission, a login, or an unknown reason: they may be intact, so promote refuses
	outage                  // the source may come back: promote waits
	damaged                 // promote reads once more, and then continues without them
	settled                 // no further read helps: there is no repository, or the caller decides
)

func failureOf(err error) failure {
	switch {
	case errors.Is(err, fault.Absent), errors.Is(err, fault.LaterFormat), errors.Is(err, fault.Usage),
		errors.Is(err, fault.Diverged), errors.Is(err, fault.Refused):
		return settled
	case errors.Is(err, fault.Unreachable):
		return outage
	case errors.Is(err, fs.ErrPermission):
		return rejected
	case errors.Is(err, fs.ErrNotExist):
		return damaged
	case errors.As(err, new(syscall.Errno)): // a soft mount without its server gives EIO, ESTALE, ENOTCONN and others
		return outage
	case errors.Is(err, fault.Corrupt), errors.Is(err, fault.Gap):
		return damaged
	}
	return rejected
}

// outagePause is the time between two attempts to read a source that has an outage.
const outagePause = time.Second

// isDraining reports whether the promotion would still apply what the source has.
func (p *promotion) isDraining() bool {
	st := p.s.state.current
	return !p.s.noDrain && st.Role != node.Promoted && (st.Promoting == nil || st.Promoting.Entry == nil)
}

// retries decides on a failure of the source in the attempt that began at p.attempt. It reports whether to try again,
// or returns the refusal of the promotion. With neither, the promotion continues without what it could not read.
func (p *promotion) retries(ctx context.Context, err error) (bool, error) {
	kind := failureOf(err)
	if ctx.Err() != nil || !p.isDraining() || kind == settled {
		return false, nil
	}
	if kind == outage {
		return p.waits(ctx, err), nil
	}
	if at := p.s.state.current.Applied.Boundary; p.reread == nil || *p.reread != at {
		p.reread = &at
		return true, nil
	}
	if kind == damaged {
		return false, nil
	}
	return false, p.refuseUnread(err)
}

// waits pauses after an outage, unless the source has used up OutageLimit.
func (p *promotion) waits(ctx context.Context, err error) bool {
	if p.waited += time.Since(p.attempt) + outagePause; p.OutageLimit > 0 && p.waited >= p.OutageLimit {
		return false
	}
	if p.problems.IsNewReason("source", "outage") {
		p.Log.Warn("the repository cannot be read; retrying", "repository", p.s.src, "err", err, "next",
			"if the repository is lost, stop this command, and repeat it with --outage-limit 1s")
	}
	_ = clock.Sleep(ctx, outagePause) // the caller notices the end of DrainLimit
	return true
}

// ErrUnreadable matches the refusal of a promotion because of PromoteOptions.MustRead.
var ErrUnreadable = fmt.Errorf("a repository cannot be read: %w", fault.Refused)

// needsSource reports whether the promotion must not go on without the rest of the source.
func (p *promotion) needsSource() bool {
	return p.MustRead && p.s.src != nil && p.isDraining() && !p.drainedOpen
}

// refuseUnreadable returns the refusal of a promotion that cannot read a repository to its end. The reason is only
// quoted, so that it changes neither the exit code nor the advice.
func (p *promotion) refuseUnreadable(repository any, why error) error {
	first := "make the repository readable, or raise --drain-limit if it is slow, and run promote again"
	if errors.Is(why, backend.ErrSealed) {
		first = "run promote again, and give the path of recovery.key with --key"
	}
	return fault.New(ErrUnreadable, "%s may have transactions that this node has not applied: %v", repository, why).
		Keeping("%s", p.kept()).
		Remedy("%s\nif it is lost, and no other host is the master, promote with what can be read: %s", first,
			fault.Run("promote", "--data", p.Data, "--from", p.s.src, "--outage-limit", "1s"))
}

// kept returns what a promotion that is refused during its drain has left unchanged.
func (p *promotion) kept() string {
	kept := "nothing was promoted, and no server was started"
	if p.s.state.current.Promoting != nil {
		kept += "; the epoch of the old master may be closed already"
	}
	return kept
}

func (p *promotion) refuseUnread(err error) error {
	return fault.New(fault.Refused, "%s may have transactions that this node has not applied", p.s.src).Because(err).
		Keeping("%s", p.kept()).
		Remedy("run promote again as the user that runs watch, or correct the access to the repository\n"+
			"to give up these transactions, if no other host is the master: %s",
			fault.Run("promote", "--data", p.Data, "--from", p.s.src, "--no-drain"))
}
