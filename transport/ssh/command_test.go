package ssh

import (
	"bufio"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestACommandCarriesOneSubsystem(t *testing.T) {
	conn, err := Dial(t.Context(), Host{Name: "bms2"}, Options{Command: "sh -c 'echo \"$@\"; exec cat' sh"})
	require.NoError(t, err)
	defer conn.Close()
	r, w, err := conn.OpenSubsystem("sftp")
	require.NoError(t, err)
	lines := bufio.NewReader(r)
	arguments, err := lines.ReadString('\n')
	require.NoError(t, err)
	require.Contains(t, arguments, "-oBatchMode=yes")
	require.Contains(t, arguments, " -s -- bms2 sftp")
	_, err = io.WriteString(w, "request\n")
	require.NoError(t, err)
	answer, err := lines.ReadString('\n')
	require.NoError(t, err)
	require.Equal(t, "request\n", answer)
	_, _, err = conn.OpenSubsystem("sftp")
	require.ErrorContains(t, err, "one subsystem")
	conn.Close()
	_, err = lines.ReadString('\n')
	require.Error(t, err)
	require.Eventually(t, func() bool { return conn.(*commandConn).exitCode() >= 0 }, time.Minute, time.Millisecond,
		"the command still runs")
}

// Close may come first, from a limit or a cancelled context: then no process is left behind.
func TestAClosedConnectionStartsNoCommand(t *testing.T) {
	conn, err := Dial(t.Context(), Host{Name: "bms2"}, Options{Command: "cat"})
	require.NoError(t, err)
	conn.Close()
	_, _, err = conn.OpenSubsystem("sftp")
	require.ErrorIs(t, err, ErrClosed)
	require.Nil(t, conn.(*commandConn).cmd)
}

func TestACommandThatCannotBeRunIsNamed(t *testing.T) {
	for command, says := range map[string]string{
		"/nowhere/ssh":     "/nowhere/ssh",
		"sh -c 'exit 127'": "exited with code 127", // it prints nothing
	} {
		conn, err := Dial(t.Context(), Host{Name: "bms2"}, Options{Command: command,
			Timing: Timing{Grace: time.Minute}}) // Explain waits that long for the exit code
		require.NoError(t, err)
		defer conn.Close()
		r, _, err := conn.OpenSubsystem("sftp")
		require.NoError(t, err, "the shell starts")
		_, err = io.ReadAll(r)
		require.NoError(t, err)
		err = conn.Explain(t.Context(), &LineError{Err: ErrClosed})
		require.ErrorContains(t, err, "--ssh-command cannot be run")
		require.ErrorContains(t, err, says)
	}
}
