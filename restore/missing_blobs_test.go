package restore_test

import (
	"context"
	"log/slog"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
)

func noCopies() ([]backend.Source, error) { return nil, nil }

func TestNoServerStartsAfterAnInterruptedRecoveryOfBlobs(t *testing.T) {
	p := restoretest.NewPair(t)
	p.StepBlobs(900)
	p.StepBlobs(901, 902)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	interrupt := func(done, _, _ int64) {
		if done > 0 {
			cancel()
		}
	}
	o := restore.RecoverOptions{Source: p.Repo,
		Blobs: restore.BlobOptions{Directory: t.TempDir(), Progress: interrupt}}
	_, err := restore.Recover(ctx, o)
	require.ErrorIs(t, err, context.Canceled)
	_, err = restore.MayStart(t.Context(), p.G.Path(), o.Blobs.Directory, noCopies)
	require.ErrorContains(t, err, "is incomplete")
	_, err = restore.Recover(t.Context(), o)
	require.NoError(t, err)
	_, err = restore.MayStart(t.Context(), p.G.Path(), o.Blobs.Directory, noCopies)
	require.NoError(t, err)
}

func TestNoBackupGivesUpBlobsThatAreBeingRecovered(t *testing.T) {
	s := newBlobSite(t)
	s.commit(5001, 5002)
	s.backup()
	require.NoError(t, os.RemoveAll(s.blobs))

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ctx = crashpoint.With(ctx, func(point string) {
		if point != "blobs copied" {
			return
		}
		backup := incremental.BackupOptions{Data: s.G.Path(), Repository: backend.Dir(t.TempDir()),
			Blobs: incremental.BlobOptions{Directory: s.blobs, SkipMissing: true}}
		_, err := incremental.Backup(t.Context(), backup)
		require.ErrorIs(t, err, fault.Corrupt)
		require.ErrorContains(t, err, "is incomplete")
		cancel()
	})
	o := restore.RecoverOptions{Source: s.Repo, Blobs: restore.BlobOptions{Directory: s.blobs}}
	_, err := restore.Recover(ctx, o)
	require.ErrorIs(t, err, context.Canceled)

	_, err = restore.Recover(t.Context(), o)
	require.NoError(t, err)
	o.Blobs.Deep = true
	o.Blobs.Progress = func(_, _, _ int64) { assert.NoError(t, blob.CheckComplete(s.blobs), "nothing is missing") }
	_, err = restore.Recover(t.Context(), o)
	require.NoError(t, err)
}

func TestAResumedRecoveryKnowsItsBlobDirectory(t *testing.T) {
	s := newBlobSite(t)
	s.history()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ctx = crashpoint.With(ctx, func(point string) {
		if point == "blob named" {
			cancel()
		}
	})
	log := &restoretest.Records{}
	o := restore.RecoverOptions{Source: s.Repo, Output: s.out, Log: slog.New(log),
		Blobs: restore.BlobOptions{Directory: s.dir}}
	_, err := restore.Recover(ctx, o)
	require.ErrorIs(t, err, context.Canceled)
	require.NotEmpty(t, blobFiles(t, s.dir))

	_, err = restore.Recover(t.Context(), o)
	require.NoError(t, err)
	require.Zero(t, log.Count("the blob directory has blobs already"))
	require.NoError(t, blob.CheckComplete(s.dir))
	s.exact()
}
