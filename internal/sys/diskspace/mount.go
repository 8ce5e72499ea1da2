package diskspace

import (
	"path"
	"path/filepath"
	"strings"
)

// Mount says on which file system a directory is. The zero value means that this is unknown.
type Mount struct {
	Dir   string `json:"directory"`   // absolute, without symbolic links
	Point string `json:"mount_point"` // Dir, or a directory above it
	ID    string `json:"id"`          // see Disk
}

// MountOf returns the file system of a local directory. A bind mount within one file system is no mount point.
func MountOf(dir string) Mount {
	dir, err := filepath.EvalSymlinks(absolute(dir))
	if err != nil {
		return Mount{}
	}
	return FindMount(dir, At)
}

// FindMount is MountOf for any host. dir is as in Mount, and at returns the Device and the ID of a directory's disk.
func FindMount(dir string, at func(dir string) (Disk, error)) Mount {
	disk, err := at(dir)
	if err != nil || !path.IsAbs(dir) {
		return Mount{}
	}
	m := Mount{Dir: dir, Point: dir, ID: disk.ID}
	for m.Point != "/" {
		above, err := at(path.Dir(m.Point))
		if err != nil {
			return Mount{}
		}
		if above.Device != disk.Device || above.ID != disk.ID {
			break
		}
		m.Point = path.Dir(m.Point)
	}
	return m
}

// Shows reports whether Missing can tell a mount that has gone since an earlier time. A directory that is a mount
// point itself has none missing.
func (m Mount) Shows(earlier Mount) bool {
	return m != Mount{} && (earlier != Mount{} || m.Point == m.Dir)
}

// Missing returns the mount point that the directory was below at an earlier time, if nothing is mounted there now.
// Otherwise it returns "", also for the same file system: a container and its host see it at different mount points.
func (m Mount) Missing(earlier Mount) string {
	isBelow := strings.HasPrefix(m.Dir+"/", earlier.Point+"/")
	isSame := m.ID != "" && m.ID == earlier.ID
	if isBelow && !isSame && len(m.Point) < len(earlier.Point) {
		return earlier.Point
	}
	return ""
}

// Has reports whether the file system is known to be mounted at a mount point, or below it.
func (m Mount) Has(point string) bool {
	return m != Mount{} && m.Missing(Mount{Point: point}) == ""
}

// Replaces reports whether another file system is known to be mounted where the directory was at an earlier time.
func (m Mount) Replaces(earlier Mount) bool {
	return earlier.ID != "" && m.ID != "" && m.ID != earlier.ID && m.Has(earlier.Point)
}
