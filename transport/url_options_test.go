package transport_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
	"zodbrepl/transport"
)

func TestAnOptionIsNotTakenForAPartOfAPath(t *testing.T) {
	options := []string{"?patches=yes", "?keep-last=3&patches=yes", "?key=/k", "?keep-last=-1", "&keep-within=1y"}
	for _, option := range options {
		path := t.TempDir() + "/zodb" + option
		require.Contains(t, fault.Next(transport.CheckTarget(path)), "file:///path?", path)
		require.NoError(t, os.MkdirAll(path, 0o700))
		require.NoError(t, transport.CheckTarget(path), "it may have backups")
	}
	for _, url := range []string{"file:///mnt/zodb", "s3://backups/site", "sftp://bms2/zodb"} {
		require.ErrorIs(t, transport.CheckTarget(url+"&patches=yes"), fault.Usage)
		require.NoError(t, transport.CheckTarget(url+"%26patches=yes?keep-last=1&patches=yes"))
		require.ErrorIs(t, transport.CheckTarget(url+"&keep-last=-1"), fault.Usage)
		require.NoError(t, transport.CheckTarget(url+"&keep-out?keep-last=1&keep-daily=2"))
	}
	for _, url := range []string{"s3://backups/site", "sftp://bms2/zodb"} {
		require.NoError(t, transport.CheckTarget(transport.TargetName(url+"%26keep-last=-1")), "hints have that name")
	}
}
