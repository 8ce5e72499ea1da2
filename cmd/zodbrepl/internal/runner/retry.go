package runner

import (
	"context"
	"time"

	"zodbrepl/incremental/hints"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/node"
)

// The exit codes that the service distinguishes.
const (
	codeUsage    = 2
	codeRefused  = 3
	codeDamaged  = 4
	codeDiverged = 5
	codeGap      = 6
)

// pauseAfter returns how long a job waits after its nth failure in a row, from 1, unless its evidence changes. Time
// rarely ends a refusal or a divergence, and each attempt runs the hook on-failure. That of a diverged standby may
// also download a full backup.
func pauseAfter(code, n int) time.Duration {
	first, longest := time.Second, time.Minute
	switch code {
	case codeUsage, codeRefused:
		first, longest = 10*time.Second, time.Hour
	case codeDiverged:
		first, longest = 24*time.Hour, 24*time.Hour
	}
	return min(first<<min(n-1, 16), longest)
}

// evidence changes when a person has done something that may let a failed job work: a command has changed the state or
// made a backup, the server has stopped, or Data.fs is another file. Commits alone do not change it.
type evidence struct {
	files    versions
	backedUp time.Time
	data     versions
}

func (j *job) evidenceOf(p *Plan) evidence {
	e := evidence{files: versionsOf(node.StatePath(p.Data), p.Data+".index"), data: versionsOf(p.Data)}
	var last hints.Run
	err := j.repository.Do(context.Background(), briefly(p), func() error {
		last, _ = hints.Backups.LastSuccess(p.Repository)
		return nil
	})
	if err == nil {
		e.backedUp = last.Began
	}
	return e
}

const diskLimit = 5 * time.Second

// briefly is the limit for the repository, which may be on a mount that hangs. The loop must go on meanwhile.
func briefly(p *Plan) timeout.Limit { return timeout.Limit{Where: p.Repository, After: diskLimit} }

func (e evidence) equal(other evidence) bool {
	return e.files.equal(other.files) && e.backedUp.Equal(other.backedUp) && e.data.areSameFiles(other.data)
}
