//go:build !linux

package runner

import "syscall"

func childAttributes() *syscall.SysProcAttr { return nil }

func lowerThread() {}
