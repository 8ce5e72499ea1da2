package main

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// newNamed has three chains, of which the first has the name launch. The day's audit is done.
func newNamed(t *testing.T) *gappy {
	s := newGappy(t, "directory", "keep-last: 9")
	s.days("F")
	s.run(0, "backup --name launch")
	s.days("FF")
	return s
}

func (s *gappy) loseNames(dirs ...string) {
	for _, dir := range dirs {
		files, err := filepath.Glob(dir + "/names/*")
		require.NoError(s.t, err)
		require.Len(s.t, files, 1)
		require.NoError(s.t, os.Remove(files[0]))
	}
}

func TestAPruneKnowsTheNamesOfAllCopies(t *testing.T) {
	for name, c := range map[string]struct {
		losers         []string // the first one is pruned
		isUnconfigured bool
	}{
		"a target has lost the file":              {losers: []string{"old"}},
		"the repository has lost it":              {losers: []string{"repo"}},
		"only another target has it":              {losers: []string{"old", "repo"}},
		"a target, without a configuration":       {losers: []string{"old"}, isUnconfigured: true},
		"the repository, without a configuration": {losers: []string{"repo"}, isUnconfigured: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newNamed(t)
			s.loseNames(c.losers...)
			if c.isUnconfigured {
				t.Setenv("ZODBREPL_CONFIG", "")
			}
			prune := "prune --keep-last 1 -r " + c.losers[0]
			require.Contains(t, s.run(0, prune+" --dry-run"), "name launch")
			s.run(0, prune)
			require.Equal(t, "FF", s.shape(c.losers[0]))
		})
	}
}

func TestANameThatWasDroppedKeepsNoChain(t *testing.T) {
	t.Run("the targets still have it", func(t *testing.T) {
		s := newNamed(t)
		s.run(0, "prune -r repo --keep-last 1 --drop-name launch")
		require.Equal(t, "F", s.shape("repo"))
		s.loseNames("old")
		s.run(0, "prune -r OLD --keep-last 1")
		require.Equal(t, "F", s.shape("OLD"))
	})

	t.Run("its file was lost before", func(t *testing.T) {
		s := newNamed(t)
		s.loseNames("repo")
		s.run(0, "prune -r repo --keep-last 1 --drop-name launch")
		s.days("dd")
		require.Equal(t, "Fdd", s.shape("repo"))
	})

	t.Run("only in one target", func(t *testing.T) {
		s := newNamed(t)
		s.run(0, "prune -r OLD --keep-last 1 --drop-name launch")
		s.days("dd")
		require.Equal(t, "Fdd", s.shape("OLD"))
		s.requireQuiet()
	})
}

func TestANamedChainComesBackThatWasPrunedWhileNoCopyCouldBeAsked(t *testing.T) {
	s := newNamed(t)
	s.loseNames("repo")
	require.NoError(t, errors.Join(os.Rename("old", "away"), os.Rename(s.dir, "other")))
	s.run(0, "prune -r repo --keep-last 1")
	require.Equal(t, "F", s.shape("repo"))

	require.NoError(t, errors.Join(os.Rename("away", "old"), os.Rename("other", s.dir)))
	s.days("d")
	s.requireSound("repo", "FFd")
	s.run(0, "recover -r repo --at name:launch -o out/Data.fs --blobs out/blobs")
	s.requireQuiet()
}

func TestAPruneWithoutTheConfigurationRecallsThePolicyOfATarget(t *testing.T) {
	for name, c := range map[string]struct {
		settings, first string
		want            int
	}{
		"of the settings":            {"targets: ['WRITE']", "backup", 2},
		"of its URL":                 {"", "backup --target file://WRITE?keep-last=-1", 4},
		"of a copy for one occasion": {"", "ship --all --target file://WRITE?keep-last=-1", 1},
	} {
		t.Run(name, func(t *testing.T) {
			s := newNightly(t, "directory", c.settings)
			s.nights(1, 1, "backup")
			s.run(0, c.first)
			require.NoError(t, os.Rename(s.dir, "away"))
			t.Setenv("ZODBREPL_CONFIG", "")
			s.nights(1, 1, "backup A -r repo")
			s.nights(3, 1, "backup A -r repo --full")

			s.run(0, "prune -r repo --keep-last 1")
			require.Len(t, s.chains("repo"), c.want)
		})
	}
}

func TestATargetThatIsAwayHoldsOnlyTheChainsThatItIsMissing(t *testing.T) {
	for name, c := range map[string]struct {
		leave func(s *diskSite)
		want  int
	}{
		"its path does not exist": {func(s *diskSite) { require.NoError(s.t, os.Rename(s.dir, "away")) }, 2},
		"it is not mounted":       {func(s *diskSite) { s.stop(); s.swap(s.dir, "disk", "below") }, 2},
		"it was emptied":          {func(s *diskSite) { s.loseTarget() }, 4},
	} {
		t.Run(name, func(t *testing.T) {
			s := newDiskSite(t, "directory", "targets: ['WRITE']\nkeep-within: 14d\nprune-targets: true")
			s.mount(s.dir)
			for range 2 {
				s.after(1, "backup --full")
			}
			for range 2 {
				s.after(1, "backup A -r repo --full --config /dev/null")
			}
			c.leave(s)
			s.run(0, "prune -r repo --keep-last 1")
			require.Len(t, s.fulls("repo"), c.want)
		})
	}
}

func TestATargetThatIsAwayHoldsNoChainThatItHasGivenUpUnderAnotherMaster(t *testing.T) {
	for name, policy := range map[string]string{
		"it is sent every chain": "keep-last: 9",
		"it has a policy":        "keep-last: 9\nprune-targets: true",
	} {
		t.Run(name, func(t *testing.T) {
			s := newNamed(t)
			s.run(0, "prune -r WRITE --keep-last 1")
			s.policy = policy
			s.failOver()
			s.use("OLD", "WRITE")
			s.days("F")

			require.NoError(t, os.Rename(s.dir, "away"))
			require.NotContains(t, s.run(0, "prune -r OLD --keep-last 1 --ignore-standbys"), "are kept")
			require.Equal(t, "FF", s.shape("OLD"))
		})
	}
}

func TestWhatAPersonHasPrunedStaysAwayWhenTheMarksAreLost(t *testing.T) {
	for name, lose := range map[string]func(s *gappy){
		"the marks":  func(s *gappy) { require.NoError(s.t, os.RemoveAll(s.dir+"/pruned")) },
		"the target": func(s *gappy) { s.loseTarget() },
	} {
		t.Run(name, func(t *testing.T) {
			s := newNamed(t)
			s.run(0, "prune -r WRITE --keep-last 1")
			lose(s)
			s.days("ddd")
			s.requireSound("READ", "FFddd")
		})
	}
}

// rotation has two hosts with a repository each, and disks that take turns at the path of a target. A second target
// is the one that the standby follows. Only the disks keep old chains.
type rotation struct {
	*diskSite
	master, standby string
}

func newTwoHostRotation(t *testing.T, kind string) *rotation {
	s := &rotation{diskSite: newDiskSite(t, kind, ""), master: "a", standby: "b"}
	t.Setenv("ZODBREPL_CONFIG", "")
	require.NoError(t, errors.Join(os.MkdirAll("a/repo", 0o750), os.MkdirAll("b/repo", 0o750),
		os.Mkdir("share", 0o750)))
	s.nights(1)
	s.run(0, "watch --once --from share "+s.host("b"))
	return s
}

func (s *rotation) host(name string) string {
	return "--node-name " + name + " --data " + name + "/Data.fs --blobs " + name + "/blobs"
}

func (s *rotation) onMaster(command string) string {
	target := "file://WRITE?keep-last=-1"
	if s.bucket != nil {
		target = s.bucket.URL("site", "keep-last=-1", "key=none")
	}
	return command + " " + s.host(s.master) + " -r " + s.master + "/repo --target " + target
}

// nights makes full backups, which only the disk keeps, and returns what they have printed.
func (s *rotation) nights(count int) (printed string) {
	for range count {
		printed += s.after(1, s.onMaster("backup")+" --target share --full")
		for _, copy := range []string{s.master + "/repo", "share"} {
			s.run(0, "prune --keep-last 1 --ignore-standbys --node-name "+s.master+" -r "+copy)
		}
	}
	return printed
}

func (s *rotation) changeRoles() {
	s.run(0, "watch --once --from share "+s.host(s.standby))
	s.run(0, "promote "+s.host(s.standby))
	s.run(0, "rejoin --from share "+s.host(s.master))
	s.swapRoles()
	s.days++
	s.later(time.Duration(s.days) * 24 * time.Hour)
}

func (s *rotation) swapRoles() {
	s.master, s.standby = s.standby, s.master
	s.data = s.master + "/Data.fs"
	s.blobs = s.master + "/blobs"
}

func (s *rotation) check(code int) string { return s.run(code, s.onMaster("check")+" --max-lag 1000d") }

func TestANewMasterRaisesNoAlarmAboutADiskThatItHasNotSeen(t *testing.T) {
	s := newTwoHostRotation(t, "directory")
	s.swap(s.dir, "first", "second")
	s.nights(3)
	s.changeRoles()
	s.nights(2)

	s.swap(s.dir, "second", "first")
	require.Empty(t, s.nights(2))
	s.check(0)

	// The former master has its records of the second disk, and does not know of that exchange.
	s.changeRoles()
	require.NotRegexp(t, "vanished|were restored", s.nights(2))
	require.NotContains(t, s.run(0, s.onMaster("status")), "has lost backups")

	all := s.fulls(s.dir)
	lost := all[len(all)-2]
	s.deleteChain(s.dir, lost)
	require.Contains(t, s.nights(1), "vanished")
	require.Contains(t, s.check(1), "has lost backups of the chain "+lost)
}

func TestAReturningMasterRaisesNoAlarmAboutABucketThatWasReplaced(t *testing.T) {
	s := newTwoHostRotation(t, "bucket")
	s.nights(3)
	s.changeRoles()
	s.nights(1)
	s.run(0, "retire TARGET --discard --node-name b --data b/Data.fs -r b/repo")
	s.bucket.Delete(s.stored("")...)
	time.Sleep(time.Second) // a bucket's times have no fractions
	s.nights(2)

	s.changeRoles()
	require.NotRegexp(t, "vanished|were restored", s.nights(2))
	require.NotContains(t, s.run(0, s.onMaster("status")), "has lost backups")
}

func TestANewMasterReportsADiskThatWasEmptied(t *testing.T) {
	s := newTwoHostRotation(t, "directory")
	s.changeRoles()
	s.nights(2)
	s.loseTarget()
	require.Contains(t, s.nights(1), "is empty now")
	require.Contains(t, s.check(1), "was empty at")
}
