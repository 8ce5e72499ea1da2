package standby_test

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/copies/damagereport"
	"zodbrepl/incremental/finding"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
)

func TestAnIdleStandbyReportsItsDamageAndItsRepair(t *testing.T) {
	p := restoretest.Following(t)
	until := func(want int) {
		p.Until("the report is current", func(node.State) bool {
			found, err := damagereport.Site{Repository: p.Options().Source}.Find(t.Context()) // as on another host
			return err == nil && len(found) == want
		})
	}
	run := p.Start()
	p.Step(1)
	p.UntilApplied(p.Newest())
	record := finding.Open(t.Context(), p.Options().Data, nil)
	for range 2 {
		require.NoError(t, record.Add(t.Context(),
			finding.New(finding.DamagedObjects, finding.Broad, "", errors.New("x"))))
		until(1)
		require.NoError(t, record.Clear(t.Context(), finding.DamagedObjects, finding.Broad))
		until(0)
	}
	require.NoError(t, run.Stop(t))
}
