package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// command returns a run of the binary that sees neither the environment nor the configuration of this host. Leading
// arguments of the form NAME=value are variables, as in a shell.
func (e *extractor) command(ctx context.Context, args ...string) *exec.Cmd {
	env := []string{"PATH=" + os.Getenv("PATH"), "HOME=" + e.dir, "ZODBREPL_CONFIG=",
		"AWS_EC2_METADATA_DISABLED=true"}
	for len(args) > 0 && strings.Contains(args[0], "=") {
		env, args = append(env, args[0]), args[1:]
	}
	cmd := exec.CommandContext(ctx, e.binary, args...)
	cmd.Dir, cmd.Env = e.dir, env
	return cmd
}

// try runs the binary, and returns its output and exit code. The code is -1 if it did not exit by itself.
func (e *extractor) try(ctx context.Context, args ...string) (output string, code int) {
	cmd := e.command(ctx, args...)
	out, err := cmd.CombinedOutput()
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited {
		return err.Error(), -1
	}
	return string(out), cmd.ProcessState.ExitCode()
}

// run is try for a command that must succeed.
func (e *extractor) run(ctx context.Context, args ...string) (string, error) {
	out, code := e.try(ctx, args...)
	if code != 0 {
		return out, fmt.Errorf("zodbrepl %s: exit code %d\n%s", strings.Join(args, " "), code, out)
	}
	return out, nil
}

func (e *extractor) succeeds(ctx context.Context, args ...string) bool {
	_, code := e.try(ctx, args...)
	return code == 0
}
