package setup

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"

	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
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

// hidden asks a question, and calls read, which can read lines that the terminal does not show.
func (d *dialog) hidden(ctx context.Context, question string, read func(line func() (string, error)) error) error {
	fd := int(os.Stdin.Fd())
	before, err := term.GetState(fd)
	if err != nil {
		return err
	}
	defer term.Restore(fd, before) // also after Ctrl-C, which abandons the read

	plain.Fprintf(d.out, "%s ", question)
	defer fmt.Fprintln(d.out)
	return read(func() (string, error) {
		line, err := ui.Interruptible(ctx, func() ([]byte, error) { return term.ReadPassword(fd) })
		if errors.Is(err, io.EOF) {
			err = fault.New(fault.Usage, "init: the question was not answered")
		}
		return strings.TrimSpace(string(line)), err
	})
}

// line asks for one line, which may be empty.
func (d *dialog) line(ctx context.Context, question string) (answer string, err error) {
	err = d.ask(ctx, question, func(typed string) error {
		answer = typed
		return nil
	})
	return answer, err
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
