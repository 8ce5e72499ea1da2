package sftp

import (
	"context"
	"errors"
	"os"

	"github.com/pkg/sftp"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/sys/diskspace"
)

// Facts implements backend.Place.
func (t *Target) Facts(ctx context.Context, name string) (f backend.Facts, err error) {
	err = t.withSession(ctx, func(ctx context.Context, s *session) error {
		dir, err := s.stat(ctx, t.remote.Path)
		if err != nil {
			return err
		}
		file, err := s.lstat(ctx, t.at(name))
		if err != nil {
			return err
		}
		f = backend.Facts{Written: file.ModTime(), Size: file.Size(), Apart: groupOf(file) != groupOf(dir)}
		for _, e := range []struct {
			name string
			has  bool
		}{{"fsync", s.fsync}, {"hardlink", s.hardlink}, {"posix-rename", s.posixRename}} {
			if !e.has {
				f.Lacks = append(f.Lacks, e.name+"@openssh.com")
			}
		}
		if t.namesUndurable.Load() {
			f.Lacks = append(f.Lacks, "fsync of directories")
		}
		disk, err := s.disk(ctx, t.remote.Path)
		f.Free = disk.Free
		f.Files = disk.Files
		return err
	})
	return f, t.explain(ctx, err)
}

// Disk returns the size and the free space of the server's disk. Its size is 0 if the server does not report them.
func (t *Target) Disk(ctx context.Context) (disk diskspace.Disk, err error) {
	err = t.withSession(ctx, func(ctx context.Context, s *session) (err error) {
		disk, err = s.disk(ctx, t.remote.Path)
		return err
	})
	return disk, t.explain(ctx, err)
}

// disk returns the state of the server's disk. It is unknown if the server has no statvfs@openssh.com, or refuses it.
func (s *session) disk(ctx context.Context, path string) (diskspace.Disk, error) {
	if !s.statVFS {
		return diskspace.Unknown(), nil
	}
	v, err := askFor(ctx, s, func() (*sftp.StatVFS, error) { return s.client.StatVFS(path) })
	switch {
	case errors.As(err, new(*sftp.StatusError)):
		return diskspace.Unknown(), nil
	case err != nil:
		return diskspace.Unknown(), err
	}
	return diskspace.VFS(*v).Disk(), nil
}

func groupOf(fi os.FileInfo) uint32 {
	if st, ok := fi.Sys().(*sftp.FileStat); ok {
		return st.GID
	}
	return 0
}
