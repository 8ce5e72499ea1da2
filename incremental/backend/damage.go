package backend

import (
	"errors"

	"zodbrepl/incremental/blob"
)

// damageError marks an error as damage in a repository.
type damageError struct {
	error
	where string
}

func (e damageError) Unwrap() error { return e.error }

// Damaged marks an error as the proof that a stored file of the repository at where is damaged or missing. Other
// errors of the same kind of fault prove no such thing: a recovery point may not exist, or Data.fs may be damaged.
func Damaged(where string, err error) error { return damageError{err, where} }

// DamageIn returns the error of Damaged in the chain of err, or nil, and its repository. The error of a blob with
// another content counts too; where is "" then.
func DamageIn(err error) (where string, damage error) {
	if d, ok := errors.AsType[damageError](err); ok {
		return d.where, d
	}
	if d, ok := errors.AsType[*blob.ContentError](err); ok {
		return "", d
	}
	return "", nil
}
