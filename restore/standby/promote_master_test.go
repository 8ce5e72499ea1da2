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
	require.Contains(t, fault.Next(err), " --from "+p.Shipped.String())
	require.Equal(t, before, restoretest.Tree(t, p.Repo.String()))

	_, err = p.Promote(onMaster(p), withCopy(p.Shipped+"-missing"))
	require.NoError(t, err)
	_, err = p.Promote(onMaster(p), withCopy(p.Shipped))
	require.ErrorContains(t, err, "two hosts have been the master at once")
}

func TestARepeatedPromotionReportsWhetherItIsStillUndelivered(t *testing.T) {
	p := withSecondTarget(t)
	away := func(o *standby.PromoteOptions) { o.Source = p.Shipped + "-missing" }
	promote := func(change ...func(*standby.PromoteOptions)) standby.PromoteResult {
		res, err := promoteAsPlanned(t, p.Pair, append(change, withCopy(p.second))...)
		require.NoError(t, err)
		return res
	}
	require.Contains(t, promote(away).Undelivered, "does not exist")
	require.Contains(t, promote(away).Undelivered, "does not exist")
	require.Contains(t, promote().Undelivered, "can be read now")

	p.MustBackupInto(p.second)
	res := promote(away)
	require.Empty(t, res.Undelivered)
	require.Len(t, res.Unknown, 1)

	p.MustBackupInto(p.Shipped)
	res = promote()
	require.Empty(t, res.Undelivered)
	require.Empty(t, res.Unknown)
}
