package standby_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/history"
	"zodbrepl/restore/restoretest"
)

func TestADamagedFullBackupCostsNoSoundFile(t *testing.T) {
	for _, killedAt := range []string{"", "intended", "unindexed", "swapped"} {
		p := restoretest.Following(t)
		sound := p.StandbyBytes()
		p.PackMaster()
		p.Step(1)
		p.ChangeEntry(p.Newest(), func(e *history.Entry) { e.Data.MarkDamaged(history.Name{Epoch: 1, Number: 1}) })
		if killedAt != "" {
			p.Kill("watch", killedAt, 1)
		}
		_, err := p.Watch()
		require.NoError(t, err, killedAt)
		restoretest.RequireSame(t, restoretest.Read(t, p.G.Path()), p.StandbyBytes())
		restoretest.RequireSame(t, sound, restoretest.Read(t, p.Data+".replaced"))
		require.NoFileExists(t, p.Data+".2.replaced", killedAt)
	}
}
