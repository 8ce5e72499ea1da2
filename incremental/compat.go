package incremental

// This file keeps the released names of declarations that are in other packages, which document them. "go fix"
// rewrites their callers.

import (
	"context"
	"fmt"
	"io/fs"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/clock"
	"zodbrepl/internal/timeout"
)

// Of package backend.

//go:fix inline
type (
	Creation = backend.Creation
	Dir      = backend.Dir
	Facts    = backend.Facts
	Limits   = backend.Limits
	Lock     = backend.Lock
	Place    = backend.Place
	Progress = backend.Progress
	Source   = backend.Source
)

//go:fix inline
const (
	FileMode  = backend.FileMode
	MaxCreate = backend.MaxCreate
	MaxNames  = backend.MaxNames
	MaxTail   = backend.MaxTail
)

var (
	ErrExists       = backend.ErrExists
	ErrNotExclusive = backend.ErrNotExclusive
	ErrShort        = backend.ErrShort
	ErrUnknown      = backend.ErrUnknown
)

//go:fix inline
func Answering(p backend.Place, l backend.Limits) backend.Place { return backend.Answering(p, l) }

//go:fix inline
func IsCreateTemp(name string) bool { return backend.IsCreateTemp(name) }

//go:fix inline
func IsLocked(path string) bool { return backend.IsLocked(path) }

//go:fix inline
func LockBeside(data, ext, what string) (*backend.Lock, error) {
	return backend.LockBeside(data, ext, what)
}

//go:fix inline
func LockFile(path, what string) (*backend.Lock, error) { return backend.LockFile(path, what) }

//go:fix inline
func LostBlob(where fmt.Stringer, id blob.ID, err error) error {
	return backend.LostBlob(where, id, err)
}

//go:fix inline
func NotFile(place fmt.Stringer, name string, found fs.FileMode, want string) error {
	return backend.NotFile(place, name, found, want)
}

//go:fix inline
func Probe(ctx context.Context, p backend.Place) (backend.Facts, time.Duration, error) {
	return backend.Probe(ctx, p)
}

//go:fix inline
func ProveExclusive(ctx context.Context, p backend.Place) error {
	return backend.ProveExclusive(ctx, p)
}

//go:fix inline
func ReadSmall(ctx context.Context, src backend.Source, name string, limit int64) ([]byte, error) {
	return backend.ReadSmall(ctx, src, name, limit)
}

//go:fix inline
func Short(place fmt.Stringer, name string, size, at int64) error {
	return backend.Short(place, name, size, at)
}

//go:fix inline
func Taken(place fmt.Stringer, name string) error { return backend.Taken(place, name) }

//go:fix inline
func TooManyNames(place fmt.Stringer, dir string) error { return backend.TooManyNames(place, dir) }

//go:fix inline
func WriteFile(ctx context.Context, p backend.Place, name string, content []byte) error {
	return backend.WriteFile(ctx, p, name, content)
}

// Now returns the current time, or for tests the time in the environment variable ZODBREPL_NOW (RFC 3339).
//
//go:fix inline
func Now() (time.Time, error) { return clock.Now() }

// Await runs do for a file system that may hang: see backend.Answering.
//
//go:fix inline
func Await(ctx context.Context, where fmt.Stringer, limit time.Duration, do func() error) error {
	return timeout.Do(ctx, timeout.Limit{Where: where, After: limit}, do)
}

// AwaitEach is Await for several operations. The limit is for each, and moved receives a value after it.
//
//go:fix inline
func AwaitEach(ctx context.Context, where fmt.Stringer, limit time.Duration, moved <-chan struct{},
	do func() error) error {
	return timeout.Do(ctx, timeout.Limit{Where: where, After: limit, Moved: moved}, do)
}
