package restore_test

import (
	"encoding/binary"
	"errors"
	"os"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// remembered is what was read of files that were in that state.
type remembered struct {
	files string
	value any
}

// reread returns what read returns, and reads again only when a file at the paths, or in a directory there, is another
// one. Most steps of a history change one host, and all are looked at after each.
func reread[T any](s *site, h *siteHost, what string, read func() T, paths ...string) T {
	files := ""
	for _, path := range paths {
		listing, ok := s.listed[path]
		if !ok {
			listing = s.list(path)
		}
		if s.listed != nil {
			s.listed[path] = listing
		}
		files += path + listing
	}
	if was, ok := h.seen[what]; ok && was.files == files {
		return was.value.(T)
	}
	value := read()
	h.seen[what] = remembered{files, value}
	return value
}

// atRest runs checks that change no file, so that each path is listed once for all of them. One that may have changed
// a file clears site.listed.
func (s *site) atRest(checks func()) {
	s.listed = map[string]string{}
	defer func() { s.listed = nil }()
	checks()
}

// list returns the name, inode, size and time of a file, or of each file in a directory; "" if there is none.
func (s *site) list(path string) string {
	var st unix.Stat_t
	var b []byte
	add := func(name string) {
		b = append(b, name...)
		for _, n := range []int64{int64(st.Ino), st.Size, st.Mtim.Nano()} {
			b = binary.BigEndian.AppendUint64(b, uint64(n))
		}
	}
	err := unix.Stat(path, &st)
	if errors.Is(err, os.ErrNotExist) {
		return ""
	}
	require.NoError(s.t, err, path)
	if st.Mode&unix.S_IFMT != unix.S_IFDIR {
		add("")
		return string(b)
	}
	fd, err := unix.Open(path, unix.O_DIRECTORY|unix.O_CLOEXEC, 0) // os.Open takes five more system calls
	require.NoError(s.t, err, path)
	dir := os.NewFile(uintptr(fd), path)
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	require.NoError(s.t, err)
	for _, name := range names {
		if unix.Fstatat(fd, name, &st, unix.AT_SYMLINK_NOFOLLOW) == nil {
			add(name)
		}
	}
	return string(b)
}
