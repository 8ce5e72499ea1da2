package auditstate

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"iter"
	"os"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
)

// List identifies a blob list.
type List struct {
	SHA256 history.Hash
	Size   int64 // of its file
}

// Union is an open file with the stored blobs of many lists. Successive full backups list nearly the same blobs, so it
// has each blob once, with the range of lists that have it:
//
//	number of lists   4 bytes
//	each list         SHA-256, size                               40 bytes
//	each range        oid, tid, size, SHA-256, first list, end    64 bytes; sorted by oid and tid
//	SHA-256           of all bytes before it
//
// A blob that is missing from a list between two others has two ranges. The zero value has no lists.
type Union struct {
	Lists []List

	file  *os.File
	spans *io.SectionReader
}

// span is a blob that the lists from first to before end have.
type span struct {
	blob.Blob
	first, end uint32
}

const spanSize = 64

// OpenUnion returns the union in a file, or an empty one if that is missing or damaged. Close it.
func OpenUnion(ctx context.Context, store backend.Dir, name string) Union {
	f, err := store.OpenAt(ctx, name)
	if err != nil {
		return Union{}
	}
	u, err := readUnion(ctx, f)
	if err != nil {
		f.Close()
		return Union{}
	}
	return u
}

func readUnion(ctx context.Context, f *os.File) (Union, error) {
	in, err := verifiedContent(ctx, f)
	if err != nil {
		return Union{}, err
	}

	size := in.Size()
	var count uint32
	if err := binary.Read(in, binary.BigEndian, &count); err != nil || int64(count) > size {
		return Union{}, fault.Corrupt
	}
	lists := make([]List, count)
	if err := binary.Read(in, binary.BigEndian, lists); err != nil {
		return Union{}, err
	}
	start, err := in.Seek(0, io.SeekCurrent)
	return Union{Lists: lists, file: f, spans: io.NewSectionReader(f, start, size-start)}, err
}

// Close closes the file.
func (u Union) Close() {
	if u.file != nil {
		u.file.Close()
	}
}

// Blobs yields the blobs of the selected lists, by oid and tid. A blob may be repeated, and has other content each
// time if the lists disagree.
func (u Union) Blobs(selects func(List) bool) iter.Seq2[blob.Blob, error] {
	return func(yield func(blob.Blob, error) bool) {
		for s, err := range u.selected(selects) {
			if !yield(s.Blob, err) {
				return
			}
		}
	}
}

// selected yields the ranges that a union of only the selected lists would have.
func (u Union) selected(selects func(List) bool) iter.Seq2[span, error] {
	before := make([]uint32, len(u.Lists)+1) // how many of the lists before an index are selected
	for i, l := range u.Lists {
		before[i+1] = before[i]
		if selects(l) {
			before[i+1]++
		}
	}
	return func(yield func(span, error) bool) {
		if u.file == nil {
			return
		}
		in := bufio.NewReaderSize(io.NewSectionReader(u.spans, 0, u.spans.Size()), 64<<10)
		var b [spanSize]byte
		for range u.spans.Size() / spanSize {
			_, err := io.ReadFull(in, b[:])
			s := decodeSpan(b[:])
			if err == nil && (s.first > s.end || int(s.end) > len(u.Lists)) {
				err = errors.New("a range has no lists")
			}
			if err != nil {
				yield(span{}, fault.New(nil, "cannot read %s: %s", u.file.Name(), err))
				return
			}
			s.first = before[s.first]
			s.end = before[s.end]
			if s.first < s.end && !yield(s, nil) {
				return
			}
		}
	}
}

// SaveWith replaces the file with the union of its lists and one more. An error of blobs leaves the file unchanged.
func (u Union) SaveWith(ctx context.Context, store backend.Dir, name string, l List,
	blobs iter.Seq2[blob.Blob, error]) error {
	n := uint32(len(u.Lists))
	merged := func(yield func(span, error) bool) {
		next, stop := iter.Pull2(u.selected(func(List) bool { return true }))
		defer stop()
		old, unread, more := next()
		for b, err := range blobs {
			if err != nil {
				yield(span{}, err)
				return
			}
			added := span{b, n, n + 1}
			for ; more && (unread != nil || old.Compare(b.ID) <= 0); old, unread, more = next() {
				if unread == nil && old.Blob == b && old.end == n {
					added.first = old.first
				} else if !yield(old, unread) {
					return
				}
			}
			if !yield(added, nil) {
				return
			}
		}
		for more && yield(old, unread) {
			old, unread, more = next()
		}
	}
	return saveUnion(ctx, store, name, append(slices.Clip(u.Lists), l), merged)
}

// SaveOnly replaces the file with the union of the selected lists.
func (u Union) SaveOnly(ctx context.Context, store backend.Dir, name string, selects func(List) bool) error {
	lists := slices.DeleteFunc(slices.Clone(u.Lists), func(l List) bool { return !selects(l) })
	return saveUnion(ctx, store, name, lists, u.selected(selects))
}

func saveUnion(ctx context.Context, store backend.Dir, name string, lists []List, spans iter.Seq2[span, error]) error {
	return saveLarge(ctx, store, name, func(out *bufio.Writer) error {
		_ = binary.Write(out, binary.BigEndian, uint32(len(lists))) // out keeps its first error
		_ = binary.Write(out, binary.BigEndian, lists)
		for s, err := range spans {
			if err == nil {
				_, err = out.Write(s.appendTo(out.AvailableBuffer()))
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

func (s span) appendTo(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(s.OID))
	b = binary.BigEndian.AppendUint64(b, uint64(s.TID))
	b = binary.BigEndian.AppendUint64(b, uint64(s.Size))
	b = append(b, s.SHA256[:]...)
	b = binary.BigEndian.AppendUint32(b, s.first)
	return binary.BigEndian.AppendUint32(b, s.end)
}

func decodeSpan(b []byte) span {
	oid, tid := binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])
	id := blob.ID{OID: filestorage.OID(oid), TID: filestorage.TID(tid)}
	return span{
		Blob: blob.Blob{ID: id, State: blob.Stored, Size: int64(binary.BigEndian.Uint64(b[16:])),
			SHA256: [sha256.Size]byte(b[24:56])},
		first: binary.BigEndian.Uint32(b[56:]),
		end:   binary.BigEndian.Uint32(b[60:]),
	}
}
