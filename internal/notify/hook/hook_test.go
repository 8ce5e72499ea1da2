package hook

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
)

// newRunner returns a Runner whose hooks run in an empty directory, and its log.
func newRunner(t *testing.T) (*Runner, *bytes.Buffer) {
	t.Chdir(t.TempDir())
	var log bytes.Buffer
	return &Runner{Data: "Data.fs", Log: slog.New(slog.NewTextHandler(&log, nil)), Grace: time.Minute,
		Farewell: time.Minute}, &log
}

func read(t *testing.T, name string) string {
	b, err := os.ReadFile(name)
	require.NoError(t, err)
	return string(b)
}

func TestAHookGetsTheResultAndTheError(t *testing.T) {
	r, _ := newRunner(t)
	result := struct {
		Bytes int64    `json:"bytes"`
		Files []string `json:"files"`
	}{Bytes: 1 << 60}
	require.NoError(t, r.Follow(t.Context(), Spec{Name: "after", Operation: "backup", Result: result,
		Command: "cat >in; env >env", Err: fault.New(fault.Gap, "missing")}))
	require.JSONEq(t, `{"bytes": 1152921504606846976, "files": []}`, read(t, "in"))
	for _, variable := range []string{"HOOK=after", "OPERATION=backup", "DATA=Data.fs", "EXIT_CODE=6", "ERROR=missing",
		"RESULT_BYTES=1152921504606846976"} {
		require.Contains(t, read(t, "env"), "ZODBREPL_"+variable+"\n")
	}
	require.NoError(t, r.Before(t.Context(), "backup", "env >env"))
	require.NotContains(t, read(t, "env"), "ZODBREPL_EXIT_CODE")
	require.NotContains(t, read(t, "env"), "ZODBREPL_STORAGE")
}

func TestAHookThatPrintsMegabytesDoesNotFillTheLog(t *testing.T) {
	r, log := newRunner(t)
	const command = "yes | head -c 3000000; echo the 'en'd; exit 1"
	require.Error(t, r.Follow(t.Context(), Spec{Command: command}))
	for _, text := range []string{log.String(), r.Before(t.Context(), "backup", command).Error(),
		r.BeforeReplay(t.Context(), command).Error()} {
		require.Contains(t, text, "the end")
		require.Less(t, len(text), 2*MaxOutput)
	}
}

func TestASilentRunnerRunsNothing(t *testing.T) {
	r, _ := newRunner(t)
	r.Silent = true
	require.NoError(t, r.Before(t.Context(), "backup", "false"))
	r.Silent = false
	require.Error(t, r.Before(t.Context(), "backup", "false"))
	t.Setenv("ZODBREPL_HOOK", "after")
	require.NoError(t, r.Before(t.Context(), "backup", "false"))
}

func TestAHookThatIgnoresItsTimeoutIsKilled(t *testing.T) {
	r, _ := newRunner(t)
	r.Timeout, r.Grace = 50*time.Millisecond, time.Millisecond
	require.ErrorContains(t, r.Before(t.Context(), "backup", "trap '' TERM; sleep 600"), "timed out after 50ms")
}

// The processes of the hook hold a pipe open until they end.
func TestASignalEndsAHookWithAllItsProcesses(t *testing.T) {
	r, _ := newRunner(t)
	require.NoError(t, syscall.Mkfifo("pipe", 0o600))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error)
	go func() { ended <- r.Before(ctx, "backup", "sleep 600 >pipe & wait") }()
	pipe, err := os.Open("pipe") // it waits for the hook
	require.NoError(t, err)
	defer pipe.Close()
	cancel()
	stopped := <-ended
	require.ErrorIs(t, stopped, context.Canceled)
	_, err = io.ReadAll(pipe)
	require.NoError(t, err)

	require.NoError(t, r.Follow(ctx, Spec{Command: `echo "$ZODBREPL_ERROR" >failed`, Err: stopped}))
	require.Contains(t, read(t, "failed"), "stopped by a signal")
}

func TestATrailRunsOnlyTheLastOfTheHooksThatWait(t *testing.T) {
	r, _ := newRunner(t)
	require.NoError(t, syscall.Mkfifo("pipe", 0o600))
	trail := r.Trail(t.Context())
	trail.Add(Spec{Command: "cat pipe; echo 1 >>order"})
	pipe, err := os.OpenFile("pipe", os.O_WRONLY, 0) // it waits for the hook
	require.NoError(t, err)
	trail.Add(Spec{Command: "echo 2 >>order"})
	trail.Add(Spec{Command: "echo 3 >>order"})
	require.NoError(t, pipe.Close())
	trail.End()
	require.Equal(t, "1\n3\n", read(t, "order"))
}

func TestForeignTextBeginsNoLineOfAVariable(t *testing.T) {
	r, _ := newRunner(t)
	const forged = "x\nBcc: forged\x1b[2J"
	result := map[string]string{"summary": forged, "text": "two\nlines\x1b", "file": "/srv/a\u00a0b"}
	require.NoError(t, r.Follow(t.Context(), Spec{Name: "after", Operation: "backup", Result: result,
		Command: "env >env", Err: fault.New(nil, "%s", forged)}))
	for _, variable := range []string{`ERROR=x\x0aBcc: forged\x1b[2J`, `RESULT_SUMMARY=x\x0aBcc: forged\x1b[2J`,
		"RESULT_TEXT=two\nlines" + `\x1b`, "RESULT_FILE=/srv/a\u00a0b"} {
		require.Contains(t, read(t, "env"), "ZODBREPL_"+variable+"\n")
	}
}

// Errors and warnings become notifications.
func TestNoMessageHasTheCommandLineOfAHook(t *testing.T) {
	r, log := newRunner(t)
	for _, command := range []string{
		": -u admin:hunter2; echo denied; exit 7",
		"true\n: hunter2; printf '%s%s\\n' 'denied: `' \"$(cat line)'\"; exit 7", // as bash quotes a syntax error
	} {
		_, line, _ := strings.Cut(command, "\n")
		require.NoError(t, os.WriteFile("line", []byte(line), 0o600))
		log.Reset()
		require.Error(t, r.Follow(t.Context(), Spec{Name: "after", Operation: "backup", Command: command}))

		for name, message := range map[string]string{
			"after backup":    log.String(),
			"before backup":   fault.Explain(r.Before(t.Context(), "backup", command)),
			"before a replay": fault.Explain(r.BeforeReplay(t.Context(), command)),
		} {
			require.Contains(t, message, name)
			require.Contains(t, message, "denied")
			require.NotContains(t, message, "hunter2")
		}
	}
}
