package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
	"zodbrepl/restore/standby"
	"zodbrepl/transport"
)

// hookable are the commands that the operator may surround with commands of his own.
var hookable = []string{"backup", "ship", "promote", "handover", "rejoin", "recover"}

// Tests change these time limits.
var (
	// hookGrace is the time from SIGTERM to SIGKILL for a hook that does not end, and the time for which the output of
	// a process that a hook has left behind is read.
	hookGrace = 2 * time.Second
	// hookFarewell is the time that a hook has after an operation that a signal has ended. Two of them, each with its
	// hookGrace, end within signalGrace.
	hookFarewell = 5 * time.Second
)

// hookOutput is the number of bytes that are kept of the end of a hook's output, and of each of its variables.
const hookOutput = 4 << 10

// hookSettings gives each hook a setting of its own: before-backup is the option --before of backup.
func hookSettings() (all []setting) {
	for _, moment := range []string{"before", "after"} {
		for _, command := range hookable {
			s := setting{name: moment + "-" + command, options: command + ":" + moment}
			if s.name == "after-promote" {
				s.options += " watch" // which becomes the master by a handover
			}
			all = append(all, s)
		}
	}
	some := strings.Join(hookable, " ") + " watch"
	return append(all, setting{"before-replay", "watch", nil},
		setting{"after-replay", "watch", nil}, setting{"on-failure", some, nil},
		setting{"hook-timeout", some + " verify drill prune", nil})
}

func hookFlags(command string) []cli.Flag {
	text := func(name, usage string) cli.Flag { return &cli.StringFlag{Name: name, Usage: usage} }
	var own []cli.Flag
	switch {
	case slices.Contains(hookable, command):
		own = []cli.Flag{text("before", "first run the shell `COMMAND`; if it fails, do nothing"),
			text("after", "run the shell `COMMAND` at the end, also after a failure")}
	case command == "watch":
		own = []cli.Flag{text("before-replay",
			"first run the shell `COMMAND` when increments are to be applied; if it fails, apply none"),
			text("after-replay", "run the shell `COMMAND` when increments are applied"),
			text("after-promote", "run the shell `COMMAND` when this node has become the master by a handover")}
	}
	if own != nil {
		own = append(own, text("on-failure", "run the shell `COMMAND` after a failure"))
	}
	if own = append(own, notificationFlags(command)...); own == nil {
		return nil
	}
	return append(own, &cli.DurationFlag{Name: "hook-timeout", Value: time.Minute,
		Usage: "end each of these commands after `TIME`; 0 means never"})
}

// hook is a run of a command of the operator.
type hook struct {
	option    string // that has the command
	operation string
	result    any   // of the operation, as --json prints it; nil: none
	err       error // of the operation
}

// withHooks runs an action between the hooks of its command.
func withHooks(c *cli.Context, action cli.ActionFunc) error {
	name, end := c.Command.Name, announce(c)
	output, err := hook{option: "before", operation: name}.run(c.Context, c)
	if err != nil {
		if output != "" {
			err = fmt.Errorf("%w: %s", err, output)
		}
		line := transport.WithoutPassword(c.String("before"))
		err = fault.New(nil, "the command before %s failed: %s", name, line).Because(err).
			Keeping("nothing was done").Remedy("make that command succeed, then run zodbrepl %s again", name)
	} else {
		err = action(c)
		if !c.Bool("live") { // that one runs it after each increment
			hook{"after", name, c.App.Metadata["result"], err}.follow(c)
		}
	}
	countFailure(c, err)
	// If another backup or ship is at work, the next run from cron follows.
	busy := fault.ExitCode(err) == 75 && (name == "backup" || name == "ship")
	if err != nil && !busy {
		hook{"on-failure", name, c.App.Metadata["result"], err}.follow(c)
	}
	end(err)
	return err
}

// follow runs a hook after its operation, whose result stands, so it logs the error that it returns. A signal ends the
// hook. One that has ended the operation before leaves the hook a short time.
func (h hook) follow(c *cli.Context) error {
	ctx := c.Context
	if ctx.Err() != nil {
		var cancel context.CancelFunc
		ctx, cancel = within(context.WithoutCancel(ctx), hookFarewell)
		defer cancel()
	}
	output, err := h.run(ctx, c)
	err = stopped(ctx, err)
	log, name, line := logger(c), h.option+" "+h.operation, transport.WithoutPassword(c.String(h.option))
	if err != nil {
		log.Warn("a hook has failed", "hook", name, "command", line, "output", output, "err", err)
	} else if output != "" {
		log.Info("a hook has ended", "hook", name, "command", line, "output", output)
	}
	return err
}

// isSilent reports whether a command has no hooks and notifies nobody: a plan does not, nor a command that a hook has
// started. A backup in a hook of backup would never end.
func isSilent(c *cli.Context) bool {
	return os.Getenv("ZODBREPL_HOOK") != "" || c.Bool("dry-run") || c.Bool("cancel")
}

// run runs the command, if there is one, and returns the end of its output.
func (h hook) run(ctx context.Context, c *cli.Context) (output string, err error) {
	line := c.String(h.option)
	if line == "" || isSilent(c) {
		return "", nil
	}
	if limit := c.Duration("hook-timeout"); limit != 0 {
		var cancel context.CancelFunc
		ctx, cancel = within(ctx, limit)
		defer cancel()
	}
	result, err := json.MarshalIndent(withLists(cmp.Or(h.result, any(struct{}{}))), "", "  ")
	if err != nil {
		return "", err
	}
	var end tail
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", line)
	cmd.Env, cmd.Stdin = append(os.Environ(), h.environment(c, result)...), bytes.NewReader(result)
	cmd.Stdout, cmd.Stderr = &end, &end
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	signal := func(s syscall.Signal) error { return syscall.Kill(-cmd.Process.Pid, s) }
	cmd.Cancel, cmd.WaitDelay = func() error { return signal(syscall.SIGTERM) }, hookGrace
	switch err = cmd.Run(); {
	case err != nil && ctx.Err() != nil:
		if cmd.Process != nil {
			_ = signal(syscall.SIGKILL) // what has ignored SIGTERM
		}
		if err = ctx.Err(); errors.Is(err, context.DeadlineExceeded) {
			err = context.Cause(ctx)
		}
	case errors.Is(err, exec.ErrWaitDelay): // it has left a process behind, such as a server
		err = nil
	}
	return transport.WithoutPassword(end.String()), err
}

// within returns a context that ends after the time limit, and names it.
func within(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, limit, fmt.Errorf("it did not end within %s", limit))
}

// environment returns the variables of the hook. Those of options are the ones that zodbrepl itself reads.
func (h hook) environment(c *cli.Context, result []byte) (env []string) {
	add := func(name string, value any) {
		text := strings.ReplaceAll(fmt.Sprint(value), "\x00", "")
		env = append(env, "ZODBREPL_"+strings.ToUpper(name)+"="+text[:min(len(text), hookOutput)])
	}
	add("hook", h.option)
	add("operation", h.operation)
	for _, option := range []string{"storage", "data", "repository"} {
		if value := c.String(option); value != "" {
			add(option, value)
		}
	}
	if h.option == "before" {
		return env
	}
	add("exit_code", fault.ExitCode(h.err))
	if h.err != nil {
		add("error", fault.Explain(stopped(c.Context, h.err)))
	}
	var values map[string]any
	d := json.NewDecoder(bytes.NewReader(result))
	d.UseNumber()
	_ = d.Decode(&values) // a list has no names
	for name, value := range values {
		switch value.(type) {
		case string, json.Number, bool:
			add("result_"+name, value)
		}
	}
	return env
}

// tail keeps the end of what is written to it.
type tail struct {
	end []byte
	cut int
}

func (t *tail) Write(p []byte) (int, error) {
	t.end = append(t.end, p[max(0, len(p)-hookOutput):]...)
	if over := len(t.end) - hookOutput; over > 0 {
		t.end = append(t.end[:0], t.end[over:]...)
	}
	t.cut += len(p)
	return len(p), nil
}

func (t *tail) String() string {
	text := strings.TrimSpace(string(t.end))
	if n := t.cut - len(t.end); n > 0 {
		text = fmt.Sprintf("(%d bytes before this) %s", n, text)
	}
	return text
}

// beforeReplay runs the hook of watch before increments are applied. It is asked again at the next poll.
func beforeReplay(c *cli.Context) func(context.Context) error {
	if c.String("before-replay") == "" {
		return nil
	}
	return func(ctx context.Context) error {
		output, err := hook{option: "before-replay", operation: "replay"}.run(ctx, c)
		if err == nil {
			return nil
		}
		if output != "" {
			err = fmt.Errorf("%w: %s", err, output)
		}
		return fault.New(nil, "the command before a replay failed: %s", transport.WithoutPassword(
			c.String("before-replay"))).Because(err).Keeping("nothing was applied").
			Remedy("make that command succeed; watch tries again")
	}
}

// trail runs the hooks of a service, which does not wait for them. Of those that come while one runs, only the last
// one follows.
type trail struct {
	next  chan hook
	ended chan struct{}
}

func newTrail(c *cli.Context) trail {
	t := trail{make(chan hook, 1), make(chan struct{})}
	go func() {
		defer close(t.ended)
		for h := range t.next {
			h.follow(c)
		}
	}()
	return t
}

// add has one caller at a time.
func (t trail) add(h hook) {
	select {
	case <-t.next:
	default:
	}
	t.next <- h
}

// end waits for the last run.
func (t trail) end() {
	close(t.next)
	<-t.ended
}

// replayed runs the hook of watch for what is applied.
type replayed struct {
	standby.Observer
	trail
}

// Applied implements standby.Observer.
func (r replayed) Applied(st node.State, increments int, bytes int64) {
	r.Observer.Applied(st, increments, bytes)
	if increments > 0 { // else it is of a live backup: that would be as often as the master commits
		r.add(hook{option: "after-replay", operation: "replay", result: st.Applied})
	}
}
