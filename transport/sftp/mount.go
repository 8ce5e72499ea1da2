package sftp

import (
	"context"
	"fmt"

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
			v, err := s.disk(ctx, dir)
			switch {
			case err != nil:
				return diskspace.Disk{}, err
			case v.Fsid == 0: // only its size distinguishes it
				return diskspace.Disk{Device: v.Blocks}, nil
			}
			return diskspace.Disk{ID: fmt.Sprintf("%x", v.Fsid)}, nil
		})
		return nil
	})
	return m
}
