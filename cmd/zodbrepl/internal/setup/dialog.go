package setup

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/fault"
)

// dialog asks the person who runs init.
type dialog struct {
	in  *bufio.Reader
	out io.Writer
}

// newDialog returns nil if no person is there to answer.
func newDialog(out *ui.Console) *dialog {
	if out.JSON || !ui.IsTerminal(os.Stdin) || !ui.IsTerminal(out.Stdout) {
		return nil
	}
	return &dialog{bufio.NewReader(os.Stdin), out.ResultWriter()}
}

// ask repeats a question until accept takes the answer. As in a shell, an answer may begin with ~.
func (d *dialog) ask(ctx context.Context, question string, accept func(answer string) error) error {
	for {
		answer, err := ui.ReadLine(ctx, d.in, d.out, question, "")
		if errors.Is(err, ui.ErrNoAnswer) {
			err = fault.New(fault.Usage, "init: the question was not answered")
		}
		if err != nil {
			return err
		}
		if answer, err = belowHome(unquoted(answer)); err == nil {
			err = accept(answer)
		}
		if err == nil {
			return nil
		}
		fmt.Fprintln(d.out, fault.Explain(err))
	}
}

// unquoted removes the quotes around a path, or the escapes of its spaces, which a shell would need.
func unquoted(answer string) string {
	for _, quote := range []string{"'", `"`} {
		if parts := strings.Split(answer, quote); len(parts) == 3 && parts[0] == "" && parts[2] == "" {
			return parts[1]
		}
	}
	return strings.ReplaceAll(answer, `\ `, " ")
}
