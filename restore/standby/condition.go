package standby

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// record makes err, which may be nil, the condition in the log, in the state file and in the standby status, where it
// is another than before.
func (w *watcher) record(ctx context.Context, err error) error {
	s := w.follower
	w.Observer.Polled(s.state.current, err)
	s.wasCurrent = s.wasCurrent || err == nil
	c := node.ConditionOf(err)
	if step := fault.NextStep(err); w.CompleteCommand != nil && c.Next == step.String() {
		c.Next = step.Map(w.CompleteCommand).String()
	}
	if w.isNew(c, err) {
		if err != nil {
			level := slog.LevelError
			if w.Once { // the caller prints the error that is returned
				level = slog.LevelInfo
			}
			w.Log.Log(ctx, level, "not following", "data", w.Data, "condition", c.Name, "err", err, "next", c.Next)
		} else {
			at := s.state.current.Applied
			w.Log.Info("current", "data", w.Data, "position", at.Position, "tid", at.LastTID)
		}
	}
	st := s.state.current
	c.Since = st.Condition.Since
	if c.Name != st.Condition.Name {
		c.Since = w.Now().UTC()
	}
	st.Condition = c
	st.Source = w.Source.String()
	changed := st.Condition != s.state.current.Condition || st.Source != s.state.current.Source || s.state.renewed
	// A Data.fs that is there and was not adopted may be a master's.
	if changed && (st.Lineage != "" || s.local.osf == nil) {
		st.Role = node.Standby
		if err := s.state.write(st); err != nil {
			w.report(ctx, st) // a full disk does not take the state, and the master must know
			return err
		}
	}
	s.state.current = st
	w.report(ctx, st)
	return nil
}

// isNew reports whether the condition c, which is that of err, is to be logged.
func (w *watcher) isNew(c node.Condition, err error) bool {
	if w.Once { // the state file is all that remains of the run before
		return c.Name != w.found.Name
	}
	name, cause := w.problems.IsNewReason("condition", c.Name), w.problems.IsNew("cause", fault.IdentityOf(err))
	return name || cause
}

// report writes the standby status to the source when it has changed. It cannot be written to a read-only source,
// which is no error. But the master then learns nothing of this standby, so a watch that stays logs it, once.
func (w *watcher) report(ctx context.Context, st node.State) {
	s := w.follower
	// A fault of this host may have ended the poll before it read the log.
	if s.source.listed.IsZero() && s.source.lineage == "" && st.Condition.Name != node.ConditionNoSource {
		s.source.lineage = repository.ReadLog(s.src).Sight(ctx, history.Line{}, history.Hint{}).Lineage
	}
	if st.Lineage == "" || st.Lineage != s.source.lineage {
		return
	}
	acceptance, unfit := s.accepting(ctx)
	if acceptance != "" {
		if unfit = w.own.refusal(ctx, w.Repository, st, w.Now()); unfit != nil {
			acceptance = ""
		}
	}
	a, now := node.StandbyStatusOf(st, acceptance), w.Now()
	records := auditstate.OfStandby(w.Data)
	a.Complete = records.Read(ctx, auditstate.Present).Since
	a.Verified = records.Read(ctx, auditstate.Intact).Since
	if unfit != nil && a.Condition == node.ConditionCurrent {
		a.Message = unfit.Error()
	}
	if w.twin {
		a.Condition = node.ConditionSameName
		a.Message = node.ErrSameName.Error()
		w.told = time.Time{}
	}
	if a == w.reported {
		w.reportDamage(ctx)
		return
	}
	err := node.Report(ctx, s.src, a, now, w.told)
	if errors.Is(err, node.ErrSameName) {
		w.twin = true
		w.Log.Error("the master cannot distinguish two standbys", "data", w.Data, "err", err)
		w.report(ctx, st)
		return
	}
	if now.After(w.told) { // also if it has failed: the file may be there
		w.told = now
	}
	if err != nil {
		// By a reason, because the error may name a temporary file, which is another one at each attempt.
		if !w.Once && ctx.Err() == nil && w.problems.IsNewReason("status", "unwritable") {
			w.Log.Warn("the master cannot see this standby: its status cannot be written", "repository", s.src,
				"err", err)
		}
		return
	}
	w.reported = a
	w.problems.IsNewReason("status", "")
	w.reportDamage(ctx)
}

// reportFailedStart reports a fault of this node's files. On an idle site, nothing else tells the master.
func (w *watcher) reportFailedStart(ctx context.Context, err error) {
	st := w.follower.state.current
	// A clone would overwrite the status of its original.
	isClone := st.Identify(ctx, w.Data) != nil || st.Node != w.follower.state.current.Node
	if !isClone && (errors.Is(err, fault.Diverged) || fault.IsDamage(err)) {
		st.Condition = node.ConditionOf(err)
		w.report(ctx, st)
	}
}

// reportDamage passes the findings of this host on to a prune on another: the master probably has the same damage.
func (w *watcher) reportDamage(ctx context.Context) {
	if err := w.damage.Report(ctx, w.follower.src, w.reported); err == nil {
		w.problems.IsNewReason("damage", "")
	} else if ctx.Err() == nil && w.problems.IsNewReason("damage", "unwritable") {
		w.Log.Warn("cannot record for prune whether this standby knows of damage", "repository", w.follower.src,
			"err", err)
	}
}
