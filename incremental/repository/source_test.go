package repository

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/history"
)

// After a promotion the last increment is of the old master's file, which a server on this host may still have open.
func TestTheFileOfAnotherNodeIsNotTheSourceOfADataFs(t *testing.T) {
	host, err := os.Hostname()
	require.NoError(t, err)
	of := func(host, path string) history.Record {
		return history.Record{Entry: &history.Entry{Host: host, Path: path,
			Data: &history.Data{Source: &history.Source{Inode: 7}}}}
	}
	require.EqualValues(t, 7, SourceOf(t.Context(), of(host, "/a/Data.fs"), "/a/Data.fs").Inode)
	require.Zero(t, SourceOf(t.Context(), of(host, "/a/Data.fs"), "/b/Data.fs").Inode)
	require.Zero(t, SourceOf(t.Context(), of(host+"2", "/a/Data.fs"), "/a/Data.fs").Inode)
}
