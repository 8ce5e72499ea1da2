package service

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// A record counts only while its process runs, so no sample can have one. A process of release 1.2.0 runs beside the
// new commands until it is restarted.
func TestTheRecordOfAReleasedProcessIsRead(t *testing.T) {
	const stored = `{"command":"run","pid":7,"config":"/etc/z.yaml","storage":"main","settings":{"from":"1f"},` +
		`"paused":true,"job_problem":{"text":"failed","remedy":"repeat","ended":true,"busy":true},"alarm":"late"}   `
	data := filepath.Join(t.TempDir(), "Data.fs")
	require.NoError(t, os.WriteFile(data+".zodbrepl-service", []byte(stored), 0o644))
	holder, err := os.Open(data + ".zodbrepl-service")
	require.NoError(t, err)
	defer holder.Close()
	require.NoError(t, unix.Flock(int(holder.Fd()), unix.LOCK_EX))

	got, err := Read(data)
	require.NoError(t, err)
	require.Equal(t, Record{Command: Command, PID: 7, Config: "/etc/z.yaml", Storage: "main",
		Settings: map[string]string{"from": "1f"}, IsPaused: true, Alarm: "late",
		Problem: Problem{Text: "failed", Next: "repeat", HasEnded: true, IsBusy: true}}, got)
}
