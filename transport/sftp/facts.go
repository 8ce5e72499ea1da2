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
		f = backend.Facts{Written: file.ModTime(), Size: file.Size(), Apart: groupOf(file) != groupOf(dir),
			Free: -1, Files: -1}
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
		if !s.statVFS {
			return nil
		}
		v, err := s.disk(ctx, t.remote.Path)
		if err != nil {
			return err
		}
		f.Free = int64(v.Bavail * v.Frsize)
		if v.Files > 0 {
			f.Files = int64(v.Favail)
		}
		return nil
	})
	return f, t.explain(ctx, err)
}

// Disk returns the size and the free space of the server's disk, or the zero value if the server does not report them.
func (t *Target) Disk(ctx context.Context) (disk diskspace.Disk, err error) {
	err = t.withSession(ctx, func(ctx context.Context, s *session) error {
		if !s.statVFS {
			return nil
		}
		v, err := s.disk(ctx, t.remote.Path)
		if err == nil {
			disk = diskspace.Disk{Size: int64(v.Blocks * v.Frsize), Free: int64(v.Bavail * v.Frsize), Files: -1}
		}
		return err
	})
	if errors.As(err, new(*sftp.StatusError)) { // it announces the extension, and refuses it
		return diskspace.Disk{}, nil
	}
	return disk, t.explain(ctx, err)
}

// disk returns the room on the server's disk. A server without statvfs@openssh.com is an error.
func (s *session) disk(ctx context.Context, path string) (*sftp.StatVFS, error) {
	if !s.statVFS {
		return nil, errors.ErrUnsupported
	}
	return askFor(ctx, s, func() (*sftp.StatVFS, error) { return s.client.StatVFS(path) })
}

func groupOf(fi os.FileInfo) uint32 {
	if st, ok := fi.Sys().(*sftp.FileStat); ok {
		return st.GID
	}
	return 0
}
