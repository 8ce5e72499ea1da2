package node

import (
	"context"

	"zodbrepl/incremental"
	"zodbrepl/incremental/history"
)

// Backup calls incremental.Backup with the state of the Data.fs, so that a promoted node backs up in its own epoch,
// and a standby refuses.
func Backup(ctx context.Context, o incremental.BackupOptions) (incremental.BackupResult, error) {
	st, ok, err := ReadState(ctx, o.Data)
	if err != nil {
		return incremental.BackupResult{}, err
	}
	if err := st.Rejoin.Unfinished(o.Data); err != nil {
		return incremental.BackupResult{}, err
	}
	switch vouches, err := st.Vouches(ctx, o.Data, o.Adopt); {
	case err != nil:
		return incremental.BackupResult{}, err
	case vouches:
		o.Node, o.Zeros = st.View(ctx, ""), st.Zeros
	}
	if ok && st.Role == Standby { // whatever there is of its Data.fs and of the repository
		v := history.Judge(history.Backup, history.View{Node: st.View(ctx, "")})
		return incremental.BackupResult{}, incremental.Refusal(v)
	}
	res, err := incremental.Backup(ctx, o)
	if err == nil && st.isOlder {
		migrateMaster(ctx, o.Data, o.Log)
	}
	return res, err
}
