// Package hook runs the operator's shell commands around an operation. A hook gets the result as JSON on standard
// input and in environment variables. When it exceeds its time limit or a signal arrives, all its processes are ended.
// Only the end of its output is kept, without passwords. Messages become notifications, so they have the name of a
// hook, and never its command line, which may contain a secret.
//
// A command makes one Runner for each database. An empty command line is no hook, so the calls need no conditions:
//
//	err := hooks.Before(ctx, "backup", o.Before)
//	if err == nil {
//		res, err = backup(ctx)
//		hooks.Follow(ctx, hook.Spec{Name: "after", Operation: "backup", Command: o.After, Result: res, Err: err})
//	}
package hook

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"
	"unicode"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/nodename"
	"zodbrepl/internal/text/plain"
	"zodbrepl/internal/text/strictjson"
)

// MaxOutput is the number of bytes that are kept of the end of a hook's output, and of each of its variables.
const MaxOutput = 4 << 10

// Runner runs the hooks of one database.
type Runner struct {
	Storage, Data, Repository string        // for the environment; each may be empty
	Timeout                   time.Duration // for each hook; 0: none
	Log                       *slog.Logger  // required by Follow
	Silent                    bool          // run no hook, as in a dry run

	// Grace is the time from SIGTERM to SIGKILL for a hook that does not end, and the time for which the output of a
	// process that a hook has left behind is read. The default is 2 s.
	Grace time.Duration
	// Farewell is the time that a hook has after an operation that a signal has ended. The default is 5 s: two such
	// hooks, each with its Grace, end before package supervise gives up on the process.
	Farewell time.Duration
}

// Spec is one run of a hook.
type Spec struct {
	Name      string // the option that has the command: "after", "on-failure"
	Operation string
	Command   string // for /bin/sh; "": nothing runs
	Result    any    // of the operation, as --json prints it; nil: none
	Err       error  // of the operation
}

// IsSilent reports whether the command runs no hooks and notifies nobody. That also holds for a command that a hook
// has started: a backup in a hook of backup would never end.
func (r *Runner) IsSilent() bool { return r.Silent || os.Getenv("ZODBREPL_HOOK") != "" }

// Before runs the hook before an operation, which must not start after an error.
func (r *Runner) Before(ctx context.Context, operation, command string) error {
	err := r.check(ctx, Spec{Name: "before", Operation: operation, Command: command})
	if err == nil {
		return nil
	}
	return fault.New(nil, "the command before %s failed", operation).Because(err).
		Keeping("nothing was done").Remedy("make that command succeed, then run zodbrepl %s again", operation)
}

// BeforeReplay runs the hook of a standby before increments are applied. None may be applied after an error.
func (r *Runner) BeforeReplay(ctx context.Context, command string) error {
	err := r.check(ctx, Spec{Name: "before-replay", Operation: "replay", Command: command})
	if err == nil {
		return nil
	}
	return fault.New(nil, "the command before a replay failed").Because(err).
		Keeping("nothing was applied").Remedy("make that command succeed; watch retries by itself")
}

// check runs a hook, and adds its output to its error.
func (r *Runner) check(ctx context.Context, s Spec) error {
	output, err := r.run(ctx, s)
	if err == nil || output == "" {
		return err
	}
	var lines []error // so that fault.Explain keeps them apart
	for line := range strings.SplitSeq(output, "\n") {
		lines = append(lines, errors.New(line))
	}
	return fmt.Errorf("%w: %w", err, errors.Join(lines...))
}

// Follow runs a hook after its operation, whose result stands, so it logs the error that it returns. A signal ends the
// hook. If a signal has ended the operation, the hook still runs, for at most Farewell.
func (r *Runner) Follow(ctx context.Context, s Spec) error {
	if s.Command == "" {
		return nil
	}
	if s.Err = fault.Stopped(ctx, s.Err); ctx.Err() != nil {
		var cancel context.CancelFunc
		ctx, cancel = clock.Within(context.WithoutCancel(ctx), cmp.Or(r.Farewell, 5*time.Second))
		defer cancel()
	}
	output, err := r.run(ctx, s)
	err = fault.Stopped(ctx, err)
	name := s.Name + " " + s.Operation
	if err != nil {
		r.Log.Warn("a hook has failed", "hook", name, "output", output, "err", err)
	} else if output != "" {
		r.Log.Info("a hook has finished", "hook", name, "output", output)
	}
	return err
}

// run runs the command, if there is one, and returns the end of its output.
func (r *Runner) run(ctx context.Context, s Spec) (output string, err error) {
	if s.Command == "" || r.IsSilent() {
		return "", nil
	}
	if r.Timeout != 0 {
		var cancel context.CancelFunc
		ctx, cancel = clock.Within(ctx, r.Timeout)
		defer cancel()
	}
	if s.Result == nil {
		s.Result = struct{}{}
	}
	result, err := json.MarshalIndent(strictjson.WithLists(s.Result), "", "  ")
	if err != nil {
		return "", err
	}
	var end tail
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", s.Command)
	cmd.Env = slices.Concat(os.Environ(), nodename.Variables(ctx), r.environment(s, result))
	cmd.Stdin = bytes.NewReader(result)
	cmd.Stdout, cmd.Stderr = &end, &end
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	signal := func(s syscall.Signal) error { return syscall.Kill(-cmd.Process.Pid, s) }
	cmd.Cancel, cmd.WaitDelay = func() error { return signal(syscall.SIGTERM) }, cmp.Or(r.Grace, 2*time.Second)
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

	output = end.String()
	for line := range strings.SplitSeq(s.Command, "\n") { // bash quotes the line that has a syntax error
		output = strings.ReplaceAll(output, "`"+line+"'", "`...'")
	}
	return plain.WithoutPassword(output), err
}

// environment returns the variables of the hook. Those of options are the ones that zodbrepl itself reads.
func (r *Runner) environment(s Spec, result []byte) (env []string) {
	add := func(name string, value any) {
		text := strings.ReplaceAll(fmt.Sprint(value), "\x00", "")
		env = append(env, "ZODBREPL_"+strings.ToUpper(name)+"="+text[:min(len(text), MaxOutput)])
	}
	add("hook", s.Name)
	add("operation", s.Operation)
	for option, value := range map[string]string{"storage": r.Storage, "data": r.Data, "repository": r.Repository} {
		if value != "" {
			add(option, value)
			if os.Getenv("ZODBREPL_"+strings.ToUpper(option)+"_FILE") != "" { // a zodbrepl in the hook refuses both
				add(option+"_file", "")
			}
		}
	}
	if s.Name == "before" {
		return env
	}
	add("exit_code", fault.ExitCode(s.Err))
	if s.Err != nil {
		add("error", fault.Explain(s.Err))
	}
	var values map[string]any
	d := json.NewDecoder(bytes.NewReader(result))
	d.UseNumber()
	_ = d.Decode(&values) // a list has no names
	for name, value := range values {
		switch value := value.(type) {
		case string:
			add("result_"+name, harmless(name, value))
		case json.Number, bool:
			add("result_"+name, value)
		}
	}
	return env
}

// harmless returns a text of the result so that a hook may print it, or put it into the header of a mail. A path
// without control characters stays as it is, and the two keys whose lines are our own keep them.
func harmless(key, text string) string {
	switch {
	case !strings.ContainsFunc(text, func(r rune) bool {
		return unicode.In(r, unicode.Cc, unicode.Zl, unicode.Zp, unicode.Bidi_Control)
	}):
		return text
	case key == "text" || key == "next":
		return plain.Lines(text)
	}
	return plain.Line(text)
}
