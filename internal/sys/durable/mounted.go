package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"zodbrepl/internal/fault"
)

// MustBeMounted refuses a path at or below a mount point of /etc/fstab where nothing is mounted now. Each command that
// writes to a Data.fs, a repository or a blob directory calls it once, before anything else: what it would begin or
// continue there, such as a copy from before the mount, is on the disk below, and hidden as soon as the file system is
// mounted. The path itself may be missing.
//
// It refuses nothing if the mounts cannot be read, as on macOS.
func MustBeMounted(path string) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil
	}
	real, err := filepath.EvalSymlinks(path)
	if missing, ok := errors.AsType[*fs.PathError](err); ok {
		real = missing.Path // links on the way to it are resolved
	} else if err != nil {
		return nil
	}
	fstab, err := os.ReadFile("/etc/fstab")
	if err != nil || !slices.ContainsFunc(points(string(fstab), 1), func(point string) bool { return point != "/" }) {
		return nil
	}
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return nil
	}
	point := notMounted(real, string(fstab), string(mounts))
	if point == "" {
		return nil
	}
	return fault.New(fault.Unreachable, "%s is a mount point of /etc/fstab, and nothing is mounted there", point).
		Keeping("nothing was written there").
		Remedy("if a file system belongs there: mount %s\n"+
			"if you want to use the directory without a mount: remove its line from /etc/fstab", point)
}

// notMounted returns the mount point in fstab that should hold path, if the file system of path is mounted above it.
// Otherwise it returns "".
func notMounted(path, fstab, mountinfo string) string {
	mounts := points(mountinfo, 4)
	mounted := mountOf(path, mounts)
	for _, point := range points(fstab, 1) {
		on := mountOf(point, mounts)
		if on == point || !isIn(path, on) { // it is mounted, or on a file system whose server may be silent
			continue
		}
		real := point
		if to, err := filepath.EvalSymlinks(point); err == nil {
			real = to
		}
		if len(real) > len(mounted) && isIn(path, real) {
			return point
		}
	}
	return ""
}

// mountOf returns the innermost of the mounts that has path, "/" if none has.
func mountOf(path string, mounts []string) string {
	found := "/"
	for _, point := range mounts {
		if len(point) > len(found) && isIn(path, point) {
			found = point
		}
	}
	return found
}

func isIn(path, dir string) bool { return dir == "/" || strings.HasPrefix(path+"/", dir+"/") }

// points returns the mount points that a table has in a column.
func points(table string, column int) (found []string) {
	for line := range strings.Lines(table) {
		fields := strings.Fields(line)
		if len(fields) > column && !strings.HasPrefix(fields[0], "#") && fields[column][0] == '/' {
			found = append(found, filepath.Clean(unescape.Replace(fields[column])))
		}
	}
	return found
}

// unescape replaces the escapes of both tables: see getmntent(3).
var unescape = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\043`, "#", `\134`, `\`)
