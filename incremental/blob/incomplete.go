package blob

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

// IncompletePath returns the path of the mark that a blob directory has while recover restores blobs into it, and
// after an interruption. The blobs that are missing in a marked directory must not be reported as lost.
func IncompletePath(dir string) string { return filepath.Join(dir, ".zodbrepl-incomplete") }

// MarkIncomplete marks a blob directory, durably.
func MarkIncomplete(dir string) error { return durable.WritePublic(IncompletePath(dir), nil) }

// ClearIncomplete removes the mark, if there is one.
func ClearIncomplete(dir string) error { return durable.Remove(IncompletePath(dir)) }

// CheckComplete returns an error of kind fault.Corrupt if a blob directory has the mark. Any other error is that of
// reading the directory.
func CheckComplete(dir string) error {
	_, err := os.Lstat(IncompletePath(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}

	absolute, err := filepath.Abs(dir) // the step may be typed in another directory
	if err != nil {
		return err
	}
	return fault.New(fault.Corrupt, "the recovery of the blob directory %s is incomplete", dir).
		Remedy("wait until recover has ended; if it was interrupted, repeat it: %s\n"+
			"if the repository is missing some blobs, end it without them: %s",
			fault.Run("recover", "--blobs", absolute),
			fault.Run("recover", "--blobs", absolute, "--skip-missing-blobs"))
}
