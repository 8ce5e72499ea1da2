package web

import (
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"
)

// reread is a value that is made from files, and made anew when one of them has changed. If that fails, the former
// value stays: a certificate may be renewed before its key.
type reread[T any] struct {
	read  func() (T, error)
	files []string
	log   *slog.Logger

	mu    sync.Mutex
	seen  string // the state of the files before they were read
	value T
}

func newReread[T any](read func() (T, error), log *slog.Logger, files ...string) (*reread[T], error) {
	r := &reread[T]{read: read, files: files, log: log}
	var err error
	r.seen = r.state()
	r.value, err = read()
	return r, err
}

// state returns a text that differs when a file has changed. One that has just changed may do so again without another
// time, so its state is never the same.
func (r *reread[T]) state() (all string) {
	for _, f := range r.files {
		fi, err := os.Stat(f)
		if err != nil {
			continue
		}
		all += fmt.Sprintln(fi.ModTime().UnixNano(), fi.Size())
		if now := time.Now(); now.Sub(fi.ModTime()) < time.Second {
			all += fmt.Sprintln(now.UnixNano())
		}
	}
	return all
}

func (r *reread[T]) get() T {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now := r.state(); now != r.seen {
		r.seen = now
		if value, err := r.read(); err != nil {
			r.log.Warn("a changed file cannot be loaded; its previous content stays in use", "file", r.files[0],
				"err", err)
		} else {
			r.value = value
		}
	}
	return r.value
}
