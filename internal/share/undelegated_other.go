//go:build !linux

package share

import "os"

// OpenUndelegated returns nil: only Linux can decline a delegation.
func OpenUndelegated(_, _ string) *os.File { return nil }
