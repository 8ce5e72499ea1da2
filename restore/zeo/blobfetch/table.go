package blobfetch

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"iter"
	"os"
	"slices"
	"sync"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/repository"
)

// table has the lines of the blob lists that were read, in a scratch file: a list may have millions. The lines of a
// list follow each other in their order, and have one size, so a blob is found by bisection:
//
//	oid (8 bytes)  tid (8)  size (8)  SHA-256 (32)  index in states (1)
type table struct {
	file *os.File
	dir  string // of the file, for messages

	mu    sync.Mutex
	end   int64 // of the space that is given out
	lists map[string]*slot
}

const lineSize = 8 + 8 + 8 + 32 + 1

var states = []blob.State{blob.Stored, blob.Elsewhere, blob.Packed, blob.Missing}

// slot is the space of one list.
type slot struct {
	busy   chan struct{} // has an element while a goroutine uses the rest
	lines  lines
	isRead bool

	damagedUntil time.Time // the list is not requested again before
}

// damageLasts is how long a list counts as damaged. Each blob would download it again, but a repair may restore it.
const damageLasts = time.Minute

// errDamagedList is the error for a list that is damaged or lost in the repository, and that no other copy gives.
var errDamagedList = errors.New("damaged blob list")

// lines are those of a list: in the table, or in memory for a journal.
type lines struct {
	table        *table
	start, count int64
	journal      []blob.Blob
}

// listWriter writes a list into its slot, in place of an earlier attempt. It returns the error of the list.
type listWriter func(iter.Seq2[blob.Blob, error]) error

func newTable(file *os.File, dir string) *table {
	return &table{file: file, dir: dir, lists: map[string]*slot{}}
}

// once returns the lines of an increment's list. It calls read unless an earlier call has succeeded, or has just
// returned errDamagedList. Only the callers that need the same list wait for each other.
func (t *table) once(ctx context.Context, inc repository.Increment, read func(listWriter) error) (lines, error) {
	if catalog.IsJournal(inc) { // it grows, and is in memory
		var l lines
		for b := range repository.Blobs(ctx, nil, inc) {
			l.journal = append(l.journal, b)
		}
		return l, nil
	}

	s := t.slotOf(inc)
	select {
	case s.busy <- struct{}{}:
		defer func() { <-s.busy }()
	case <-ctx.Done():
		return lines{}, ctx.Err()
	}
	if s.isRead {
		return s.lines, nil
	}
	if time.Now().Before(s.damagedUntil) {
		return lines{}, errDamagedList
	}

	err := read(s.lines.write)
	if err == errDamagedList {
		s.damagedUntil = time.Now().Add(damageLasts)
	}
	if err != nil {
		return lines{}, err
	}
	s.isRead = true
	return s.lines, nil
}

func (t *table) slotOf(inc repository.Increment) *slot {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.lists[inc.File]
	if s == nil {
		s = &slot{busy: make(chan struct{}, 1), lines: lines{table: t, start: t.end}}
		t.lists[inc.File] = s
		count, _ := inc.BlobCount() // repository.Blobs yields no more
		t.end += count * lineSize
	}
	return s
}

// write is a listWriter.
func (l *lines) write(list iter.Seq2[blob.Blob, error]) error {
	out := bufio.NewWriter(io.NewOffsetWriter(l.table.file, l.start))
	l.count = 0
	var line []byte
	for b, err := range list {
		if err != nil {
			return err
		}

		line = binary.BigEndian.AppendUint64(line[:0], uint64(b.OID))
		line = binary.BigEndian.AppendUint64(line, uint64(b.TID))
		line = binary.BigEndian.AppendUint64(line, uint64(b.Size))
		line = append(line, b.SHA256[:]...)
		line = append(line, byte(slices.Index(states, b.State)))
		if _, err := out.Write(line); err != nil {
			break // Flush returns it
		}
		l.count++
	}

	if err := out.Flush(); err != nil {
		return unusableScratch(l.table.dir, err)
	}
	return nil
}

// find returns the line of a blob.
func (l lines) find(id blob.ID) (_ blob.Blob, found bool, _ error) {
	if i, found := slices.BinarySearchFunc(l.journal, id, blob.Blob.Compare); found {
		return l.journal[i], true, nil
	}

	for low, high := int64(0), l.count; low < high; {
		middle := low + (high-low)/2
		b, err := l.at(middle)
		switch {
		case err != nil:
			return b, false, err
		case b.ID == id:
			return b, true, nil
		case b.Compare(id) < 0:
			low = middle + 1
		default:
			high = middle
		}
	}
	return blob.Blob{}, false, nil
}

func (l lines) at(i int64) (b blob.Blob, _ error) {
	var line [lineSize]byte
	if _, err := l.table.file.ReadAt(line[:], l.start+i*lineSize); err != nil {
		return b, unusableScratch(l.table.dir, err)
	}

	b.OID = filestorage.OID(binary.BigEndian.Uint64(line[0:]))
	b.TID = filestorage.TID(binary.BigEndian.Uint64(line[8:]))
	b.Size = int64(binary.BigEndian.Uint64(line[16:]))
	copy(b.SHA256[:], line[24:])
	b.State = states[line[lineSize-1]]
	return b, nil
}
