package main

import (
	"os"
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
	s.master, s.standby = "a", "b"
	s.data, s.blobs = "a/Data.fs", "a/blobs"
	return s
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
