package main

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAStandbyInACascadeFollowsARollback(t *testing.T) {
	s := newBadDay(t, "directory")
	require.NoError(t, os.Mkdir("far", 0o750))
	require.NoError(t, os.Mkdir("c", 0o750))
	forward := func() string {
		s.run(0, "ship -r READ --target far")
		return s.run(0, "watch --once --from far --data c/Data.fs --blobs c/blobs --node-name c")
	}
	forward()

	s.run(0, s.undo())
	s.upload(20, "after the rollback")
	s.run(0, "backup")
	require.Contains(t, forward(), "followed a rollback")
	require.True(t, same(t, s.data, "c/Data.fs"))
	require.FileExists(t, "c/Data.fs.diverged-"+s.good.String())
}
