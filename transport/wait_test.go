package transport

import (
	"context"
	"io/fs"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// statusAt returns the status of a standby that has applied an increment.
func statusAt(host string, inc repository.Increment) repository.StandbyStatus {
	return repository.StandbyStatus{Node: uuid.NewString(), Host: host, Data: "/srv/Data.fs", Role: "standby",
		Lineage: inc.Entry.Lineage, Epoch: inc.Entry.Epoch, Boundary: inc.Boundary(), Condition: "current"}
}

// waitSimulated is Wait in simulated time.
func waitSimulated(t *testing.T, o WaitOptions) (have []repository.StandbyStatus, err error) {
	o.Timeout = time.Second
	synctest.Test(t, func(t *testing.T) { have, err = Wait(t.Context(), o) })
	return have, err
}

func TestWaitCountsOnlyStandbysThatHaveTheTransaction(t *testing.T) {
	m := newMaster(t)
	m.backup()
	m.backup()
	incs := m.increments()
	current, behind := statusAt("current", incs[1]), statusAt("behind", incs[0])
	foreign, promoted := statusAt("foreign", incs[1]), statusAt("promoted", incs[1])
	foreign.Lineage, promoted.Role = uuid.NewString(), "promoted"
	// It has a greater tid, from a master that was promoted before the transaction.
	forked := statusAt("forked", incs[1])
	forked.Epoch, forked.Entry.Epoch, forked.LastTID = 2, 2, forked.LastTID+1
	for _, s := range []repository.StandbyStatus{current, statusAt("current", incs[1]), behind, foreign, promoted,
		forked} {
		require.NoError(t, repository.WriteStandbyStatus(t.Context(), m.repo, s))
	}
	for name, data := range map[string]string{"by the history": "", "by Data.fs": m.g.Path()} {
		t.Run(name, func(t *testing.T) {
			o := WaitOptions{Places: []backend.Place{m.repo}, TID: m.g.LastTID(), Data: data, Standbys: 1}
			have, err := waitSimulated(t, o)
			require.NoError(t, err)
			require.Len(t, have, 1)
			require.Equal(t, "current", have[0].Host)

			o.Standbys = 2
			_, err = waitSimulated(t, o)
			require.ErrorIs(t, err, fault.Gap)
			require.EqualError(t, err, "timed out after 1s: transaction "+o.TID.String()+
				" has reached 1 of 2 required standbys")
			require.Equal(t, "the standby behind has not applied it: see that watch runs there, and check the "+
				"backups and shipments: "+
				"zodbrepl status --data DATA.FS --target "+
				fault.Quote(m.repo.String())+"\nfor DATA.FS, give the path of the Data.fs", fault.Next(err))
		})
	}
}

// listed is a place that calls before ahead of each listing of the statuses.
type listed struct {
	backend.Dir
	before func()
}

func (p listed) List(ctx context.Context, dir string) ([]fs.DirEntry, error) {
	if dir == "standby" {
		p.before()
	}
	return p.Dir.List(ctx, dir)
}

func TestWaitEndsAsSoonAsAStandbyReports(t *testing.T) {
	m, readings := newMaster(t), 0
	m.backup()
	status := statusAt("bms2", m.increments()[0])
	place := listed{m.repo, func() {
		if readings++; readings == 3 {
			require.NoError(t, repository.WriteStandbyStatus(context.Background(), m.repo, status))
		}
	}}
	have, err := waitSimulated(t, WaitOptions{Places: []backend.Place{place}, TID: m.g.LastTID(), Standbys: 1})
	require.NoError(t, err)
	require.Equal(t, []repository.StandbyStatus{status}, have)
	require.Equal(t, 3, readings)
}

func TestWaitNeedsOneReadablePlace(t *testing.T) {
	m := newMaster(t)
	m.backup()
	require.NoError(t, repository.WriteStandbyStatus(t.Context(), m.repo, statusAt("bms2", m.increments()[0])))
	missing := backend.Dir(filepath.Join(t.TempDir(), "missing"))
	o := WaitOptions{Places: []backend.Place{m.repo, missing}, TID: m.g.LastTID(), Standbys: 1}
	have, err := waitSimulated(t, o)
	require.NoError(t, err)
	require.Len(t, have, 1)

	o.Places = o.Places[1:]
	_, err = waitSimulated(t, o)
	require.ErrorContains(t, err, missing.String())
	require.NotErrorIs(t, err, fault.Gap)

	o.Places = nil
	_, err = waitSimulated(t, o)
	require.ErrorIs(t, err, fault.Usage)
}

func TestWaitEndsWithItsContext(t *testing.T) {
	m := newMaster(t)
	m.backup()
	ctx, cancel := context.WithCancel(t.Context())
	_, err := Wait(ctx, WaitOptions{Places: []backend.Place{listed{m.repo, cancel}}, TID: m.g.LastTID(),
		Standbys: 1, Timeout: time.Hour})
	require.ErrorIs(t, err, context.Canceled)
}
