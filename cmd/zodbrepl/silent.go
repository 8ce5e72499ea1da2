package main

import (
	"context"
	"io"
	"io/fs"
	"os"
	"sync"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/incremental"
	"zodbrepl/internal/fault"
	"zodbrepl/transport"
	"zodbrepl/transport/ssh"
)

// shortPatience is the patience of a command for which a person waits. Tests change it.
var shortPatience = 10 * time.Second

// openBriefly returns the place at where for such a command.
func openBriefly(c *cli.Context, where string, o ssh.Options) (incremental.Place, error) {
	o.Patience = shortPatience
	place, err := transport.Open(where, o)
	again, ok := c.Context.Value(repliesKey{}).(*replies)
	if dir := transport.LocalDir(where); err == nil && ok && dir != "" && !again.come(c.Context, dir) {
		return silent{place}, nil
	}
	return place, err
}

// repliesKey is the key of the context under which a command that asks again and again has its replies.
type repliesKey struct{}

// askingAgain returns the context for such a command.
func askingAgain(ctx context.Context) context.Context {
	return context.WithValue(ctx, repliesKey{}, &replies{owed: map[string]chan struct{}{}})
}

// replies are those that directories of this host owe. Whoever asks a file system that hangs leaves a thread in the
// kernel. So until it replies, only one thread waits for it, however often the command asks.
type replies struct {
	mu   sync.Mutex
	owed map[string]chan struct{} // closed when the reply has come
}

// come reports whether a directory replies.
func (r *replies) come(ctx context.Context, dir string) bool {
	r.mu.Lock()
	reply := r.owed[dir]
	if reply == nil {
		reply = make(chan struct{})
		r.owed[dir] = reply
		go func() {
			if f, err := os.Open(dir); err == nil {
				_, _ = f.Readdirnames(1)
				f.Close()
			}
			r.mu.Lock()
			defer r.mu.Unlock()
			delete(r.owed, dir)
			close(reply)
		}()
	}
	r.mu.Unlock()
	select {
	case <-reply:
		return true
	case <-time.After(shortPatience):
	case <-ctx.Done():
	}
	return false
}

// silent is a place that owes a reply.
type silent struct{ incremental.Place }

func (s silent) err() error {
	return fault.New(fault.Unreachable, "%s does not answer", s).Remedy("check the mount, and the host behind it")
}

// List implements incremental.Source.
func (s silent) List(context.Context, string) ([]fs.DirEntry, error) { return nil, s.err() }

// Open implements incremental.Source.
func (s silent) Open(context.Context, string) (io.ReadCloser, error) { return nil, s.err() }
