package rejoin

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/node"
)

// carryOut carries out the plan. A crash at each point leaves:
//
//	planned     nothing
//	saved       only if Data.fs is to be cut: the saved file, whole, durable and compared. The next run finds it
//	listed      also its listing. The node's role is unchanged; ZEO can be started again
//	blobs saved the same, and the blobs of the saved transactions in <saved file>.blobs
//	intended    a state of a standby with a pending rejoin: watch, promote and backup refuse. Data.fs is unchanged.
//	            If the whole Data.fs is saved, its listing is written after this point
//	unindexed   Data.fs without an index newer than the cut, or with its index renamed beside the saved whole file
//	cut         Data.fs cut to the end of an increment, or renamed to the saved file: then there is no Data.fs
//	rejoined    a state that claims the result; watch continues, and reports the status if this run has not
//
// Until rejoined, the next run starts over with the same result: the common position does not depend on the bytes
// that are cut.
func (r *rejoin) carryOut(ctx context.Context) error {
	res := &r.res
	st := node.State{
		Node: r.state.Node, Host: r.state.Host, Data: r.state.Data,
		Lineage: res.Lineage, Role: node.Standby, Zeros: r.zeros, Source: res.Source,
		Condition: node.Condition{Name: node.ConditionBehind, Since: r.Now().UTC(),
			Message: "rejoin made this node a standby; watch has not polled since",
			Next:    res.Next},
		Blobs:  r.blobsOf(),
		Rejoin: &node.Rejoined{Time: r.Now().UTC(), Common: res.Common, Epoch: r.epoch(), Pending: true},
	}
	if err := st.Identify(ctx, r.Data); err != nil {
		return err
	}
	if res.Applied != nil {
		st.Applied = *res.Applied
		st.Applied.Time = r.Now().UTC()
	}
	if r.extra && res.Way == Deltas {
		if err := r.keep(ctx, st.Host); err != nil {
			return err
		}
	}
	if err := r.keepBlobs(ctx); err != nil {
		return err
	}
	st.Rejoin.Saved = res.Saved
	if err := st.Write(r.Data); err != nil {
		return r.unwritable(err)
	}
	crashpoint.At(ctx, "intended")
	if res.Way == Deltas {
		if err := r.cutBack(ctx); err != nil {
			return r.unwritable(err)
		}
	} else if r.extra {
		if err := r.list(ctx); err != nil {
			return err
		}
		if err := r.renameAway(ctx); err != nil {
			return r.unwritable(err)
		}
	}
	crashpoint.At(ctx, "cut")
	st.Rejoin.Pending = false
	if err := st.Write(r.Data); err != nil {
		return r.unwritable(err)
	}
	crashpoint.At(ctx, "rejoined")
	r.Log.Info("rejoined", "data", r.Data, "epoch", res.Epoch, "position", st.Applied.Position, "saved", res.Saved)
	err := node.Report(ctx, r.Source, node.StandbyStatusOf(st, ""), r.Now(), time.Time{})
	if err != nil { // the source may be read-only
		r.Log.Debug("cannot send the standby status", "repository", r.Source, "err", err)
	}
	return nil
}

// watch returns the command that continues.
func (r *rejoin) watch() string {
	next := fault.Run("watch", "--from", r.Source, "--data", r.Data)
	if r.Blobs != "" {
		next = next.With("--blobs", r.Blobs)
	}
	return next.String()
}

// unwritable returns the failure err to write the state or Data.fs.
func (r *rejoin) unwritable(err error) error {
	return fault.Unwritable(r.Data, err, "run rejoin again").Keeping("no transaction of this node is lost")
}

// cutBack cuts Data.fs durably to the end of the applied increment.
func (r *rejoin) cutBack(ctx context.Context) error {
	position := r.res.Applied.Position
	index := r.Data + ".index"
	// An index up to the cut stays valid. A newer one points to cut bytes, and would pass for valid once Data.fs has
	// grown to the same size again.
	if _, from, err := r.file.LoadIndex(index); err != nil || from > position {
		if err := durable.Remove(index); err != nil {
			return err
		}
	}
	crashpoint.At(ctx, "unindexed")
	// The file that was compared, whatever has its name now.
	return errors.Join(r.osf.Truncate(position), r.osf.Sync())
}

// renameAway renames Data.fs and its index to the name of the saved file.
func (r *rejoin) renameAway(ctx context.Context) error {
	to := r.res.Saved
	err := durable.Rename(r.Data+".index", to+".index")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	crashpoint.At(ctx, "unindexed")
	return durable.Rename(r.Data, to)
}
