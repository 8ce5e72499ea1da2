package standby

import (
	"context"
	"errors"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/restore/node"
)

// serve ends the work of a watch that died after it had made this node the master, before it had started ZEO, unless
// another one was promoted since.
func (w *watcher) serve(ctx context.Context, st node.State) (WatchResult, error) {
	self := st.View(ctx, "")
	sight := repository.ReadLog(w.Source).Sight(ctx, self.Line, history.Hint{})
	if err := history.Judge(history.Backup, history.View{Node: self, Log: sight}).Error(); err != nil {
		return WatchResult{}, err
	}
	return WatchResult{State: st, TookOver: true}, w.succeed(ctx, st)
}

// succeed starts ZEO on the new master.
func (w *watcher) succeed(ctx context.Context, st node.State) error {
	why := "an interrupted promotion was completed"
	if st.Promotion.Handover {
		why = "the master has handed over"
	}
	w.Log.Info("this node is the master now: back it up and ship from here", "data", w.Data, "epoch", st.Epoch(),
		"tid", st.Applied.LastTID, "reason", why)
	err := startZEO(ctx, w.Data, w.Exec)
	if st.Unserved && ctx.Err() == nil { // a command that fails is for a person
		st.Unserved = false
		err = errors.Join(err, st.Write(w.Data))
	}
	checkBlobs(ctx, w.Data, w.Source, 0, w.Log)
	return err
}

// yielded returns the end of a watch that has given way to a promotion, when that has ended: nil if this node is the
// master now. Otherwise nobody follows any more, and the error of the kind Busy makes a service manager start watch
// again.
func (w *watcher) yielded(ctx context.Context) error {
	for {
		under := node.PromotionUnderWay(w.Data) // before the state is read, so that nothing comes between
		st, _, err := node.ReadState(ctx, w.Data)
		switch {
		case err == nil && st.Role == node.Promoted:
			w.Log.Info("this node was promoted", "data", w.Data, "epoch", st.Epoch())
			w.follower.state.current = st
			return nil
		case !under:
			return fault.New(fault.Busy, "a promotion of %s has ended, and this node is not the master", w.Data).
				Because(err).Keeping("nothing more was applied").
				Remedy("to stay a standby, start watch again\nto become the master, run promote again")
		}
		if clock.Sleep(ctx, promotionPoll) != nil {
			return nil
		}
	}
}
