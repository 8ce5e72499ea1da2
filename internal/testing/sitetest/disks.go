package sitetest

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
)

const (
	minFree = 1 << 20  // as in the configuration
	ample   = 64 << 30 // the free space of a disk that is not nearly full
)

// bulky matches the files that take space: databases, backups and blobs. On a real site, the records and log entries
// are nothing beside them.
var bulky = regexp.MustCompile(`(fsz|/Data\.fs(\.old)?|\.replaced|\.blob|\.[0-9a-f]{16})$`)

func isBulky(path string) bool { return bulky.MatchString(path) && !strings.Contains(path, "/hints/") }

// diskOf returns the directory at which the disk of a file is mounted. A host has one for all its files.
func diskOf(path string) string { return path[:strings.Index(path, "/")+1] }

// connect lets the product see the free space of a disk.
func (s *site) connect(disk string) {
	path := s.path(disk)
	measure := func() (size, free int64) {
		if disk != s.fullDisk {
			return 2 * ample, ample
		}
		return 2 * ample, s.free()
	}
	s.disconnect = append(s.disconnect, s.SimulateDisk(measure, path))
}

// free returns the free space of the disk that is nearly full, also while a command runs.
func (s *site) free() int64 { return s.capacity - usedBelow(s.path(s.fullDisk)) }

func usedBelow(dir string) (used int64) {
	_ = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || !isBulky(path) {
			return nil // a running command may have removed it
		}
		if info, err := entry.Info(); err == nil {
			used += info.Size()
		}
		return nil
	})
	return used
}

// fill lets other files take all but some bytes of a disk, for some events.
func (s *site) fill(disk string, leaving int64, during func()) {
	s.note("NEARLY FULL: %s has %d bytes free, and a reserve of %d", disk, leaving, s.reserve(disk))
	s.fullDisk = disk
	s.capacity = usedBelow(s.path(disk)) + leaving
	s.isDisturbed = true
	during()
	s.note("%s has free space again", disk)
	s.fullDisk = ""
}

// reserve returns the least that housekeeping must leave free: min-free, the next full backup, and beside Data.fs the
// result of a pack.
func (s *site) reserve(disk string) int64 {
	packed := s.db.pack().bytes()
	var full bytes.Buffer
	w := gzip.NewWriter(&full)
	_, _ = w.Write([]byte(packed))
	s.must(w.Close())

	if disk == directory {
		return minFree + int64(full.Len())
	}
	return minFree + int64(full.Len()+len(packed))
}

// requireReserve fails if the last commands have taken the reserve for a file that could wait. That is any file which
// the newest state does not need.
func (s *site) requireReserve(was map[string]file) {
	if s.fullDisk == "" || s.free() >= s.reserve(s.fullDisk) {
		return
	}
	for _, where := range s.stores() {
		if diskOf(where) != s.fullDisk {
			continue
		}
		all := s.increments(where)
		stack, _ := s.stack(all[len(all)-1])
		for _, n := range s.chainsBefore(where, stack[0].Content.Full) {
			if isBulky(n.path()) && was[n.path()].decoded == nil && s.files[n.path()].decoded != nil {
				s.fail("reserve: %s was copied, and leaves %d bytes free of a reserve of %d",
					n.path(), s.free(), s.reserve(s.fullDisk))
			}
		}
	}
}

// watchDrill returns a hook that reports a drill whose files take the reserve. They are gone when it ends.
func (s *site) watchDrill(host string) func(point string) {
	reserve := s.reserve(s.fullDisk)
	report := sync.OnceFunc(func() {
		s.t.Errorf("reserve: the drill leaves %d bytes free of a reserve of %d", s.free(), reserve)
	})
	return func(string) {
		if usedBelow(s.path(host+"/scratch")) > 0 && s.free() < reserve {
			report()
		}
	}
}

// medium is the content of a repository or target that is not at its path.
type medium struct {
	shelf  string
	claims map[string]claim
}

// unmount takes a repository or target away, and leaves its empty mount point.
func (s *site) unmount(where string) medium {
	s.shelved++
	m := medium{s.path(fmt.Sprint("shelf-", s.shelved)), maps.Clone(s.claims)}
	s.note("UNMOUNT: %s goes to %s", where, m.shelf)
	maps.DeleteFunc(m.claims, func(_ string, c claim) bool { return c.where != where })
	maps.DeleteFunc(s.claims, func(_ string, c claim) bool { return c.where == where })

	s.must(os.Rename(s.path(where), m.shelf))
	s.must(os.Mkdir(s.path(where), 0o750))
	s.isDisturbed = true
	s.scan()
	return m
}

// mount puts a medium at a path, and returns what was there.
func (s *site) mount(where string, m medium) (hidden medium) {
	hidden = s.unmount(where)
	s.note("MOUNT: %s comes from %s", where, m.shelf)
	maps.Copy(s.claims, m.claims)

	s.must(os.Remove(s.path(where)))
	s.must(os.Rename(m.shelf, s.path(where)))
	s.scan()
	return hidden
}

// replaceDirectory configures an empty target at a new path, on both hosts. The old path keeps its files.
func (s *site) replaceDirectory() {
	maps.DeleteFunc(s.claims, func(_ string, c claim) bool { return c.where == directory })
	s.forgetCopy(directory)
	s.shelved++
	s.mountPoint = fmt.Sprintf("directory-%d/", s.shelved)
	s.note("REPLACED: the configuration has %s as the directory", s.mountPoint)

	s.must(os.Mkdir(s.path(directory), 0o750))
	s.connect(directory)
	s.configure()
	s.scan()
}
