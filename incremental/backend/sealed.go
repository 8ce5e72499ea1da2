package backend

import (
	"context"
	"crypto/sha256"
	"errors"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
)

// ErrSealed matches every [SealedError].
var ErrSealed = errors.New("writer.key cannot decrypt transactions and blobs")

// SealedError is the error of Open and Tail for a file that exists, and that the key of the place cannot decrypt. It
// is no damage. It carries what that key can learn.
type SealedError struct {
	// Is reports whether a data file was put with that sum in its [TransitName], or a blob with that hash. It is nil
	// for a journal.
	Is func(sum [sha256.Size]byte) bool
	// Verify reads a full backup and checks that no stored byte has changed. It is nil for other files.
	Verify func(context.Context) error
	// Last is the last transaction in a journal; 0 if there is none.
	Last filestorage.TID
}

func (*SealedError) Error() string { return ErrSealed.Error() }

// Unwrap returns ErrSealed.
func (*SealedError) Unwrap() error { return ErrSealed }

// Of returns the error with its subject, a place or a file, and the next step.
func (e *SealedError) Of(subject string) error {
	return fault.New(fault.Usage, "cannot read %s", subject).Because(e).Keeping("its files are unchanged").
		Remedy("give the path of recovery.key with --key; do not leave that file on a master")
}

// RequireUnsealed refuses a place whose transactions and blobs cannot be read. Call it before work that needs them.
func RequireUnsealed(src Source) error {
	if AbilitiesOf(src).Has(IsSealed) {
		return new(SealedError).Of(src.String())
	}
	return nil
}
