package ui

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/internal/text/plain"
)

var ErrNoAnswer = errors.New("no recovery point was chosen")

// ReadLine asks a question, and returns the line that is typed. A signal ends the wait. otherwise is the next step if
// the input ends.
func ReadLine(ctx context.Context, in *bufio.Reader, w io.Writer, question, otherwise string) (string, error) {
	plain.Fprintf(w, "%s ", question)
	line, err := Interruptible(ctx, func() (string, error) { return in.ReadString('\n') })
	if err != nil {
		fmt.Fprintln(w)
		return "", cmp.Or[error](ctx.Err(),
			fault.New(fault.Usage, "").Because(ErrNoAnswer).Keeping("nothing was written").Remedy("%s", otherwise))
	}
	return strings.TrimSpace(line), nil
}

// Interruptible returns the result of do, or the error of ctx if a signal arrives while do waits, as it does for a
// file that is a FIFO. do must be safe to abandon.
func Interruptible[T any](ctx context.Context, do func() (T, error)) (T, error) {
	return timeout.Get(ctx, timeout.Limit{}, do, nil)
}
