package sshtest

import (
	"encoding/binary"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// local returns the path on this host of a client's path.
func (f *filter) local(p string) string {
	switch {
	case f.s.Chroot:
		return filepath.Join(f.s.Dir, path.Clean("/"+p))
	case filepath.IsAbs(p):
		return p
	}
	return filepath.Join(f.s.Dir, p)
}

// translate replaces the paths of a request by the paths on this host.
func (f *filter) translate(p packet) packet {
	off, n := p.fields()
	if n == 0 {
		return p
	}
	names, end := p.strings(off, n)
	b := slices.Clone(p[:off])
	for _, name := range names {
		b = appendString(b, f.local(name))
	}
	return append(b, p[end:]...)
}

// fields returns the offset of the first path in a request, and the number of paths.
func (p packet) fields() (off, paths int) {
	switch p[0] {
	case typeOpen, typeLstat, typeStat, typeSetstat, typeOpendir, typeRemove, typeMkdir, typeRmdir,
		typeRealpath, typeReadlink:
		return 5, 1
	case typeRename, typeSymlink:
		return 5, 2
	case typeExtended:
		name, end := p.strings(5, 1)
		switch name[0] {
		case "posix-rename@openssh.com", "hardlink@openssh.com":
			return end, 2
		case "statvfs@openssh.com":
			return end, 1
		}
	}
	return 0, 0
}

// describe returns a translated request as rules and tests see it.
func (f *filter) describe(p packet) Request {
	r := Request{Op: opNames[p[0]]}
	if off, n := p.fields(); n > 0 {
		names, _ := p.strings(off, n)
		r.Path = names[0]
		if n > 1 {
			r.NewPath = names[1]
		}
	}
	handle := 5
	if p[0] == typeExtended {
		name, end := p.strings(5, 1)
		r.Op, _, _ = strings.Cut(name[0], "@")
		handle = end
	}
	switch r.Op {
	case "close", "read", "write", "fstat", "fsetstat", "readdir", "fsync":
		h, end := p.strings(handle, 1)
		f.mu.Lock()
		r.Path = f.path[h[0]]
		f.mu.Unlock()
		if (r.Op == "read" || r.Op == "write") && len(p) >= end+12 {
			r.Offset = int64(binary.BigEndian.Uint64(p[end:]))
			r.Length = int(binary.BigEndian.Uint32(p[end+8:]))
		}
	}
	return r
}

// hideRoot removes the served directory from the answer to realpath. Names in listings are relative.
func (f *filter) hideRoot(p packet) packet {
	names, end := p.strings(9, 2)
	if !filepath.IsAbs(names[0]) {
		return p
	}
	inside := path.Join("/", strings.TrimPrefix(names[0], f.s.Dir))
	b := appendString(appendString(slices.Clone(p[:9]), inside), inside)
	return append(b, p[end:]...)
}
