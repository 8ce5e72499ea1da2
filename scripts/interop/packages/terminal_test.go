//go:build interop

package packages

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
	"zodbrepl/scripts/interop/machine"
)

// answers has what an operator types, by a part of the question.
type answers map[string]func(*machine.Machine) string

// longestDialog outlasts the first backup and the trial recovery of init.
const longestDialog = 10 * time.Minute

// atTerminal runs a command of root at a terminal, and answers its questions. Any other question fails the test.
func (s *site) atTerminal(m *machine.Machine, command string) (code int, output string) {
	cmd := s.command(m, "root", "exec script -qefE never -c "+fault.Quote(command)+" /dev/null")
	keyboard, err := cmd.StdinPipe()
	require.NoError(s.t, err)
	screen, err := cmd.StdoutPipe()
	require.NoError(s.t, err)
	require.NoError(s.t, cmd.Start())
	ctx, cancel := context.WithTimeout(s.t.Context(), longestDialog)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = screen.Close() })

	answered := 0 // the length of the output at the last answer
	for chunk := make([]byte, 4096); ; {
		n, err := screen.Read(chunk)
		if err != nil {
			break
		}
		output += string(chunk[:n])
		for question, answer := range s.answers {
			if strings.Contains(output[answered:], question) {
				answered = len(output)
				_, err := fmt.Fprintln(keyboard, answer(m))
				require.NoError(s.t, err)
			}
		}
	}
	require.NoError(s.t, ctx.Err(), "on %s, this does not end: %s\n%s", m.Name, command, output)
	_ = cmd.Wait() // the exit code is the result
	return cmd.ProcessState.ExitCode(), output
}
