package hints

import (
	"context"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/crashpoint"
)

// HasSeen reports whether the log had one of these entries as the first or last one of an epoch.
func (h Hint) HasSeen(entries ...history.Ref) bool {
	return slices.ContainsFunc(h.Log.Epochs, func(e history.Epoch) bool {
		return slices.Contains(entries, e.Zero) || slices.Contains(entries, e.Head)
	})
}

// ForgetLogs removes from the hints the logs that were seen with one of these damaged entries. A crash leaves
// some of them for the next call.
func ForgetLogs(ctx context.Context, repo backend.Dir, damaged []history.Ref) error {
	isWrong := func(h Hint) bool { return h.HasSeen(damaged...) }
	if len(damaged) == 0 || !slices.ContainsFunc(withPrefix(ctx, repo, ""), isWrong) {
		return nil
	}
	lock, err := repository.AwaitLock(ctx, repo)
	if err != nil {
		return err
	}
	defer lock.Close()
	for _, name := range named(ctx, repo, "") {
		if h := Read(ctx, repo, name); err == nil && isWrong(h) {
			h.Log = history.Hint{}
			err = Write(ctx, repo, name, h)
			crashpoint.At(ctx, "log forgotten")
		}
	}
	return err
}
