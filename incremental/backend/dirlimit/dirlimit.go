// Package dirlimit bounds the memory that the listing of a directory takes, without bounding the length of a history:
// the names of backups and log entries are counted apart from all others.
package dirlimit

import (
	"bytes"
	"context"
	"errors"
	"io/fs"

	"zodbrepl/internal/fault"
)

const (
	// MaxRemote is the number of names that a server may send for one directory. Unlike a disk, it may never stop.
	MaxRemote = 8_000_000
	// Many is the number of names from which on check warns.
	Many = MaxRemote / 4
	// Recent is the usual number of entries whose chains are not abridged: more than a day of backups each minute.
	Recent = 2000
)

// IsOfHistory reports whether a name begins with a stamp, or with the name of an entry.
func IsOfHistory(name string) bool { return patternOf(name) != "" }

// patternOf returns the pattern with which a name of the history begins, or "".
func patternOf(name string) string {
	for _, pattern := range [...]string{"0000-00-00-00-00-00.", "00000-0000000000"} {
		if begins(name, pattern) {
			return pattern
		}
	}
	return ""
}

// begins reports whether a name begins with a pattern, in which 0 stands for any digit.
func begins(name, pattern string) bool {
	if len(name) < len(pattern) {
		return false
	}
	for i := range len(pattern) {
		if c := name[i]; c != pattern[i] && (pattern[i] != '0' || c < '0' || c > '9') {
			return false
		}
	}
	return true
}

// CountIn returns about how often names of a history occur in a piece of an SFTP listing.
func CountIn(b []byte) (n int) {
	const entry = "\x00\x00\x00\x100" // the length of an entry's name, and its first digit
	for _, part := range []string{".deltafs", ".fs", ".blobs", ".index", ".dat", entry} {
		n += bytes.Count(b, []byte(part))
	}
	return n
}

// TooLong returns the error for a directory on a server that has more than MaxRemote names.
func TooLong(dir string) error {
	return fault.New(nil, "%s: the directory has more than about %d names", dir, MaxRemote).
		Keeping("nothing was changed").
		Remedy("a local directory has no such limit: recover or prune on the host of the repository, or in a copy")
}

// Lister is the part of a backend.Source that lists.
type Lister interface {
	List(ctx context.Context, dir string) ([]fs.DirEntry, error)
}

// ListIfAny lists a directory that a repository may not have yet.
func ListIfAny(ctx context.Context, src Lister, dir string) ([]fs.DirEntry, error) {
	entries, err := src.List(ctx, dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return entries, err
}
