package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
)

func TestACommandThatNeedsLinuxSaysSo(t *testing.T) {
	for _, c := range append(commands(), repozoCommand()) {
		require.NoError(t, worksOn("linux", c, 0))
	}
	require.NoError(t, worksOn("darwin", findCommand("recover"), 501))
	for _, err := range []error{worksOn("darwin", findCommand("backup"), 501),
		worksOn("darwin", findCommand("repozo"), 501),
		worksOn("darwin", findCommand("recover"), 0)} {
		require.ErrorIs(t, err, fault.Usage)
		require.ErrorContains(t, err, "only on Linux")
		require.NotEmpty(t, fault.Next(err))
	}
}
