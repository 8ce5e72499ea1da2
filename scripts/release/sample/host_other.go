//go:build !linux

package main

import (
	"errors"
	"os/exec"
)

func onHost(cmd *exec.Cmd, _, _ string, _ ...string) { cmd.Err = errors.ErrUnsupported }
