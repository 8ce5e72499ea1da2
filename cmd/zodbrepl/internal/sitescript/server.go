package sitescript

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/zconfig"
)

// LiveOptions returns the options with which restore_objects.py writes to a Data.fs: through its ZEO server, or into
// the file if no process has that open. blobs may be "".
func LiveOptions(data, blobs string) []any {
	pid, isHeld, err := filestorage.LockHolder(data)
	if err == nil && !isHeld {
		if blobs == "" {
			return []any{"--data", data}
		}
		return []any{"--data", data, "--blobs", blobs}
	}

	address, storage := serverOf(fmt.Sprintf("/proc/%d", pid), data)
	options := []any{"--server", cmp.Or(address, fault.ZEOAddress)}
	if storage != "" && storage != "1" {
		options = append(options, "--server-storage", storage)
	}
	return options
}

// serverOf returns the address of a runzeo process, and its name for a Data.fs. process is its directory in /proc.
// Both are "" if the process is another program, or if this user cannot see its configuration.
func serverOf(process, data string) (address, storage string) {
	line, _ := os.ReadFile(process + "/cmdline")
	args := strings.Split(string(line), "\x00")
	dir, _ := os.Readlink(process + "/cwd")
	absolute := func(path string) string {
		if filepath.IsAbs(path) {
			return path
		}
		return filepath.Join(dir, path)
	}

	address = valueOf(args, "-a", "--address")
	if file := valueOf(args, "-C", "--configure"); file != "" {
		configured, name, ok := readServer(absolute(file), func(path string) bool {
			return isSameFile(absolute(path), data)
		})
		if !ok {
			return "", ""
		}
		address = cmp.Or(address, configured)
		storage = name
	} else if !isSameFile(absolute(valueOf(args, "-f", "--filename")), data) {
		return "", ""
	}

	if !strings.Contains(address, "/") {
		return address, storage
	}
	if socket := absolute(address); isSameFile(socket, socket) { // in a container, the path may be another one
		return socket, storage
	}
	return "", storage
}

// readServer returns the address in a zeo.conf, and the name of the storage whose path isData accepts.
func readServer(file string, isData func(path string) bool) (address, name string, ok bool) {
	conf, err := zconfig.Read(file, os.LookupEnv)
	if err != nil || !conf.IsServer() {
		return "", "", false
	}
	storages, _ := conf.Storages()
	i := slices.IndexFunc(storages, func(s zconfig.Storage) bool { return isData(s.Data.Text) })
	if i < 0 {
		return "", "", false
	}

	for _, section := range conf.Sections {
		if values := section.Values["address"]; section.Type == "zeo" && len(values) > 0 && values[0].Unset == "" {
			address = values[0].Text
		}
	}
	return address, storages[i].Name, true
}

// valueOf returns the argument after an option.
func valueOf(args []string, spellings ...string) string {
	for i := 1; i < len(args); i++ {
		if slices.Contains(spellings, args[i-1]) {
			return args[i]
		}
	}
	return ""
}

func isSameFile(a, b string) bool {
	one, err := os.Stat(a)
	if err != nil {
		return false
	}
	other, err := os.Stat(b)
	return err == nil && os.SameFile(one, other)
}
