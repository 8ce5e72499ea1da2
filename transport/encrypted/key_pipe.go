package encrypted

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// MaxKey is the greatest size of a key file, in bytes.
const MaxKey = 16 << 10

type delivery struct {
	from fs.FileInfo
	text []byte
	err  error
}

// received is global because the descriptors of a process are.
var received = struct {
	sync.Mutex
	byPath map[string]delivery
}{byPath: map[string]delivery{}}

// IsPipe reports whether a path is a named pipe, or a descriptor such as /dev/fd/63 or /dev/stdin.
func IsPipe(path string) bool {
	if _, ok := descriptor(path); ok || path == "" {
		return ok
	}
	fi, err := os.Lstat(path)
	return err == nil && fi.Mode()&fs.ModeNamedPipe != 0
}

func descriptor(path string) (fd int, ok bool) {
	dir, name := filepath.Split(path)
	fd, err := strconv.Atoi(name)
	return fd, path == "/dev/stdin" || err == nil && (dir == "/dev/fd/" || dir == "/proc/self/fd/")
}

// Receive reads a pipe to its end, unless that was done before, and ignores any other path. FromPipe reports a
// failure.
func Receive(path string) {
	if !IsPipe(path) {
		return
	}
	from, err := os.Stat(path)
	if err != nil {
		return
	}
	path, _ = filepath.Abs(path) // FromPipe does the same
	received.Lock()
	defer received.Unlock()
	if _, isDescriptor := descriptor(path); !isDescriptor && received.byPath[path].from != nil {
		return // a service resolves its options again; a new pipe of that name is for another process
	}
	for _, d := range received.byPath {
		if os.SameFile(d.from, from) {
			received.byPath[path] = d
			return
		}
	}
	text, err := readPipeOnce(path, from.Mode())
	received.byPath[path] = delivery{from, text, err}
}

func readPipeOnce(path string, mode fs.FileMode) ([]byte, error) {
	if mode&fs.ModeDevice != 0 {
		return nil, errors.New("it is a terminal or another device, not a pipe")
	}
	f, err := open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if mode.IsRegular() { // its offset is shared with the next command of a script
		return streams.ReadSmall(io.NewSectionReader(f, 0, MaxKey+1), path, MaxKey)
	}
	text, err := streams.ReadSmall(f, path, MaxKey)
	if err == nil && len(text) == 0 {
		err = fault.New(nil, "the pipe is empty").Remedy("check the command that writes the key into the pipe")
	}
	return text, err
}

// open duplicates a descriptor: by its path, neither a socket nor the pipe of another user can be opened.
func open(path string) (*os.File, error) {
	fd, ok := descriptor(path)
	if !ok {
		return os.Open(path)
	}
	if flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0); err != nil || flags&unix.FD_CLOEXEC != 0 {
		return nil, notReceived() // this process has opened it for itself
	}
	fd, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), path), nil
}

// HoldKey makes a key that a person has typed readable as if it had come through a pipe, until forget is called.
func HoldKey(text []byte) (path string, forget func()) {
	path = "/dev/typed-key"
	received.Lock()
	defer received.Unlock()
	received.byPath[path] = delivery{text: text}
	return path, func() {
		received.Lock()
		defer received.Unlock()
		delete(received.byPath, path)
	}
}

// FromPipe returns what Receive has read from a path, even if the pipe is gone. isPipe is false for any other file.
func FromPipe(path string) (text []byte, isPipe bool, err error) {
	path, _ = filepath.Abs(path) // without a working directory, a relative path is no pipe
	received.Lock()
	d, ok := received.byPath[path]
	received.Unlock()
	if ok || !IsPipe(path) {
		return d.text, ok, d.err
	}
	if fi, err := os.Stat(path); err == nil && fi.Mode().IsRegular() {
		return nil, false, nil
	}
	return nil, true, notReceived()
}

func notReceived() error {
	return fault.New(nil, "this command was not given that pipe").
		Remedy("give the key again with --key: a pipe serves only one command\n" +
			"sudo closes the pipe of <(...): there, pipe the key to standard input, and give /dev/stdin")
}
