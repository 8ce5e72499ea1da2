package netfs

import (
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/kernel"
)

// Pin opens a file for writing if other hosts may read it through a file server, and otherwise returns nil: an open
// file keeps its file system from being unmounted.
//
// NFS 4 and SMB delegate a file to a reader, unless a writer has it open. The next writer then waits for that reader,
// and for a dead one until its lease has expired.
func Pin(path string) *os.File {
	dir, err := durable.OpenDir(filepath.Dir(path))
	if err != nil {
		return nil
	}
	defer dir.Close()
	if !kernel.IsShared(dir) && !isExported(dir) {
		return nil
	}
	f, _ := durable.OpenAt(dir, filepath.Base(path), unix.O_WRONLY, 0) // the next write reports the cause
	return f
}

// exports is the table of the NFS server on this host. Tests change it.
var exports = "/var/lib/nfs/etab"

// isExported reports whether this host exports a directory on the same file system.
func isExported(dir *os.File) bool {
	table, _ := os.ReadFile(exports)
	for line := range strings.Lines(string(table)) {
		path, _, _ := strings.Cut(line, "\t")
		var exported, own unix.Stat_t
		if unix.Stat(strings.ReplaceAll(path, `\040`, " "), &exported) == nil &&
			unix.Fstat(int(dir.Fd()), &own) == nil && exported.Dev == own.Dev {
			return true
		}
	}
	return false
}
