// Package journald gives each line of standard error its priority when systemd's journal reads it, in the form of
// sd-daemon(3). The priority comes from the level that the writer states, never from the text. With any other writer
// than a Stream, At and Handler change nothing, so a command uses them always:
//
//	stderr := journald.Stderr(os.Stderr)
//	log := slog.New(journald.Handler(stderr, func(w io.Writer) slog.Handler { return slog.NewTextHandler(w, nil) }))
//	fmt.Fprintf(journald.At(stderr, slog.LevelError), "zodbrepl: %s\n", err)
package journald

import (
	"bytes"
	"context"
	"io"
	"log/slog"

	"github.com/coreos/go-systemd/v22/journal"
)

// Stderr returns w, which writes to the standard error of the process, as a Stream if the journal reads that.
func Stderr(w io.Writer) io.Writer {
	if ok, err := journal.StderrIsJournalStream(); err != nil || !ok {
		return w
	}
	return Stream{W: w}
}

// Stream writes the priority of Level before each line, and each message to W in one call. A writer that is wrapped
// around it hides it from At and Handler: see Wrap.
type Stream struct {
	W     io.Writer
	Level slog.Level
}

// priorities are those of the levels debug, info, warn and error.
var priorities = [...]string{"<7>", "<6>", "<4>", "<3>"}

// step is the distance between two of those levels.
const step = slog.LevelInfo - slog.LevelDebug

func index(level slog.Level) int {
	return min(max(int((level-slog.LevelDebug)/step), 0), len(priorities)-1)
}

// Write implements io.Writer.
func (s Stream) Write(p []byte) (int, error) {
	var b bytes.Buffer
	for line := range bytes.Lines(p) {
		b.WriteString(priorities[index(s.Level)])
		b.Write(line)
	}
	if _, err := s.W.Write(b.Bytes()); err != nil {
		return 0, err
	}
	return len(p), nil
}

// At returns the writer for messages of a level.
func At(w io.Writer, level slog.Level) io.Writer {
	if s, ok := w.(Stream); ok {
		return Stream{s.W, level}
	}
	return w
}

// Wrap returns w with its output passed through another writer. A Stream stays one.
func Wrap(w io.Writer, wrap func(io.Writer) io.Writer) io.Writer {
	if s, ok := w.(Stream); ok {
		return Stream{wrap(s.W), s.Level}
	}
	return wrap(w)
}

// Handler returns a handler that writes each record to w with the priority of its level. newHandler sets the format.
func Handler(w io.Writer, newHandler func(io.Writer) slog.Handler) slog.Handler {
	if _, ok := w.(Stream); !ok {
		return newHandler(w)
	}
	var h byLevel
	for i := range h {
		h[i] = newHandler(At(w, slog.LevelDebug+slog.Level(i)*step))
	}
	return h
}

// byLevel has a handler for each priority.
type byLevel [len(priorities)]slog.Handler

func (h byLevel) Enabled(ctx context.Context, level slog.Level) bool {
	return h[index(level)].Enabled(ctx, level)
}

func (h byLevel) Handle(ctx context.Context, r slog.Record) error {
	return h[index(r.Level)].Handle(ctx, r)
}

func (h byLevel) WithAttrs(attrs []slog.Attr) slog.Handler {
	for i := range h {
		h[i] = h[i].WithAttrs(attrs)
	}
	return h
}

func (h byLevel) WithGroup(name string) slog.Handler {
	for i := range h {
		h[i] = h[i].WithGroup(name)
	}
	return h
}
