package site

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"zodbrepl/internal/sys/timeout"
)

// IsSamePath reports whether two paths lead to one file, which need not exist yet. "" is no path.
func IsSamePath(a, b string) bool {
	if a == "" || b == "" {
		return false
	}
	a, b = filepath.Clean(a), filepath.Clean(b)
	one, err := os.Stat(a)
	other, oerr := os.Stat(b)
	switch {
	case a == b:
		return true
	case err == nil && oerr == nil && one.IsDir():
		return os.SameFile(one, other)
	case filepath.Base(a) == filepath.Base(b) && IsSamePath(filepath.Dir(a), filepath.Dir(b)):
		return true
	}
	// Two hard links of a Data.fs are two paths: a recovery replaces only one of them.
	realA, err := filepath.EvalSymlinks(a)
	realB, oerr := filepath.EvalSymlinks(b)
	return err == nil && oerr == nil && (realA != a || realB != b) && IsSamePath(realA, realB)
}

// comparePaths reports whether two paths lead to one file, and waits at most two seconds for their disks. After that
// it returns an error of the kind fault.Unreachable: the paths may or may not be the same.
func comparePaths(a, b string) (isSame bool, err error) {
	if a == b || a == "" || b == "" {
		return a == b && a != "", nil
	}
	limit := timeout.Limit{Where: timeout.Path(a + " or " + b), After: 2 * time.Second}
	return timeout.Get(context.Background(), limit, func() (bool, error) { return IsSamePath(a, b), nil }, nil)
}
