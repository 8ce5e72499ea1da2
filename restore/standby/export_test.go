package standby

import (
	"context"
	"errors"
	"log/slog"
	"time"
)

// PollAndPause is one poll of a watch and the pause after it, on a file system that accepts a request for events and
// never sends one. A goroutine that waits for real events would keep the time of synctest from passing.
func PollAndPause(ctx context.Context, o WatchOptions) (err error) {
	o.Log, o.Now, o.Observer = slog.New(slog.DiscardHandler), time.Now, unobserved{}
	w := &watcher{WatchOptions: o}
	w.follower = w.newFollower()
	defer func() { err = errors.Join(err, w.follower.local.close()) }()
	if err := w.follower.open(ctx); err != nil {
		return err
	}
	if err := w.poll(ctx); err != nil {
		return err
	}
	return w.pause(ctx, make(chan struct{}), make(chan struct{}))
}
