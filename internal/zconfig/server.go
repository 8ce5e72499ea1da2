package zconfig

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Server is a ZEO server of a Data.fs.
type Server struct {
	File    string // its zeo.conf; "": it has only a command line
	Address string // "": not known
	Storage string // its name for the Data.fs
	// QueueSize and Age are its invalidation-queue-size and invalidation-age as they are written; "": not set.
	QueueSize, Age string
}

// RunningServer returns the runzeo process with that id, which has the Data.fs at the path data open. ok is false if
// the process is another program, or if this user cannot see its configuration.
func RunningServer(pid int, data string) (s Server, ok bool) {
	process := fmt.Sprintf("/proc/%d", pid)
	line, _ := os.ReadFile(process + "/cmdline")
	args := strings.Split(string(line), "\x00")
	dir, _ := os.Readlink(process + "/cwd")
	absolute := func(path string) string {
		if filepath.IsAbs(path) {
			return path
		}
		return filepath.Join(dir, path)
	}
	isData := func(path string) bool { return isSameFile(absolute(path), data) }

	if file := valueOf(args, "-C", "--configure"); file != "" {
		s, ok = readServer(absolute(file), isData)
	} else {
		ok = isData(valueOf(args, "-f", "--filename"))
	}
	if !ok {
		return Server{}, false
	}

	s.Address = cmp.Or(valueOf(args, "-a", "--address"), s.Address)
	if strings.Contains(s.Address, "/") {
		s.Address = absolute(s.Address)
		if !isSameFile(s.Address, s.Address) { // in a container, the path may be another one
			s.Address = ""
		}
	}
	return s, true
}

// projectDepth is how far above a Data.fs its project may begin: buildout has var/filestorage/Data.fs.
const projectDepth = 3

// ConfiguredServers returns the servers that may serve the Data.fs at the absolute path data, by the configurations in
// its project. It looks into no other project: that may be the mount of a host that is down.
func ConfiguredServers(data string) (servers []Server) {
	isData := func(path string) bool {
		if filepath.IsAbs(path) {
			return isSameFile(path, data)
		}
		return filepath.Base(path) == filepath.Base(data) // the server's working directory is not known
	}
	dir := data
	for range projectDepth {
		dir = filepath.Dir(dir)
		for _, file := range InProject(dir, os.LookupEnv) {
			if s, ok := readServer(file, isData); ok {
				servers = append(servers, s)
			}
		}
	}
	return servers
}

// readServer returns the server of a zeo.conf, if that has a storage whose path isData accepts.
func readServer(file string, isData func(path string) bool) (s Server, ok bool) {
	conf, err := Read(file, os.LookupEnv)
	if err != nil || !conf.IsServer() {
		return s, false
	}
	storages, _ := conf.Storages()
	i := slices.IndexFunc(storages, func(s Storage) bool { return isData(s.Data.Text) })
	if i < 0 {
		return s, false
	}
	return Server{File: file, Storage: storages[i].Name, Address: conf.ServerValue("address"),
		QueueSize: conf.ServerValue("invalidation-queue-size"), Age: conf.ServerValue("invalidation-age")}, true
}

// ServerValue returns the value of a key in the section zeo of a file; "" if it is not set, or not known.
func (s *Section) ServerValue(key string) (text string) {
	for _, section := range s.Sections {
		if values := section.Values[key]; section.Type == "zeo" && len(values) > 0 && values[0].Unset == "" {
			text = values[0].Text
		}
	}
	return text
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
