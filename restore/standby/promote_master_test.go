package standby_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

func withCopy(dir backend.Dir) func(*standby.PromoteOptions) {
	return func(o *standby.PromoteOptions) {
		o.Copies = append(o.Copies, standby.Copy{Name: dir.String(), Place: dir})
	}
}

func TestAMasterIsNotPromotedIfACopyHasThePromotionOfAnotherHost(t *testing.T) {
	p := restoretest.Following(t)
	p.PromoteAnother("successor")
	p.Grow(1)
	p.Backup()
	require.Error(t, restoretest.Carry(p.Repo, p.Shipped))
	require.NoError(t, os.Remove(p.Repo.Path("log/00002-0000000000"))) // only the closed entry has arrived
	before := restoretest.Tree(t, p.Repo.String())

	_, err := promoteAsPlanned(t, p, onMaster(p), withCopy(p.Shipped+"-missing"), withCopy(p.Shipped))
	require.ErrorIs(t, err, fault.Refused)
	require.ErrorContains(t, err, "no longer the master")
	require.Contains(t, fault.Next(err), "rejoin")
	require.Equal(t, before, restoretest.Tree(t, p.Repo.String()))

	_, err = p.Promote(onMaster(p), withCopy(p.Shipped+"-missing"))
	require.NoError(t, err)
	_, err = p.Promote(onMaster(p), withCopy(p.Shipped))
	require.ErrorContains(t, err, "two hosts have been the master at once")
}
