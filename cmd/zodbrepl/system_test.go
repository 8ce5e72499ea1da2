package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/internal/fault"
)

func TestACommandThatNeedsLinuxSaysSo(t *testing.T) {
	for _, c := range append(commands(), repozoCommand()) {
		require.NoError(t, app.WorksOn("linux", c, 0))
	}
	require.NoError(t, app.WorksOn("darwin", app.FindCommand("recover"), 501))
	for _, err := range []error{app.WorksOn("darwin", app.FindCommand("backup"), 501),
		app.WorksOn("darwin", app.FindCommand("repozo"), 501),
		app.WorksOn("darwin", app.FindCommand("recover"), 0)} {
		require.ErrorIs(t, err, fault.Usage)
		require.ErrorContains(t, err, "only on Linux")
		require.NotEmpty(t, fault.Next(err))
	}
}
