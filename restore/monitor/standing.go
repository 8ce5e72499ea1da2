package monitor

import (
	"context"
	"fmt"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/restore/node"
)

// A standing is the epoch and the last transaction that a node would be the master with, as text that sorts: of the
// nodes of a site, the one with the greatest standing is to be promoted. "" when the node has nothing.
func standing(epoch int, last filestorage.TID) string {
	if last == 0 {
		return ""
	}
	return fmt.Sprintf("%05d-%s", epoch, last)
}

// standStandby adds to the standing of a standby what its source has, if it can apply that.
func (s *Status) standStandby(v history.Verdict, sight history.Sight, st node.State) {
	switch st.Condition.Name {
	case "", node.ConditionCurrent, node.ConditionNoSource, node.ConditionNoMaster:
		if v.Step == history.ApplyNext || v.Step == history.ApplyFull {
			s.Standing = standing(sight.Line().At.Epoch, max(st.Applied.LastTID, s.Newest.LastTID))
		}
	}
}

// livePause is the time in which a server writes a transaction of usual size.
const livePause = 5 * time.Millisecond

// lastCommit returns the last committed transaction of a live Data.fs, the zero value when there is none. While a
// server writes, the file may end in the middle of a transaction, so it looks again before it scans the file.
func lastCommit(ctx context.Context, f *filestorage.File) (filestorage.Transaction, error) {
	for range 5 {
		end, err := f.Size()
		if err != nil {
			return filestorage.Transaction{}, err
		}
		t, ok, err := f.LastBefore(end)
		if ok && t.Status == filestorage.StatusVoted {
			t, ok, err = f.LastBefore(t.Pos)
		}
		if ok || err != nil {
			return t, err
		}
		if err := clock.Sleep(ctx, livePause); err != nil {
			return filestorage.Transaction{}, err
		}
	}
	ext, err := f.LastCommit(ctx)
	if err != nil {
		return filestorage.Transaction{}, err
	}
	t, _, err := f.LastBefore(ext.End)
	return t, err
}
