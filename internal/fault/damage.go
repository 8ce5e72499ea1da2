package fault

import (
	"errors"
	"syscall"
)

// IsDamage reports whether the error of reading a stored file shows that it is damaged or missing, so that another
// copy of it may help. A file of a later format is intact. Any other failure shows nothing about the file.
func IsDamage(err error) bool {
	return (IsUnusable(err) || errors.Is(err, syscall.EIO)) && !errors.Is(err, LaterFormat)
}

// IsUnusable reports whether no retry helps with a stored file: it is missing, or its bytes were read and refused. Ask
// this before giving up on a file. An I/O error may pass, or be that of another disk.
func IsUnusable(err error) bool { return errors.Is(err, Corrupt) || errors.Is(err, Gap) }
