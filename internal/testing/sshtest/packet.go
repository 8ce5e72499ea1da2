package sshtest

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
)

// Packets of SFTP, version 3:
//
//	| length u32 | type u8 | id u32 | fields ... |       strings are | length u32 | bytes |
const (
	typeInit     = 1
	typeVersion  = 2
	typeOpen     = 3
	typeClose    = 4
	typeRead     = 5
	typeWrite    = 6
	typeLstat    = 7
	typeFstat    = 8
	typeSetstat  = 9
	typeFsetstat = 10
	typeOpendir  = 11
	typeReaddir  = 12
	typeRemove   = 13
	typeMkdir    = 14
	typeRmdir    = 15
	typeRealpath = 16
	typeStat     = 17
	typeRename   = 18
	typeReadlink = 19
	typeSymlink  = 20
	typeStatus   = 101
	typeHandle   = 102
	typeData     = 103
	typeName     = 104
	typeAttrs    = 105
	typeExtended = 200
)

var opNames = map[byte]string{
	typeInit: "init", typeOpen: "open", typeClose: "close", typeRead: "read", typeWrite: "write", typeLstat: "lstat",
	typeFstat: "fstat", typeSetstat: "setstat", typeFsetstat: "fsetstat",
	typeOpendir: "opendir", typeReaddir: "readdir",
	typeRemove: "remove", typeMkdir: "mkdir", typeRmdir: "rmdir", typeRealpath: "realpath", typeStat: "stat",
	typeRename: "rename", typeReadlink: "readlink", typeSymlink: "symlink",
}

// The codes of a status. OpenSSH sends a fixed text with each, never the errno.
const (
	ok               = 0
	noSuchFile       = 2
	PermissionDenied = 3
	Failure          = 4
	BadMessage       = 5
	Unsupported      = 8
)

var statusTexts = map[uint32]string{
	ok: "Success", 1: "End of file", noSuchFile: "No such file", PermissionDenied: "Permission denied",
	Failure: "Failure", BadMessage: "Bad message", 6: "No connection", 7: "Connection lost",
	Unsupported: "Operation unsupported",
}

// packet is an SFTP packet without its length:
//
//	+--------+---------+------+--------------------+
//	| length | type, 1 | id   | fields of the type |
//	| 4      |         | 4    |                    |
//	+--------+---------+------+--------------------+
//
// A string is 4 bytes of length and its bytes. All numbers are big-endian (draft-ietf-secsh-filexfer-02).
type packet []byte

func readPacket(r io.Reader) (packet, error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n == 0 || n > 1<<20 {
		return nil, errors.New("not an SFTP packet")
	}
	p := make(packet, n)
	_, err := io.ReadFull(r, p)
	return p, err
}

func writePacket(w io.Writer, p packet) error {
	b := binary.BigEndian.AppendUint32(make([]byte, 0, 4+len(p)), uint32(len(p)))
	_, err := w.Write(append(b, p...))
	return err
}

func (p packet) id() uint32 {
	if len(p) < 5 {
		return 0
	}
	return binary.BigEndian.Uint32(p[1:])
}

// strings returns n strings from the offset off on, and the offset after them. A string beyond the packet is empty.
func (p packet) strings(off, n int) (s []string, end int) {
	for range n {
		if len(p) < off+4 {
			return append(s, make([]string, n-len(s))...), off
		}
		size := int(binary.BigEndian.Uint32(p[off:]))
		if size > len(p)-off-4 {
			return append(s, make([]string, n-len(s))...), off
		}
		s = append(s, string(p[off+4:off+4+size]))
		off += 4 + size
	}
	return s, off
}

func appendString(b []byte, s string) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(len(s))), s...)
}

// head returns a packet with its type and id only.
func head(kind byte, id uint32) packet { return binary.BigEndian.AppendUint32(packet{kind}, id) }

func statusPacket(id, code uint32) packet {
	p := binary.BigEndian.AppendUint32(head(typeStatus, id), code)
	return appendString(appendString(p, statusTexts[code]), "en")
}

// namesPacket answers a readdir with n names without attributes.
func namesPacket(id uint32, n int) packet {
	p := binary.BigEndian.AppendUint32(head(typeName, id), uint32(n))
	for i := range n {
		name := fmt.Sprintf("2024-01-01-00-00-00.%d", i)
		p = binary.BigEndian.AppendUint32(appendString(appendString(p, name), name), 0)
	}
	return p
}

// withSize replaces the size in an answer with attributes, which begins them.
func withSize(p packet, size uint64) packet {
	const hasSize = 1
	if p[0] != typeAttrs || len(p) < 17 || p[8]&hasSize == 0 {
		return p
	}
	return append(binary.BigEndian.AppendUint64(slices.Clone(p[:9]), size), p[17:]...)
}

// shorten cuts the content of a write to n bytes.
func shorten(p packet, n int) packet {
	_, end := p.strings(5, 1)
	if p[0] != typeWrite || len(p) < end+12 {
		return p
	}
	n = max(0, min(n, len(p)-end-12))
	b := binary.BigEndian.AppendUint32(slices.Clone(p[:end+8]), uint32(n))
	return append(b, p[end+12:end+12+n]...)
}

// fullDisk returns the statvfs answer of a full disk: 11 numbers, the third to fifth being blocks in all, free, and
// free for users.
func fullDisk(id uint32) packet {
	p := head(201, id)
	for _, n := range []uint64{4096, 4096, 1000, 0, 0, 1000, 500, 500, 1, 0, 255} {
		p = binary.BigEndian.AppendUint64(p, n)
	}
	return p
}
