//go:build interop

package interop

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
	"zodbrepl/scripts/interop/built"
)

// firstRelease has manifests instead of a log, so its standby cannot follow a later master.
const firstRelease = "aa0274d"

// upgrading is a running pair of a release. In the beginning a is the master.
type upgrading struct {
	t       *testing.T
	release string
	a, b    *installed
}

func TestARunningPairIsUpgradedFromEachRelease(t *testing.T) {
	testkit.Long(t, "it builds each release from the history")
	t.Parallel()
	releases, err := filepath.Glob(filepath.Join(root, "fixtures/released/*/sample"))
	require.NoError(t, err)
	require.NotEmpty(t, releases)
	for _, sample := range releases {
		release := filepath.Base(filepath.Dir(sample))
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			program := built.Release(t, root, release)
			for _, c := range []struct {
				name     string
				overSFTP bool
				play     func(upgrading)
			}{
				{"standby first", false, upgrading.standbyFirst},
				{"standby first, then promoted", false, upgrading.standbyFirstAndPromoted},
				{"standby first, then promoted, over SFTP", true, upgrading.standbyFirstAndPromoted},
				{"master first", false, upgrading.masterFirst},
				{"master first, over SFTP", true, upgrading.masterFirst},
				{"master first, then the old standby is promoted", false, upgrading.masterFirstAndPromoted},
			} {
				t.Run(c.name, func(t *testing.T) {
					t.Parallel()
					c.play(startUpgrading(t, release, program, c.overSFTP))
				})
			}
			if release != firstRelease {
				return
			}
			for _, first := range []string{"standby", "master"} {
				t.Run("no handover when only the "+first+" is upgraded", func(t *testing.T) {
					t.Parallel()
					startUpgrading(t, release, program, false).noHandover(first)
				})
			}
		})
	}
}

func startUpgrading(t *testing.T, release, program string, overSFTP bool) upgrading {
	a, b := installPair(t, program, overSFTP)
	a.serve()
	b.follow("--accept-handover")
	a.replicate(b)
	return upgrading{t, release, a, b}
}

// upgradeStandby upgrades b, which must keep its Data.fs and follow the old master, also across a pack.
func (u upgrading) upgradeStandby() {
	inode := u.b.inode()
	u.b.upgrade()
	u.a.replicate(u.b)
	require.Equal(u.t, inode, u.b.inode(), "the standby's Data.fs was rebuilt")
	client(u.t, "pack", u.a.socket)
	u.a.replicate(u.b)
	require.NotEqual(u.t, inode, u.b.inode(), "the pack has freed nothing")
	if u.release == firstRelease {
		require.NoDirExists(u.t, filepath.Join(u.b.incoming, "log"), "watch must not migrate the target")
	}
}

// firstBackupIsADelta runs the first backup of a master after its upgrade, and returns the standard error.
func (u upgrading) firstBackupIsADelta(master, standby *installed) string {
	master.committed()
	r := master.exits(0, master.backupArgs("--json", "--ship", standby.address)...)
	var backup struct{ Action string }
	require.NoError(u.t, json.Unmarshal([]byte(r.stdout), &backup))
	require.Equal(u.t, "delta", backup.Action)
	return r.stderr
}

func (u upgrading) standbyFirst() {
	u.upgradeStandby()
	inode := u.b.inode()
	u.a.upgrade()
	said := u.firstBackupIsADelta(u.a, u.b)
	require.NotContains(u.t, said, "older release")
	if u.release == firstRelease {
		require.Contains(u.t, said, "migrated")
	}
	u.a.replicate(u.b)
	u.a.finish(u.b)
	require.Equal(u.t, inode, u.b.inode(), "the standby's Data.fs was rebuilt")
}

// upgradeMaster upgrades a, which must report a standby that cannot follow it.
func (u upgrading) upgradeMaster() {
	u.a.upgrade()
	said := u.firstBackupIsADelta(u.a, u.b)
	if u.release != firstRelease {
		u.a.replicate(u.b)
		return
	}
	require.Contains(u.t, said, "older release")
	check := u.a.check(u.b)
	require.NotZero(u.t, check.code, check.stdout)
}

func (u upgrading) masterFirst() {
	inode := u.b.inode()
	u.upgradeMaster()
	u.b.upgrade()
	u.a.replicate(u.b)
	require.NotContains(u.t, u.firstBackupIsADelta(u.a, u.b), "older release")
	u.a.finish(u.b)
	require.Equal(u.t, inode, u.b.inode(), "the standby's Data.fs was rebuilt")
}

// promoteStandby promotes b, while the server of a keeps committing.
func (u upgrading) promoteStandby() {
	u.b.exits(0, "promote", "--data", u.b.data)
	<-u.b.watch.done
	u.b.watch = nil
	u.b.serve()
}

// requireRefused requires that a, whose next shipment reaches the promoted node, neither ships nor backs up after it.
func (u upgrading) requireRefused() {
	u.a.committed()
	u.a.exits(3, u.a.backupArgs("--ship", u.b.address)...)
	u.a.exits(3, u.a.backupArgs()...)
}

// rejoin makes a the standby of b, when both are upgraded. The commits that only a has must be saved.
func (u upgrading) rejoin() {
	lost := u.a.committed()
	u.a.stopServing()
	u.firstBackupIsADelta(u.b, u.a)
	var rejoined struct {
		Saved string `json:"saved_path"`
	}
	out := u.a.exits(0, "rejoin", "--json", "--data", u.a.data, "--from", u.a.incoming).stdout
	require.NoError(u.t, json.Unmarshal([]byte(out), &rejoined))
	require.Contains(u.t, u.a.exits(0, "inspect", rejoined.Saved).stdout, lost.String())
	u.a.follow()
	u.b.replicate(u.a)
	u.b.finish(u.a)
	require.False(u.t, tidsOf(u.t, u.a.data)[lost], "a stale commit has become part of the history")
}

func (u upgrading) standbyFirstAndPromoted() {
	u.upgradeStandby()
	u.promoteStandby()
	u.requireRefused()
	u.b.exits(0, u.b.backupArgs()...)
	if u.release == firstRelease { // later ones may ship the part of the history that is not stale
		u.a.exits(3, "ship", "-r", u.a.incoming, "--to", u.b.address)
	}
	u.a.upgrade()
	u.requireRefused()
	u.rejoin()
}

func (u upgrading) masterFirstAndPromoted() {
	u.upgradeMaster()
	u.promoteStandby()
	u.requireRefused()
	u.b.exits(0, u.b.backupArgs()...) // cron, still with the old binary
	u.requireRefused()
	u.b.upgrade()
	require.Equal(u.t, "promoted", u.b.status().Role)
	u.requireRefused()
	u.rejoin()
}

// noHandover requires that a handover between two releases changes no role.
func (u upgrading) noHandover(upgraded string) {
	if upgraded == "standby" {
		u.b.upgrade("--accept-handover")
		u.a.replicate(u.b)
	} else {
		u.upgradeMaster()
	}
	u.a.stopServing()
	r := u.a.try("handover", "--data", u.a.data, "-r", u.a.incoming, "--to", u.b.address, "--wait", "1s")
	require.NotZero(u.t, r.code, r.stdout)
	require.Equal(u.t, "standby", u.b.status().Role)

	require.NoError(u.t, os.Remove(u.a.socket))
	u.a.serve()
	u.a.upgrade()
	u.b.upgrade()
	u.a.replicate(u.b)
	u.a.finish(u.b)
}
