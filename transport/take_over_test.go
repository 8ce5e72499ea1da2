package transport

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/crashpoint"
)

// takeOver is the command backup --adopt, where that promotes.
func (m *master) takeOver(ctx context.Context, target string) error {
	c := m.continuing(target)
	c.Adopt, c.takesOver = true, true
	o, err := Prepare(ctx, c, incremental.BackupOptions{Data: c.Data, Repository: m.repo})
	if err == nil {
		_, err = incremental.Backup(ctx, o)
	}
	if err == nil {
		_, err = Ship(ctx, m.to(target))
	}
	return err
}

// lostMaster returns a master whose entries are of another host, and its target.
func lostMaster(t *testing.T, before func(*master)) (*master, string) {
	m, dir := newMaster(t), t.TempDir()
	m.backup()
	before(m)
	m.writtenBy("bms9", 1)
	m.ship(dir)
	m.node, m.zeros = history.Node{}, nil
	return m, dir
}

func TestATakeOverIsAPromotionWithAllThatTheTargetHas(t *testing.T) {
	for name, c := range map[string]struct {
		before         func(*master)
		journal, epoch int
	}{
		"after a live backup": {func(*master) {}, 2, 2},
		"during a handover":   {func(m *master) { m.offer() }, 0, 2},
		"after a promotion":   {func(m *master) { m.promote() }, 0, 3},
	} {
		t.Run(name, func(t *testing.T) {
			m, dir := lostMaster(t, c.before)
			if c.journal > 0 {
				m.commitLive(dir, c.journal)
			}
			recovered := m.g.Size()
			m.lose()
			m.commit()
			_, err := Continue(t.Context(), m.continuing(dir))
			require.ErrorIs(t, err, continuity.ErrOtherMaster)
			require.NoError(t, m.takeOver(t.Context(), dir))
			m.requireRecovered(dir)
			promoted, err := repository.ReadLog(m.repo).Read(t.Context(), history.Name{Epoch: c.epoch})
			require.NoError(t, err)
			require.Equal(t, recovered, promoted.Promotion.Boundary.Position)
			require.Len(t, promoted.Promotion.Led, c.epoch-2)
		})
	}
}

func TestATakeOverThatDiesIsRepeated(t *testing.T) {
	for left := range 3 { // after the copy of the log, the closing entry and the promoted one
		m, dir := lostMaster(t, func(*master) {})
		m.lose()
		require.PanicsWithValue(t, errDied, func() {
			_ = m.takeOver(crashpoint.With(t.Context(), func(point string) {
				if point == "renamed" || point == "entry created" {
					if left--; left < 0 {
						panic(errDied)
					}
				}
			}), dir)
		})
		require.NoError(t, m.takeOver(t.Context(), dir))
		m.requireRecovered(dir)
		sight := repository.ReadLog(m.repo).Sight(t.Context(), history.Line{}, history.Hint{})
		require.Equal(t, history.Name{Epoch: 2, Number: 1}, sight.Line().At.Name)
	}
}
