//go:build !linux

package kernel

import (
	"os"
	"syscall"
)

// OpenTerminal fails with ENOSYS.
func OpenTerminal(int, int) (screen, tty *os.File, err error) { return nil, nil, syscall.ENOSYS }
