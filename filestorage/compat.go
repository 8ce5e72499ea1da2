package filestorage

// This file keeps the names of the first release that only other programs use.

import (
	"os"

	"zodbrepl/internal/sys/durable"
)

// Health is [FileReport].
//
//go:fix inline
type Health = FileReport

// OpenRegular opens a regular file for reading. It refuses any other kind, and does not block on a pipe.
func OpenRegular(path string) (*os.File, error) { return durable.Open(path, os.O_RDONLY, 0) }

// ValidMagic reports whether b begins with the magic of a FileStorage, of Python 3 or of Python 2.
func ValidMagic(b []byte) bool { return len(b) >= MagicSize && magicError("", b[:MagicSize]) == nil }
