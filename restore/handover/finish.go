package handover

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/node"
)

// demote makes this node a standby that has applied the offer, and with it everything.
func (h *handover) demote(ctx context.Context) error {
	ext, grown, err := h.committed(ctx)
	if err != nil {
		return err
	}
	successor := h.offer.Offer.SuccessorHost
	if grown { // the log keeps this master from backing up
		return fault.New(fault.Diverged, "%s has transactions up to %s, after the position %d at which it was handed "+
			"over to %s: a ZEO server was started on it", h.Data, ext.Last, h.master.Applied.Position, successor).
			Keeping("these transactions are unchanged; nothing was truncated").
			Remedy("stop the ZEO server here, then rejoin, which saves these transactions to a file and makes "+
				"this host a standby: %s", fault.Run("rejoin", "--data", h.Data, "--from", h.Place))
	}
	if err := cutTail(h.Data, ext.End); err != nil {
		return err
	}
	crashpoint.At(ctx, "cut")
	st := h.master
	st.Role, st.Source = node.Standby, h.Place.String()
	if h.Blobs.Directory != "" { // watch brings what the new master writes
		dir, err := filepath.Abs(h.Blobs.Directory)
		if err != nil {
			return err
		}
		st.Blobs = &node.Blobs{Directory: dir}
	}
	st.Applied.Entry, st.Applied.Time = h.offer.Ref(), h.Now().UTC()
	st.Condition = node.Condition{Name: node.ConditionHanded, Message: "handed over to " + successor,
		Next:  "start watch here, unless the service runs: it follows the new master",
		Since: h.Now().UTC()}
	if err := st.Write(h.Data); err != nil {
		return fault.New(nil, "%s has taken over, but this could not be recorded here", successor).Because(err).
			Keeping("nothing is backed up here any more").
			Remedy("do NOT start ZEO here; check the disk, then run zodbrepl handover again")
	}
	crashpoint.At(ctx, "demoted")
	return nil
}

// committed returns the end of Data.fs and its last transaction. grown: that is not the end of the last increment,
// since a ZEO server was started. Only what follows that increment is read, unless the server has packed.
func (h *handover) committed(ctx context.Context) (ext filestorage.Extent, grown bool, err error) {
	f, closer, err := filestorage.Open(h.Data)
	if err != nil {
		return ext, false, err
	}
	defer closer.Close()
	at := h.master.Applied.Boundary.Boundary
	holds, err := h.master.Applied.Holds(f)
	if err != nil {
		return ext, false, err
	}
	if !holds {
		at = history.Boundary{Position: filestorage.MagicSize}
	}
	ext, err = f.Committed(ctx, at.Position)
	ext.Last = max(ext.Last, at.LastTID)
	return ext, !holds || ext.End != at.Position, err
}

// promoted reports whether the successor has reported that it is the master.
func (h *handover) promoted(ctx context.Context) bool {
	a, err := repository.ReadStandbyStatus(ctx, h.Place, h.offer.Offer.Successor)
	return err == nil && a.Role == string(node.Promoted)
}

// waitForReport waits briefly for the report of the successor that it is the master. Nothing depends on it.
func (h *handover) waitForReport(ctx context.Context) (reported bool) {
	err := clock.Poll(ctx, h.WaitForReport, h.Poll, func() bool {
		reported = h.promoted(ctx)
		return reported
	})
	return reported && err == nil
}

// cutTail cuts off the bytes behind the last commit, which no server will finish any more, and keeps them as
// FileStorage does when it opens such a file: as Data.fs.trN.
func cutTail(data string, end int64) error {
	f, err := durable.Open(data, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := filestorage.OSFile{File: f}.Size()
	if err != nil || size == end {
		return err
	}
	if _, err := durable.KeepTail(f, data, end); err != nil {
		return err
	}
	return errors.Join(f.Truncate(end), f.Sync())
}
