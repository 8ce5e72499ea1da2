package live

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/netfs"
	"zodbrepl/internal/sys/timeout"
)

// pins are the journals that stay open in a shared directory, by their entries: see netfs.Pin. Removing a journal
// waits for its readers as writing does, so each stays open until then.
type pins map[history.Name]*os.File

// pinLimit is how long a mount may take to open or close a pin.
const pinLimit = time.Minute

func (t Target) isDirectory() bool { return filepath.IsAbs(t.String()) }

// pin keeps a journal open that has just been begun.
func (s *sender) pin(ctx context.Context, entry history.Name) {
	if !s.isDirectory() {
		return
	}
	path, open := filepath.Join(s.String(), journal.Name(entry)), crashpoint.Wrap(ctx, netfs.Pin)
	f, _ := timeout.Get(ctx, timeout.Limit{Where: s, After: pinLimit},
		func() (*os.File, error) { return open(path), nil }, func(f *os.File) { f.Close() })
	if s.unpin(ctx, func(of history.Name) bool { return of == entry }); f != nil {
		s.pins[entry] = f
	}
}

func (s *sender) unpin(ctx context.Context, which func(history.Name) bool) {
	for of, f := range s.pins {
		if which(of) {
			delete(s.pins, of)
			_ = timeout.Do(ctx, timeout.Limit{Where: s, After: pinLimit}, f.Close) // nothing was written through it
		}
	}
}
