package auditstate

import (
	"context"
	"errors"
	"fmt"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/internal/sys/timeout"
)

// ErrUnmounted is the kind of the refusal of MustBeMounted.
var ErrUnmounted = fmt.Errorf("%w: not mounted", fault.Unreachable)

// MountOf returns the file system of a target, or zero if that is unknown.
func MountOf(ctx context.Context, target backend.Source) (m diskspace.Mount) {
	place, _ := target.(backend.Place)
	if remote, ok := backend.StorageOf(place).(backend.Mounted); ok {
		return remote.Mount(ctx)
	}
	if dir := repository.DirectoryOf(target); dir != "" {
		m, _ = timeout.Get(ctx, timeout.Limit{Where: target, After: 10 * time.Second},
			func() (diskspace.Mount, error) { return diskspace.MountOf(dir), nil }, nil)
	}
	return m
}

// MustBeMounted refuses a target that was on a file system of its own, if its path now shows the disk below the mount
// point. Files that are written there leave no host, and the next mount hides them. Unlike durable.MustBeMounted, it
// also knows the mounts of autofs, of systemd and of an SFTP server.
//
// Another disk at the mount point passes. So does a directory that has the last entry that was shipped: it was moved
// with its files.
func (o Of) MustBeMounted(ctx context.Context, target backend.Source) error {
	hint := hints.OfTarget(ctx, o.Repository, o.Copy)
	earlier := hint.Disk.Mount
	if point := o.MissingMount(ctx); point != "" { // release 1 has shipped to the disk below
		earlier = diskspace.Mount{Point: point}
	}
	if earlier.Point == "" || earlier.Point == "/" {
		return nil
	}

	if !hint.MayHaveTwin { // first, since the mount takes a request for each directory of the path
		last, err := repository.ReadLog(target).Read(ctx, hint.Log.Head.Name)
		if err == nil && last.Ref() == hint.Log.Head || errors.Is(err, fault.Unreachable) {
			return err
		}
	}
	point := MountOf(ctx, target).Missing(earlier)
	if point == "" {
		return nil
	}
	return fault.New(ErrUnmounted, "%s is not mounted: its backups are on a file system that was mounted at %s",
		target, point).Keeping("nothing was written there").
		Remedy("mount %s, or a disk that replaces it\n"+
			"if the backups are to go to the disk below, keep the configuration, and give up the former disk: %s",
			fault.Quote(point), fault.Run("retire", o.Copy, "--discard"))
}
