package main

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures/fixturetest"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
)

// The processes of the hook hold a pipe open until they end.
func TestSIGTERMEndsAHookWithAllItsProcesses(t *testing.T) {
	data := fixturetest.Copy(t, "blobs-lawn.fs")
	for hook, code := range map[string]int{"--before": 1, "--after": 0} {
		t.Run(hook, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			pipe, failed := filepath.Join(dir, "pipe"), filepath.Join(dir, "failed")
			require.NoError(t, syscall.Mkfifo(pipe, 0o600))
			p := start(t, "backup", "-f", data, "-r", t.TempDir(), "--no-blobs",
				hook, "{ echo; sleep 600; } >"+pipe+" & wait", "--hook-timeout", "0",
				"--on-failure", `echo "$ZODBREPL_ERROR" >`+failed)
			hold, err := os.OpenFile(pipe, os.O_RDONLY|syscall.O_NONBLOCK, 0)
			require.NoError(t, err)
			defer hold.Close()
			until(t, "the hook runs", func() bool { n, _ := hold.Read(make([]byte, 1)); return n == 1 })

			got := p.stop(t, syscall.SIGTERM)
			require.Equal(t, code, got, p.stderr.String())
			require.Contains(t, p.stderr.String(), "stopped by a signal")
			require.NoError(t, hold.SetReadDeadline(time.Now().Add(patience)))
			_, err = io.ReadAll(hold)
			require.NoError(t, err)
			if code != 0 {
				text, err := os.ReadFile(failed)
				require.NoError(t, err, "the command for a failure runs also after a signal")
				require.Contains(t, string(text), "stopped by a signal")
			}
		})
	}
}

func TestABackupThatFindsAnotherRunAtWorkIsNoFailure(t *testing.T) {
	data, repo, failed := fixturetest.Copy(t, "blobs-lawn.fs"), t.TempDir(), filepath.Join(t.TempDir(), "failed")
	lock, err := repository.Lock(t.Context(), backend.Dir(repo))
	require.NoError(t, err)
	defer lock.Close()
	var out, errs bytes.Buffer
	code := run([]string{"zodbrepl", "backup", "-f", data, "-r", repo, "--on-failure", "touch " + failed}, &out, &errs)
	require.Equal(t, 75, code, errs.String())
	require.NoFileExists(t, failed)
}
