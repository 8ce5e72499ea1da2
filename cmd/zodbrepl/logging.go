package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"

	"github.com/urfave/cli/v2"

	"zodbrepl/internal/durable"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/journald"
)

// logFlags are the flags of a command that logs.
func (o *outputOptions) logFlags() []cli.Flag {
	return []cli.Flag{
		choiceFlag(&o.logFormat, "log-format", []string{"text", "json"},
			"write the log, and the error of the command, as `FORMAT`: text (the default) or json"),
		choiceFlag(&o.logLevel, "log-level", []string{"debug", "info", "warn", "error"},
			"the lowest `LEVEL` to log: debug, info, warn or error; --verbose includes info"),
	}
}

// logger writes to standard error: warnings and errors, and each step with --verbose.
func (c *console) logger() *slog.Logger { return c.logTo(c.stderr, slog.LevelWarn) }

// serviceLogger is logger for a command that runs until it is stopped, which logs each step by default.
func (c *console) serviceLogger() *slog.Logger { return c.logTo(c.stderr, slog.LevelInfo) }

// logTo returns a logger as the options of the command want it. usual is its level without them.
func (c *console) logTo(w io.Writer, usual slog.Level) *slog.Logger {
	level := usual
	if c.logLevel != "" {
		_ = level.UnmarshalText([]byte(c.logLevel)) // a choice
	}
	if c.verbose {
		level = min(level, slog.LevelInfo)
	}
	h := newHandler(w, c.logFormat, level)
	if c.logFormat == "" && usual == slog.LevelWarn && isTerminal(c.stderr) {
		h = readable{Handler: h, w: w}
	}
	for _, filter := range c.filters {
		h = filter(h)
	}
	log := slog.New(h)
	if c.storage != "" {
		return log.With("storage", c.storage)
	}
	return log
}

// advising completes the commands in the next step of a record: a fault.Step, or the step of its error.
type advising struct {
	slog.Handler
	of options
}

// Handle implements slog.Handler.
func (h advising) Handle(ctx context.Context, r slog.Record) error {
	var step fault.Step
	completed := slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	for a := range r.Attrs {
		switch v := a.Value.Any().(type) {
		case error:
			step = fault.NextStep(v)
		case fault.Step:
			step = v
		}
		if a.Key == "next" && a.Value.String() == step.String() {
			a.Value = slog.StringValue(step.Map(h.of.advisor().complete).String())
		}
		completed.AddAttrs(a)
	}
	return h.Handler.Handle(ctx, completed)
}

// WithAttrs implements slog.Handler.
func (h advising) WithAttrs(attrs []slog.Attr) slog.Handler {
	return advising{h.Handler.WithAttrs(attrs), h.of}
}

// warnOfForeignFiles logs, until stop is called, where files have an owner or a group that locks their users out.
func warnOfForeignFiles(log *slog.Logger) (stop func()) {
	return durable.OnForeign(func(dir string, err error) {
		log.Warn("cannot give new files their owner or group", "directory", dir, "err", err, "next", fault.Next(err))
	})
}

func newHandler(w io.Writer, format string, level slog.Level) slog.Handler {
	return journald.Handler(w, func(w io.Writer) slog.Handler {
		if format == "json" {
			return slog.NewJSONHandler(w, &slog.HandlerOptions{Level: level, ReplaceAttr: asText})
		}
		return slog.NewTextHandler(w, &slog.HandlerOptions{Level: level})
	})
}

// asText makes a value the same text in both formats, not the fields of its type.
func asText(_ []string, a slog.Attr) slog.Attr {
	if s, ok := a.Value.Any().(fmt.Stringer); ok && a.Value.Kind() != slog.KindTime {
		a.Value = slog.StringValue(s.String())
	}
	return a
}

// errorText returns the output for the error of a command: a line of its log if that is in JSON.
func (c console) errorText(err error) string {
	var b strings.Builder
	text := fault.Explain(err)
	if c.logFormat == "json" {
		c.filters = nil
		c.logTo(&b, slog.LevelError).Error(text)
		return b.String()
	}
	if c.storage != "" {
		text = c.storage + ": " + text
	}
	return "zodbrepl: " + text + "\n"
}

func (c *console) printError(err error) {
	fmt.Fprint(journald.At(c.stderr, slog.LevelError), c.errorText(err))
}
