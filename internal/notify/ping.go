package notify

import (
	"context"
	"net/url"
	"strconv"
	"sync"
	"sync/atomic"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/notify/hook"
)

// The signals of a ping, other than an exit code.
const (
	signalSuccess = ""
	signalStart   = "start"
	signalFail    = "fail"
	signalLog     = "log" // leaves the state of the switch as it is
)

// ping notifies the dead man's switch, if there is one.
func (n *Notifier) ping(ctx context.Context, signal, text string) {
	if n.Ping != "" {
		_ = n.sendPingTo(ctx, n.Ping, signal, text)
	}
}

// sendPingTo follows the convention of healthchecks.io: a POST to URL/signal, or to the URL itself for success, with a
// text.
func (n *Notifier) sendPingTo(ctx context.Context, address, signal, text string) error {
	u, err := url.Parse(address)
	if err != nil {
		return CheckURL(address) // without the secret
	}
	if signal != signalSuccess {
		u = u.JoinPath(signal)
	}
	return n.post(ctx, byPing, u.String(), "text/plain; charset=utf-8", []byte(text[:min(len(text), hook.MaxOutput)]))
}

// pingStart signals the start of a run.
func (n *Notifier) pingStart(ctx context.Context) {
	if n.Shared == nil || !n.Shared.started.Swap(true) {
		n.ping(ctx, signalStart, "")
	}
}

// pingEnd signals the success of a run, the exit code of its failure, or a finding. what is nil if the run has no
// news.
func (n *Notifier) pingEnd(ctx context.Context, what *news) {
	switch {
	case what == nil:
	case what.err != nil:
		n.ping(ctx, strconv.Itoa(fault.ExitCode(what.err)), fault.Explain(what.err)+"\n")
	case what.finding != nil:
		n.ping(ctx, signalFail, fault.Explain(what.finding)+"\n")
	case n.Shared == nil:
		n.ping(ctx, signalSuccess, n.subject(n.Operation)+" is done\n")
	}
	switch {
	case n.Shared == nil || !n.Shared.end(what):
	case n.Shared.Skipped != nil:
		n.ping(ctx, strconv.Itoa(fault.ExitCode(n.Shared.Skipped)), fault.Explain(n.Shared.Skipped)+"\n")
	default:
		n.ping(ctx, signalSuccess, n.Operation+" of all databases is done\n")
	}
}

// SharedPing is a dead man's switch to which several databases of one command report. The switch remembers only the
// last signal. So it gets one start, each failure at once, and a success only when all are done and all have
// succeeded.
type SharedPing struct {
	Databases int   // whose runs have not ended
	Skipped   error // of another database, which has no run because its settings are wrong

	started atomic.Bool
	mu      sync.Mutex
	unwell  bool // a run has failed, or has found another one running, which signals the end
}

// end notes the end of a run, and reports whether it was the last one and all have succeeded.
func (s *SharedPing) end(what *news) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unwell = s.unwell || what == nil || what.failure() != nil
	s.Databases--
	return s.Databases == 0 && !s.unwell
}
