package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
)

func (s *rotation) follow() { s.run(0, "watch --once --from share "+s.host(s.standby)) }

// newSecondFailover has promoted b and then a, which has made no backup since.
func newSecondFailover(t *testing.T) *rotation {
	s := newTwoHostRotation(t, "directory")
	s.changeRoles()
	s.nights(1)

	s.follow()
	s.run(0, "promote "+s.host("a"))
	s.swapRoles()
	return s
}

func TestAReturningMasterMissesAChainThatHasJustVanished(t *testing.T) {
	for _, kind := range []string{"bucket", "directory"} {
		t.Run(kind, func(t *testing.T) {
			s := newTwoHostRotation(t, kind)
			lost := s.fulls("a/repo")[0]
			s.nights(3)
			s.changeRoles()
			s.nights(2)
			if kind == "bucket" {
				s.bucket.Delete(s.stored(lost + "|log/00001-0000000001$")...)
			} else {
				s.deleteChain(s.dir, lost)
			}

			s.changeRoles()
			require.Contains(t, s.nights(2), "vanished")
			require.Contains(t, s.check(1), "has lost backups of the chain "+lost)
		})
	}
}

func TestAReturningMasterKnowsACloneOfItsDiskByTheFileSystem(t *testing.T) {
	s := newTwoHostRotation(t, "directory")
	s.mount(s.dir)
	clone, err := exec.Command("cp", "-a", s.dir, filepath.Join(s.shelf, "clone")).CombinedOutput()
	require.NoError(t, err, "%s", clone)
	s.nights(3)
	s.changeRoles()
	s.nights(1)
	s.swap(s.dir, "first", "clone")
	s.mount(s.dir)
	s.nights(2)

	s.changeRoles()
	require.NotContains(t, s.nights(2), "vanished")
	require.NotContains(t, s.run(0, s.onMaster("status")), "has lost backups")
}

func TestAFormerMasterThatDoesNotFollowIsMissed(t *testing.T) {
	require.Contains(t, newSecondFailover(t).nights(1), "the former master does not follow yet")
}

func TestAFormerMasterThatFollowsUnderAnotherIDIsNotMissed(t *testing.T) {
	s := newSecondFailover(t)
	s.standby = "c"
	require.NoError(t, os.Rename("b", "c"))
	s.run(0, "backup "+s.host("a")+" -r a/repo --target WRITE")
	s.run(0, "rejoin --from WRITE "+s.host("c"))
	s.follow()
	require.NotContains(t, s.nights(1), "the former master")
}

func TestAReturningMasterForgetsItsWarningsAboutStandbys(t *testing.T) {
	s := newTwoHostRotation(t, "directory")
	s.reportGap()
	require.Contains(t, s.nights(1), "a standby does not follow")
	s.changeRoles()
	s.nights(1)
	s.changeRoles()
	printed := s.nights(1)

	s.follow()
	require.NotContains(t, printed+s.nights(1), "a standby follows again")
}

// reportGap makes the status of the standby say that it cannot follow.
func (s *rotation) reportGap() {
	share := backend.Dir("share")
	statuses, _, err := repository.ReadStandbyStatuses(s.t.Context(), share)
	require.NoError(s.t, err)
	require.Len(s.t, statuses, 1)
	statuses[0].Condition = "gap"
	require.NoError(s.t, repository.WriteStandbyStatus(s.t.Context(), share, statuses[0]))
}
