package standby

import (
	"context"
	"time"

	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// stateFile is the state of a Data.fs, in memory and on disk.
type stateFile struct {
	data      string // path of Data.fs
	promoting bool   // the command is promote, not watch
	isDry     bool   // nothing is written: see rehearsal.go

	current node.State // a change in place becomes durable with the next write
	renewed bool       // the node id in current is not written yet
	// unwritten are the bytes that a dry run would have written to Data.fs, since its last full backup.
	unwritten []unwritten

	rollback history.Name // the newest one that a promotion has seen in any copy
}

// read replaces the state in memory by the state on disk.
func (f *stateFile) read(ctx context.Context) (err error) {
	f.current, _, err = node.ReadState(ctx, f.data)
	return err
}

// identify gives the state a new node id, in memory, unless the state has one for this host and path.
func (f *stateFile) identify(ctx context.Context) error {
	id := f.current.Node
	err := f.current.Identify(ctx, f.data)
	f.renewed = f.current.Node != id
	return err
}

// write makes st the state, durably. After an error the state is as before.
func (f *stateFile) write(st node.State) error {
	if f.isDry {
		f.current = st
		return nil
	}
	if err := st.Write(f.data); err != nil {
		return f.unwritable(err)
	}
	f.current = st
	f.renewed = false
	return nil
}

// intend records in the state that Data.fs is about to end with the segment.
func (f *stateFile) intend(seg segment, now time.Time) error {
	next := seg.Applied
	next.Time = now.UTC()
	st := f.current
	st.Next = &next
	st.NextTIDs = seg.TIDs
	st.Role = node.Standby
	if len(seg.Zeros) > 0 { // a run that finishes the swap in place of this one has them from nowhere else
		st.Zeros = seg.Zeros
		st.Lineage = seg.Zeros[0].Lineage
	}
	return f.write(st)
}

// aimsAt reports whether the state has a promotion to that epoch.
func (f *stateFile) aimsAt(ctx context.Context, epoch int) bool {
	return f.current.Promoting != nil && f.current.View(ctx, "").Epoch == epoch
}

// diverged returns the refusal of a Data.fs that is not what its state claims.
func (f *stateFile) diverged(how string) error { return node.Diverged(f.data, f.current, how) }

// unwritable returns the failure to write Data.fs or its state.
func (f *stateFile) unwritable(err error) error {
	again := "start watch again unless it is running"
	if f.promoting {
		again = "run promote again"
	}
	return fault.Unwritable(f.data, err, again).
		Keeping("Data.fs is unchanged at position %d, or will be truncated to that position",
			f.current.Applied.Position)
}
