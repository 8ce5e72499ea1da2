package notify

import (
	"context"
	"log/slog"
	"slices"
	"strings"

	"zodbrepl/internal/fault"
)

// maxWarnings is the number of warnings of a run that are kept for a notification.
const maxWarnings = 20

// Handler returns a handler that passes records on to next and collects the warnings for a notification. Under cron it
// leaves out the warnings and errors that an earlier run has written, until the problem is over or 20 hours have
// passed. Add attributes to the result, not to next: they belong to the identity and to the text of a warning.
func (n *Notifier) Handler(next slog.Handler) slog.Handler {
	if n.Terminal {
		return next
	}
	return handler{Handler: next, n: n}
}

type handler struct {
	slog.Handler
	n     *Notifier
	attrs []slog.Attr
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attrs), h.n, slices.Concat(h.attrs, attrs)}
}

func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.n, h.attrs}
}

// Enabled includes the warnings that the log leaves out: its level is not that of the notifications.
func (h handler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.Handler.Enabled(ctx, level) || level >= slog.LevelWarn && h.n.Enabled()
}

func (h handler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level < slog.LevelWarn || !h.n.Cron && !h.n.Enabled() {
		return h.Handler.Handle(ctx, r)
	}
	id, severity := fault.IdentityOfRecord(r, h.attrs...), anError
	if r.Level < slog.LevelError {
		severity = aWarning
		h.n.collect(report{severity, id, strings.TrimSpace(h.format(ctx, r, withoutHead))})
	}
	if !h.Handler.Enabled(ctx, r.Level) || h.n.Cron && h.n.isMailed(report{severity, id, h.format(ctx, r, nil)}) {
		return nil
	}
	return h.Handler.Handle(ctx, r)
}

// format returns a record as a line of the log. replace applies to the text format only.
func (h handler) format(ctx context.Context, r slog.Record, replace func([]string, slog.Attr) slog.Attr) string {
	var line strings.Builder
	var to slog.Handler = slog.NewTextHandler(&line, &slog.HandlerOptions{ReplaceAttr: replace})
	if h.n.JSONLog != nil {
		to = h.n.JSONLog(&line)
	}
	_ = to.WithAttrs(h.attrs).Handle(ctx, r) // a Builder does not fail
	return line.String()
}

// withoutHead removes the time and the level, which a notification has already.
func withoutHead(_ []string, a slog.Attr) slog.Attr {
	if _, isLevel := a.Value.Any().(slog.Level); isLevel || a.Key == slog.TimeKey {
		return slog.Attr{}
	}
	return a
}

func (n *Notifier) collect(warning report) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.warnings) < maxWarnings {
		n.warnings = append(n.warnings, warning)
	}
}

// warningsSince returns the warnings of the run, without so many at its beginning.
func (n *Notifier) warningsSince(skip int) []report {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.warnings[skip:])
}
