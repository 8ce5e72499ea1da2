package ui

import (
	"fmt"
	"io"
	"log/slog"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/journald"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

// Logger writes to standard error: warnings and errors, and each step with --verbose.
func (c *Console) Logger() *slog.Logger { return c.LogTo(c.Stderr, slog.LevelWarn) }

// ServiceLogger is Logger for a command that runs until it is stopped, which logs each step by default.
func (c *Console) ServiceLogger() *slog.Logger { return c.LogTo(c.Stderr, slog.LevelInfo) }

// LogTo returns a logger as the options of the command want it. usual is its level without them.
func (c *Console) LogTo(w io.Writer, usual slog.Level) *slog.Logger {
	level := usual
	if c.LogLevel != "" {
		_ = level.UnmarshalText([]byte(c.LogLevel)) // a choice
	}
	if c.Verbose {
		level = min(level, slog.LevelInfo)
	}
	h := NewHandler(w, c.LogFormat, level)
	if c.LogFormat == "" && usual == slog.LevelWarn && IsTerminal(c.Stderr) {
		h = readable{Handler: h, w: w}
	}
	for _, filter := range c.Filters {
		h = filter(h)
	}
	log := slog.New(h)
	if c.Storage != "" {
		return log.With("storage", c.Storage)
	}
	return log
}

// WarnOfForeignFiles logs, until stop is called, where files have an owner or a group that locks their users out.
func WarnOfForeignFiles(log *slog.Logger) (stop func()) {
	return durable.OnForeign(func(dir string, err error) {
		log.Warn("cannot give new files their owner or group", "directory", dir, "err", err, "next", fault.Next(err))
	})
}

// NewHandler returns a handler for the format "json", or else for text. The journal gets priorities, too.
func NewHandler(w io.Writer, format string, level slog.Level) slog.Handler {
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

// ErrorText returns the output for the error of a command: a line of its log if that is in JSON.
func (c Console) ErrorText(err error) string {
	var b strings.Builder
	text := fault.Explain(err)
	if c.LogFormat == "json" {
		c.Filters = nil
		c.LogTo(&b, slog.LevelError).Error(text)
		return b.String()
	}
	if c.Storage != "" {
		text = c.Storage + ": " + text
	}
	return "zodbrepl: " + text + "\n"
}

func (c *Console) PrintError(err error) {
	fmt.Fprint(journald.At(c.Stderr, slog.LevelError), c.ErrorText(err))
}
