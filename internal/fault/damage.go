package fault

import (
	"errors"
	"syscall"
)

// IsDamage reports whether the error of reading a stored file shows that it is damaged or missing, so that another
// copy of it may help. A file of a later format is intact. Any other failure shows nothing about the file.
func IsDamage(err error) bool {
	return !errors.Is(err, LaterFormat) &&
		(errors.Is(err, Corrupt) || errors.Is(err, Gap) || errors.Is(err, syscall.EIO))
}
