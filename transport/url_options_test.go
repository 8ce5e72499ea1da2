package transport_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
	"zodbrepl/transport"
)

func TestAnOptionIsNotTakenForAPartOfAPath(t *testing.T) {
	for _, option := range []string{"?patches=yes", "?keep-last=3&patches=yes", "?key=/k"} {
		path := t.TempDir() + "/zodb" + option
		require.Contains(t, fault.Next(transport.CheckTarget(path)), "file:///path?", path)
		require.NoError(t, os.MkdirAll(path, 0o700))
		require.NoError(t, transport.CheckTarget(path), "it may have backups")
	}
	for _, url := range []string{"file:///mnt/zodb", "s3://backups/site", "sftp://bms2/zodb"} {
		require.ErrorIs(t, transport.CheckTarget(url+"&patches=yes"), fault.Usage)
		require.NoError(t, transport.CheckTarget(url+"%26patches=yes?keep-last=1&patches=yes"))
	}
}
