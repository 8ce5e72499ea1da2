package main

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestVerifyReportsThatTheFilesOfThisHostAreGone(t *testing.T) {
	s := newOffsite(t, "directory")
	s.backup()
	s.run(0, "watch --once B --from READ --node-name b")
	without := func(path, command string) string {
		require.NoError(t, os.Rename(path, "away"))
		defer func() { require.NoError(t, os.Rename("away", path)) }()
		return s.run(1, command)
	}
	for dir, settings := range map[string]string{"a": "", "b": "from: READ\nnode-name: b"} {
		s.data, s.blobs = dir+"/Data.fs", dir+"/blobs"
		s.configure(settings)
		for _, command := range []string{"verify", "verify --quick"} {
			require.Empty(t, s.run(0, command))
			require.Regexp(t, `data +unexamined .*Data.fs does not exist`, without(s.data, command))
			require.Regexp(t, `blobs +unexamined `, without(s.blobs, command))
			require.Contains(t, without(dir, command), "Data.fs")
		}
	}
}

func TestVerifyIsSilentOnAHostThatHasNoDataFS(t *testing.T) {
	s := newOffsite(t, "directory")
	s.backup()
	s.configure("node-name: archive")
	for _, path := range []string{s.data, s.blobs} {
		require.NoError(t, os.RemoveAll(path))
		require.Empty(t, s.run(0, "verify"))
	}
}
