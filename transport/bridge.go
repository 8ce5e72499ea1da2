package transport

import (
	"context"
	"time"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// askForFull makes Bridge ask for a full backup, and returns the error of the verdict.
func (s *shipment) askForFull(ctx context.Context, v history.Verdict) error {
	if s.data != "" {
		note := hints.ReadBridge(ctx, s.Repository)
		note.Log = s.from.Hint()
		note.Seen = time.Now().UTC()
		note.Target = TargetName(s.where)
		remember(ctx, s.Repository, s.Log, note)
	}
	return fault.New(continuity.ErrNeedsFull, "").Because(v.Error())
}

// bridgeAgain is how long after the begin of a full backup that failed another one is tried for a target.
const bridgeAgain = time.Hour

// Bridge returns the full backup that a shipment has asked for, because a target cannot continue the newest chain.
// Usually there is none, which costs one look. Call it after a backup, so that a full that fails delays no delta.
func Bridge(ctx context.Context, repo backend.Dir) incremental.DueFull {
	note := hints.ReadBridge(ctx, repo)
	if note.Seen.IsZero() {
		return incremental.DueFull{}
	}
	own, log := hints.ReadOwn(ctx, repo), repository.ReadLog(repo)
	newest, ok, err := log.NewestIncrement(ctx, log.Sight(ctx, history.Line{}, own.Log).Line().At)
	switch {
	case err != nil || !ok:
	case newest.Data.Chain.Compare(note.Log.Head.Name) > 0:
		_ = note.Remove(ctx, repo) // else the next run does
	case own.Chain.Chain != newest.Data.Chain || time.Since(own.Chain.Tried).Abs() > bridgeAgain:
		reason := note.Target + " cannot continue the chain"
		return incremental.DueFull{Reason: reason, Since: note.Seen}
	}
	return incremental.DueFull{}
}
