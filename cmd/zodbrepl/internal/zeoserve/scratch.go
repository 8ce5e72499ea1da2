package zeoserve

import (
	"fmt"
	"log/slog"
	"path/filepath"

	"zodbrepl/restore"
)

// scratchDir is the directory into which Serve recovers. Once the files are open, it is removed: they end with the
// process then, and another server can use the same --scratch.
type scratchDir struct {
	log     *slog.Logger
	dir     string // "": there is none
	files   int
	release func() error
}

// newPath returns the path for another Data.fs. The first call makes the directory in parent.
func (s *scratchDir) newPath(parent string) (_ string, err error) {
	if s.dir == "" {
		s.dir, s.release, err = restore.MakeScratch(parent, "serve")
		if err != nil {
			return "", err
		}
	}
	s.files++
	return filepath.Join(s.dir, fmt.Sprintf("%d.fs", s.files)), nil
}

func (s *scratchDir) remove() {
	if s.dir == "" {
		return
	}
	if err := s.release(); err != nil { // NFS keeps a name for a file that is open
		s.log.Warn("cannot remove the scratch directory; the next run does", "directory", s.dir, "err", err)
	}
	s.dir = ""
}
