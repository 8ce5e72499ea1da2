package sftp

import (
	"context"
	"os"

	"github.com/pkg/sftp"

	"zodbrepl/incremental/backend"
)

// Facts implements backend.Place.
func (t *Target) Facts(ctx context.Context, name string) (f backend.Facts, err error) {
	err = t.withSession(ctx, func(ctx context.Context, s *session) error {
		var dir os.FileInfo
		err := s.ask(ctx, func() (err error) { dir, err = s.client.Stat(t.remote.Path); return err })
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
		return s.ask(ctx, func() error {
			v, err := s.client.StatVFS(t.remote.Path)
			if err == nil {
				f.Free = int64(v.Bavail * v.Frsize)
			}
			if err == nil && v.Files > 0 {
				f.Files = int64(v.Favail)
			}
			return err
		})
	})
	return f, t.explain(ctx, err)
}

func groupOf(fi os.FileInfo) uint32 {
	if st, ok := fi.Sys().(*sftp.FileStat); ok {
		return st.GID
	}
	return 0
}
