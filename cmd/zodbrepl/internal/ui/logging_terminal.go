package ui

import (
	"context"
	"io"
	"log/slog"
	"slices"
	"strings"

	"zodbrepl/internal/text/plain"
)

// readable prints warnings and errors for a person, in the form of the error of a command.
type readable struct {
	slog.Handler // gets the lower levels
	w            io.Writer
	attrs        []slog.Attr
}

// Handle implements slog.Handler.
func (h readable) Handle(ctx context.Context, r slog.Record) error {
	if r.Level < slog.LevelWarn {
		return h.Handler.Handle(ctx, r)
	}
	text := "zodbrepl: "
	if r.Level < slog.LevelError {
		text += "warning: "
	}
	text += plain.Line(r.Message)
	for _, a := range slices.AppendSeq(slices.Clone(h.attrs), r.Attrs) {
		switch value := a.Value.Resolve().String(); {
		case value == "":
		case a.Key == "next": // it has a line for each alternative
			text += "\n  next: " + strings.ReplaceAll(plain.Lines(value), "\n", "\n    ")
		default:
			text += "\n  " + a.Key + ": " + plain.Line(value)
		}
	}
	_, err := io.WriteString(h.w, text+"\n")
	return err
}

// WithAttrs implements slog.Handler.
func (h readable) WithAttrs(attrs []slog.Attr) slog.Handler {
	return readable{h.Handler.WithAttrs(attrs), h.w, slices.Concat(h.attrs, attrs)}
}
