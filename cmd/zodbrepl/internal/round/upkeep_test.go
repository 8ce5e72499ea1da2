package round

import (
	"cmp"
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
	"zodbrepl/transport"
)

func TestTheOutcomeSelectsTheCopiesThatArePruned(t *testing.T) {
	isFull := func(where site.Address, err error) bool {
		return err != nil && strings.Contains(err.Error(), where.Name)
	}
	m := &Master{Options: Options{Prunes: Prunes{Repository: true, Targets: true, IsFull: isFull}}}
	m.DB.Repository = site.Parse("/repo")
	m.DB.Targets = site.ParseAll([]string{"/one", "/two"})

	for _, c := range []struct {
		name           string
		backupErr, two error // the second is that of the shipment to /two
		want           []string
	}{
		{"after a success, all copies", nil, nil, []string{"/repo", "/one", "/two"}},
		{"a target that is down stops no other prune", nil, fault.Unreachable, []string{"/repo", "/one"}},
		{"a full target is pruned", nil, errors.New("/two is full"), []string{"/repo", "/one", "/two"}},
		{"a full repository is pruned", errors.New("/repo is full"), nil, []string{"/repo"}},
		{"after another failure of the backup, none", fault.Corrupt, nil, []string{}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var res Result
			if c.backupErr == nil {
				res.Action = "none"
				res.Ship = []transport.TargetResult{{Target: "/one"}, {Target: "/two"}}
			}
			if c.two != nil {
				res.Ship[1].Error = c.two.Error()
				res.HasFailedToShip = true
			}
			ofCron := m.newUpkeep(res.outcome(cmp.Or(c.backupErr, c.two)))
			require.ElementsMatch(t, c.want, site.Texts(ofCron.prunable.Addresses()))

			var o outcomes
			o.noteShipment("/one", nil)
			o.noteShipment("/two", c.two)
			o.noteBackup(c.backupErr == nil, c.backupErr)
			ofLive := m.newUpkeep(o.latest())
			require.ElementsMatch(t, c.want, site.Texts(ofLive.prunable.Addresses()))
		})
	}
	require.Empty(t, m.newUpkeep(Outcome{}).prunable, "nothing is pruned without a backup or a shipment")
}
