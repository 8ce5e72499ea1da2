package hints

import (
	"context"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// HaveSeen reports whether a hint about any log has that entry as the first or last one of an epoch.
func HaveSeen(ctx context.Context, repo backend.Dir, entry history.Ref) bool {
	return slices.ContainsFunc(withPrefix(ctx, repo, ""), func(h Hint) bool { return h.hasSeen(entry) })
}

func (h Hint) hasSeen(entries ...history.Ref) bool {
	return slices.ContainsFunc(h.Log.Epochs, func(e history.Epoch) bool {
		return slices.Contains(entries, e.Zero) || slices.Contains(entries, e.Head)
	})
}

// ForgetLogs removes from the hints the logs that were seen with one of these damaged entries.
func ForgetLogs(ctx context.Context, repo backend.Dir, damaged []history.Ref) error {
	isWrong := func(h Hint) bool { return h.hasSeen(damaged...) }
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
		}
	}
	return err
}
