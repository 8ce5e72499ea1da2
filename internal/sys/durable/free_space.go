package durable

import (
	"io/fs"

	"golang.org/x/sys/unix"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/internal/text/units"
)

// RequireSpace returns an error that matches unix.ENOSPC if a directory has fewer free bytes than who needs. A file
// system that reports no size passes: its write will fail instead.
func RequireSpace(dir string, need int64, who string) error {
	disk, err := diskspace.At(dir)
	if err != nil {
		return err
	}
	if !disk.Lacks(need) {
		return nil
	}
	has, needs := units.CompareBytes(disk.Free, need)
	return fault.New(nil, "%s has %s free, but %s needs %s", dir, has, who, needs).Because(noSpace(dir))
}

// noSpace is unix.ENOSPC in a directory that the message has named already.
type noSpace string

func (noSpace) Error() string { return unix.ENOSPC.Error() }

func (dir noSpace) Unwrap() error {
	return &fs.PathError{Op: "write", Path: string(dir), Err: unix.ENOSPC}
}
