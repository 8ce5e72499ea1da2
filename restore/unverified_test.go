package restore_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
)

func TestAnUnverifiedRecoveryHasItsBlobsAndNeverPassesForSound(t *testing.T) {
	p := restoretest.NewPair(t)
	p.Codec = "gzip"
	p.StepBlobs(900)
	delta := p.StepBlobs(901).File
	want := restoretest.Read(t, p.G.Path())
	p.Step(1)
	restoretest.Change(t, p.Repo.Path(delta), func(b []byte) []byte { b[len(b)-5] ^= 1; return b }) // its CRC
	o := restore.RecoverOptions{Source: p.Repo, Output: filepath.Join(t.TempDir(), "Data.fs"), Discard: true,
		Blobs: restore.BlobOptions{Directory: t.TempDir()}}
	_, err := restore.Recover(t.Context(), o)
	require.Contains(t, fault.Next(err), "--unverified")
	require.NoFileExists(t, o.Output)

	o.Unverified = true
	_, err = restore.Recover(t.Context(), o)
	require.ErrorIs(t, err, fault.Corrupt)
	got := restoretest.Read(t, o.Output)
	restoretest.RequireSame(t, want[:len(got)], got)
	require.NotEmpty(t, restoretest.NamedBlobs(t, o.Output))
	restoretest.RequireBlobs(t, o.Output, o.Blobs.Directory)
	_, err = restore.MayStart(t.Context(), o.Output, "", noCopies)
	require.ErrorContains(t, err, "is known to be damaged")

	require.NoError(t, os.WriteFile(o.Output+".tmp", nil, 0o600)) // a server has run on it
	p.Grow(1)
	want = restoretest.Read(t, p.G.Path())
	require.NoError(t, os.WriteFile(o.Output, want, 0o600))
	_, err = restore.MayStart(t.Context(), o.Output, "", noCopies)
	require.NoError(t, err)
	want = want[:len(got)/2] // without the damaged delta
	require.NoError(t, os.WriteFile(o.Output, want, 0o600))
	_, err = restore.Recover(t.Context(), o)
	require.Contains(t, fault.Next(err), "new path")
	restoretest.RequireSame(t, want, restoretest.Read(t, o.Output))
}
