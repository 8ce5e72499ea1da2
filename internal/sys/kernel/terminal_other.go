//go:build !linux

package kernel

import (
	"errors"
	"os"
)

// OpenTerminal returns errors.ErrUnsupported.
func OpenTerminal(int, int) (screen, tty *os.File, err error) { return nil, nil, errors.ErrUnsupported }
