package hints

import (
	"context"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/crashpoint"
)

// SeenLog is the part of a hint that says how far a log went when it was last read.
type SeenLog struct {
	Log history.Hint `json:"log,omitzero"`
}

// HasSeen reports whether the log had one of these entries as the first or last one of an epoch.
func (s SeenLog) HasSeen(entries ...history.Ref) bool {
	return slices.ContainsFunc(s.Log.Epochs, func(e history.Epoch) bool {
		return slices.Contains(entries, e.Zero) || slices.Contains(entries, e.Head)
	})
}

func (s *SeenLog) forgetLog() { s.Log = history.Hint{} }

// hintWithLog is a pointer to a hint that embeds SeenLog.
type hintWithLog interface {
	HasSeen(...history.Ref) bool
	forgetLog()
	Write(context.Context, backend.Dir) error
}

// ForgetLogs removes from the hints the logs that were seen with one of these damaged entries. A crash leaves
// some of them for the next call.
func ForgetLogs(ctx context.Context, repo backend.Dir, damaged []history.Ref) error {
	if len(damaged) == 0 || len(hintsThatSaw(ctx, repo, damaged)) == 0 {
		return nil
	}
	lock, err := repository.AwaitLock(ctx, repo)
	if err != nil {
		return err
	}
	defer lock.Close()

	for _, h := range hintsThatSaw(ctx, repo, damaged) {
		h.forgetLog()
		if err := h.Write(ctx, repo); err != nil {
			return err
		}
		crashpoint.At(ctx, "log forgotten")
	}
	return nil
}

func hintsThatSaw(ctx context.Context, repo backend.Dir, entries []history.Ref) []hintWithLog {
	all := []hintWithLog{new(ReadBridge(ctx, repo)), new(ReadOwn(ctx, repo)), new(ReadShipped(ctx, repo))}
	for _, target := range readTargets(ctx, repo) {
		all = append(all, &target)
	}
	return slices.DeleteFunc(all, func(h hintWithLog) bool { return !h.HasSeen(entries...) })
}
