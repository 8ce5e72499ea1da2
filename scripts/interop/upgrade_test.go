//go:build interop

package interop

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
	"zodbrepl/scripts/interop/built"
)

// firstRelease must be stopped on all hosts before an upgrade. The tests of scripts/release/sample cover that.
const firstRelease = "aa0274d"

// upgrading is a running pair of a release. In the beginning a is the master.
type upgrading struct {
	t    *testing.T
	a, b *installed
}

func TestARunningPairIsUpgradedFromEachRelease(t *testing.T) {
	testkit.Long(t, "it builds each release from the history")
	t.Parallel()
	releases, err := filepath.Glob(filepath.Join(root, "fixtures/released/*/sample"))
	require.NoError(t, err)
	require.NotEmpty(t, releases)
	for _, sample := range releases {
		release := filepath.Base(filepath.Dir(sample))
		if release == firstRelease {
			continue
		}
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			program := built.Release(t, root, release)
			for _, c := range []struct {
				name     string
				overSFTP bool
				play     func(upgrading)
			}{
				{"standby first", false, upgrading.standbyFirst},
				{"standby first, over SFTP", true, upgrading.standbyFirst},
				{"standby first, then promoted", false, upgrading.standbyFirstAndPromoted},
				{"standby first, then promoted, over SFTP", true, upgrading.standbyFirstAndPromoted},
			} {
				t.Run(c.name, func(t *testing.T) {
					t.Parallel()
					c.play(startUpgrading(t, program, c.overSFTP))
				})
			}
		})
	}
}

func startUpgrading(t *testing.T, program string, overSFTP bool) upgrading {
	a, b := installPair(t, program, overSFTP)
	a.serve()
	b.follow("--accept-handover")
	a.replicate(b)
	return upgrading{t, a, b}
}

// targetOption returns the option that gives backup a target. Releases before 1.0 know only --ship, and those from 2.0
// on only --target.
func (n *installed) targetOption() string {
	if strings.Contains(n.exits(0, "backup", "--help").stdout, "--target ") {
		return "--target"
	}
	return "--ship"
}

// shippingArgs returns the arguments of a backup that ships to another host.
func (n *installed) shippingArgs(to *installed, more ...string) []string {
	return n.backupArgs(append(more, n.targetOption(), to.address)...)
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
}

// firstBackupIsADelta runs the first backup of a master after its upgrade.
func (u upgrading) firstBackupIsADelta(master, standby *installed) {
	master.committed()
	r := master.exits(0, master.shippingArgs(standby, "--json")...)
	var backup struct{ Action string }
	require.NoError(u.t, json.Unmarshal([]byte(r.stdout), &backup))
	require.Equal(u.t, "delta", backup.Action)
}

func (u upgrading) standbyFirst() {
	u.upgradeStandby()
	inode := u.b.inode()
	u.a.upgrade()
	u.firstBackupIsADelta(u.a, u.b)
	u.a.replicate(u.b)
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
	u.a.exits(3, u.a.shippingArgs(u.b)...)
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
	u.a.upgrade()
	u.requireRefused()
	u.rejoin()
}
