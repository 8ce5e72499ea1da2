package standby

import (
	"context"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/node"
)

// ownRepositoryPause is how long a repository counts as fit for the first backup, unless the epoch changes.
const ownRepositoryPause = time.Minute

// ownRepository finds out whether a standby could back up as the master.
type ownRepository struct {
	disk  timeout.Wary
	fitAt time.Time // zero: it is not known to be fit
	epoch int       // of the standby at that time
}

// refusal returns why a repository would refuse the first backup. repo may be "". One that hangs stops no replay.
func (o *ownRepository) refusal(ctx context.Context, repo backend.Dir, st node.State, now time.Time) error {
	if repo == "" || st.Epoch() == o.epoch && now.Sub(o.fitAt).Abs() < ownRepositoryPause {
		return nil
	}

	limit := timeout.Limit{Where: repo, After: answerLimit}
	err := o.disk.Do(ctx, limit, func() error { return st.FirstBackupRefusal(ctx, repo) })
	if o.fitAt = (time.Time{}); err == nil {
		o.fitAt, o.epoch = now, st.Epoch()
	}
	return err
}
