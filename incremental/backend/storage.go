package backend

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"zodbrepl/internal/sys/diskspace"
)

// StorageOf returns the layer that has the files as they are stored.
func StorageOf(place Place) Place {
	if place != nil && place.Below() != nil {
		return place.Below()
	}
	return place
}

// Mounted is storage on the file system of another host.
type Mounted interface {
	// Mount returns the zero value if the file system cannot be determined.
	Mount(ctx context.Context) diskspace.Mount
}

// Locks are the object locks of a bucket.
type Locks interface {
	// LockLength returns lock= of the URL.
	LockLength() time.Duration
	// LockLeft returns how long a file stays locked, by the clock of the store; 0: it is not locked.
	LockLeft(ctx context.Context, name string) (time.Duration, error)
	// ProveLock must precede ExtendLock.
	ProveLock(ctx context.Context) error
	ExtendLock(ctx context.Context, name string) error
}

// LocksOf returns the locks of a place whose URL has lock=, and nil for any other.
func LocksOf(src Source) Locks {
	place, _ := src.(Place)
	if locks, ok := StorageOf(place).(Locks); ok && locks.LockLength() != 0 {
		return locks
	}
	return nil
}

// ErrFrozen is a kind of the error for a file in a storage class that needs a restore. It is also the Sys of such a
// file in a listing.
var ErrFrozen = errors.New("the file is in a storage class that needs a restore")

// IsFrozen reports whether a listing shows such a class. The file can be read all the same while it is restored.
func IsFrozen(fi fs.FileInfo) bool { return fi.Sys() == any(ErrFrozen) }

// ErrNameTaken is a kind of the error for a file that a shipment finds with other bytes, and without an entry. It may
// be another host's, or a damaged one whose entry is lost.
var ErrNameTaken = errors.New("a file without an entry has the name")

// ErrNoChecksum is a kind of the error for an encrypted full backup that writer.key cannot verify.
var ErrNoChecksum = errors.New("the checksum of the file is lost")

// ErrSendAgain is a kind of the error of Publish or Replace for an upload that the store will never complete.
var ErrSendAgain = errors.New("the file needs a new upload")

// Resending calls publish. After ErrSendAgain it calls put and publish again, at most twice.
func Resending(publish, put func() error) error {
	err := publish()
	for i := 0; i < 2 && errors.Is(err, ErrSendAgain); i++ {
		if err = put(); err == nil {
			err = publish()
		}
	}
	return err
}
