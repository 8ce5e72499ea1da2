package main

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestANewTargetIsFilledAfterTheFirstEpochWasDeleted(t *testing.T) {
	s := newTwoHostRotation(t, "directory")
	s.changeRoles()
	s.nights(2)
	old, err := filepath.Glob("b/repo/log/00001-*")
	require.NoError(t, err)
	require.NotEmpty(t, old)
	for _, entry := range old {
		require.NoError(t, os.Remove(entry))
	}

	require.NoError(t, os.Mkdir("new", 0o750))
	s.run(0, "ship --node-name b -r b/repo --target new")
	s.requireCurrent("new")
}

func TestAPromotedHostBacksUpIfTheNewestChainCannotBeFetched(t *testing.T) {
	s := newTwoHostRotation(t, "directory")
	s.changeRoles()
	s.nights(2)
	require.NoError(t, errors.Join(os.RemoveAll("b/repo"), os.Mkdir("b/repo", 0o750)))
	locks, err := filepath.Glob("share/zodbrepl.ship-*.lock")
	require.NoError(t, err)
	for _, lock := range locks { // no shipment from there can begin
		require.NoError(t, errors.Join(os.Remove(lock), os.Mkdir(lock, 0o750)))
	}

	require.Contains(t, s.after(1, "backup -r b/repo --target share "+s.host("b")), "could not be copied")
	s.requireCurrent("b/repo")
}
