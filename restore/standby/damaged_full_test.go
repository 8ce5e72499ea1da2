package standby_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/history"
	"zodbrepl/restore/restoretest"
)

func TestADamagedFullBackupCostsNoSoundFile(t *testing.T) {
	p := restoretest.Following(t)
	sound := p.StandbyBytes()
	p.PackMaster()
	p.Step(1)
	p.ChangeEntry(p.Newest(), func(e *history.Entry) { e.Data.MarkDamaged(history.Name{Epoch: 1, Number: 1}) })
	_, err := p.Watch()
	require.NoError(t, err)
	restoretest.RequireSame(t, restoretest.Read(t, p.G.Path()), p.StandbyBytes())
	restoretest.RequireSame(t, sound, restoretest.Read(t, p.Data+".replaced"))
}
