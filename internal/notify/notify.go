// Package notify reports the problems of a command to people who are not at a terminal: by a webhook, by a command of
// the operator, by pings to a dead man's switch, and by the output that cron mails. A problem is reported once, by its
// identity (fault.Identity), and its end is reported once. A notification that fails is logged and never changes the
// result of the command. Without a usable record, problems are reported again rather than not at all.
//
// A command makes one Notifier for each database:
//
//	hooks := &hook.Runner{Storage: ..., Data: ..., Repository: ..., Timeout: ..., Silent: dryRun}
//	n := notify.New(ctx, notify.Config{Operation: "backup", Hooks: hooks, Cron: notify.ByCron(), ...})
//	hooks.Log = slog.New(n.Handler(handler)).With("storage", name) // every logger of the command is made so
//
//	finish := n.Begin(ctx)
//	err := backup(ctx) // between its hooks
//	finish(err, "")
//	n.End(ctx, err, stderr, func(err error) string { return "zodbrepl: " + fault.Explain(err) + "\n" })
//
// A service also reports through a Lookout while it runs.
package notify

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"sync"
	"time"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/notify/hook"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/text/plain"
)

// Config says whom a command notifies about one database.
type Config struct {
	Operation string // the name of the command
	Version   string // of the program, for the User-Agent
	// Hooks runs Command. It also has the names of the database, the timeout and the logger, which may be set after
	// New. If it is silent, nothing is sent; the output for cron is filtered all the same.
	Hooks *hook.Runner

	Webhook, Ping string // URLs that CheckURL accepts; "": none
	Command       string // of --notify; "": none

	Service bool // the command runs until it is stopped: watch without --once, backup --live
	NoStart bool // send no start ping, as for watch --once; a Service never sends one

	Terminal bool // standard error is a terminal: a person reads it, so nothing is filtered or collected
	Cron     bool // cron mails the output: see ByCron
	// JSONLog returns a handler in the format of the log if that is JSON. It is nil for text.
	JSONLog func(io.Writer) slog.Handler

	Stores []Store // of the record of reported problems, the preferred one first
	// Finding returns a critical finding about the database that is not cleared, or nil. While there is one, a run
	// that succeeds is no recovery. May be nil.
	Finding func(context.Context) error
	Shared  *SharedPing // nil unless other databases of the command have the same Ping

	PostLimit time.Duration // for a request and its second attempt, if Hooks.Timeout is not shorter; default 5 s
	PostPause time.Duration // before the second attempt; default 0.5 s
}

// Notifier reports the problems of one run of a command for one database.
type Notifier struct {
	Config
	begun time.Time

	mu       sync.Mutex
	mailed   record            // under cron: the record at the beginning of the run
	seen     map[string]report // under cron: the problems of this run, by their keys
	warnings []report
}

// New returns the Notifier of a run. Under cron it reads the record.
func New(ctx context.Context, c Config) *Notifier {
	c.Cron = c.Cron && !c.Terminal
	n := &Notifier{Config: c, begun: clock.Now(ctx)}
	if c.Cron {
		n.mailed, n.seen = n.read(ctx), map[string]report{}
	}
	return n
}

// Enabled reports whether there is a webhook, a command or a ping to notify.
func (n *Notifier) Enabled() bool {
	return cmp.Or(n.Ping, n.Webhook, n.Command) != "" && !n.Hooks.IsSilent()
}

// subject names an operation and its database for people.
func (n *Notifier) subject(operation string) string {
	return operation + " of " + plain.WithoutPassword(cmp.Or(n.Hooks.Storage, n.Hooks.Data, n.Hooks.Repository))
}

// startAfter is when the start of a run that has not ended is signalled. A run that finds another one running ends
// before that, and signals nothing.
const startAfter = time.Second

// Begin notifies of the beginning of the operation, and returns the function that notifies of its end. role is the new
// role of the node as the end of a sentence ("has made this node the master"), or "". After a signal finish does
// nothing: the sender of the signal knows, and the next run may begin at once.
func (n *Notifier) Begin(ctx context.Context) (finish func(err error, role string)) {
	if !n.Enabled() {
		return func(err error, _ string) { n.warnOf(ctx, n.finding(ctx, err)) }
	}
	earlier := len(n.warningsSince(0))
	counts, started := make(chan bool, 1), make(chan struct{})
	go func() {
		defer close(started)
		select {
		case <-time.After(startAfter):
		case isRun := <-counts:
			if !isRun {
				return
			}
		}
		if !n.Service && !n.NoStart {
			n.pingStart(ctx)
		}
	}()
	return func(err error, role string) {
		if ctx.Err() != nil {
			return
		}
		what := news{operation: n.Operation, err: n.lasting(ctx, err), role: role}
		if !n.Service { // the warnings of a service may be old
			what.warnings = n.warningsSince(earlier)
		}
		isBusy := err != nil && what.err == nil             // the other run notifies
		isPromoted := n.Service && err == nil && role == "" // by promote, or it has handed over: these report it
		isNews := !isBusy && !isPromoted
		if counts <- isNews; !isNews {
			n.pingEnd(ctx, nil)
			return
		}
		if role == "" { // a new role is the news; the next run reports the finding
			what.finding = n.finding(ctx, err)
		}
		defer n.warnOf(ctx, what.finding)
		var pinged sync.WaitGroup
		pinged.Go(func() {
			<-started
			n.pingEnd(ctx, &what)
		})
		n.publish(ctx, what)
		pinged.Wait()
	}
}

// finding returns Config.Finding after a run that has ended with err. A failure is reported by itself.
func (n *Notifier) finding(ctx context.Context, err error) error {
	if err != nil || n.Finding == nil || ctx.Err() != nil {
		return nil
	}
	return n.Finding(ctx)
}

func (n *Notifier) warnOf(ctx context.Context, finding error) {
	if finding != nil && ctx.Err() == nil {
		n.Hooks.Log.Warn("a finding is not cleared", "err", finding, "next", fault.Next(finding),
			"reason", "a finding is reported until it is cleared, even if its fault has been repaired since")
	}
}
