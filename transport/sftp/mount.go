package sftp

import (
	"context"
	"errors"

	"zodbrepl/internal/sys/diskspace"
)

// Mount returns the file system of the target on its server. It is unknown without statvfs@openssh.com.
func (t *Target) Mount(ctx context.Context) (m diskspace.Mount) {
	_ = t.withSession(ctx, func(ctx context.Context, s *session) error { // after a failure it is unknown
		dir, err := askFor(ctx, s, func() (string, error) { return s.client.RealPath(t.remote.Path) })
		if err != nil {
			return err
		}
		m = diskspace.FindMount(dir, func(dir string) (diskspace.Disk, error) {
			disk, err := s.disk(ctx, dir)
			switch {
			case err != nil:
				return disk, err
			case disk == diskspace.Unknown():
				return disk, errors.ErrUnsupported
			case disk.ID == "": // only its size distinguishes it
				disk.Device = uint64(disk.Size)
			}
			return disk, nil
		})
		return nil
	})
	return m
}
