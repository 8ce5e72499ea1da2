package setup

import (
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheFirstBackupIsOverWhenEveryCopyIsKnownToHaveOne(t *testing.T) {
	const has = `"last_tid": "0000000000000001"`
	for copies, want := range map[string]string{
		``:                                    "waiting for the service",
		`{"copy": "repo"}, {"copy": "s3"}`:    "copying Data.fs (1 B) and the blobs to repo",
		`{` + has + `}, {"copy": "s3"}`:       "sending the backup to s3",
		`{` + has + `}, {"is_standby": true}`: "",
		`{` + has + `}, {"copy": "s3", "is_unknown": true, ` + has + `}`: "sending the backup to s3",
	} {
		var status nodeStatus
		require.NoError(t, json.Unmarshal([]byte(`{"size_bytes": 1, "copies": [`+copies+`]}`), &status))
		require.Equal(t, want, status.stage(false), copies)
	}
}

func TestProgressCountsWhatTheJobsHaveWritten(t *testing.T) {
	if _, err := os.Stat("/proc/thread-self/children"); err != nil {
		t.Skip("the kernel does not list children")
	}
	job := exec.CommandContext(t.Context(), "cat")
	in, err := job.StdinPipe()
	require.NoError(t, err)
	out, err := job.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, job.Start())
	defer job.Wait()
	defer in.Close()

	for _, size := range []int{2048, 1} { // the first write is counted before the second one begins
		_, err = in.Write(make([]byte, size))
		require.NoError(t, err)
		_, err = io.ReadFull(out, make([]byte, size))
		require.NoError(t, err)
	}
	require.Regexp(t, `^; 2(\.0)? KiB written`, writtenByJobs(os.Getpid()))
}
