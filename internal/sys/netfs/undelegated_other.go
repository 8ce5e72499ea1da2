//go:build !linux

package netfs

import "os"

// OpenUndelegated returns nil: only Linux can decline a delegation.
func OpenUndelegated(_, _ string) *os.File { return nil }
