package live

import (
	"context"
	"errors"
	"io"
	"os"
	"time"

	"github.com/fsnotify/fsnotify"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/durable"
)

// lookEvery is the pause between two looks at Data.fs while the file system reports its changes, and between two looks
// whether it is still the same file.
const lookEvery = time.Second

// changes returns a channel that receives a value after a change of a file; nil when the file system reports none.
func changes(path string) (changed <-chan struct{}, end func()) {
	n, err := fsnotify.NewWatcher()
	if err != nil {
		return nil, func() {}
	}
	end = func() { go n.Close() }
	if n.Add(path) != nil {
		end()
		return nil, func() {}
	}
	c := make(chan struct{}, 1)
	go func() {
		for range n.Events {
			select {
			case c <- struct{}{}:
			default:
			}
		}
	}()
	go func() {
		for range n.Errors { // an overflow: the next look finds what was lost
		}
	}()
	return c, end
}

// follow puts each commit into the journal, until ctx is done or the journal cannot go on, and returns why a backup is
// due.
func (m *master) follow(ctx context.Context) (why error) {
	f, err := durable.Open(m.Data, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	data, err := filestorage.NewFile(filestorage.OSFile{File: f}, m.Data)
	if err != nil {
		return err
	}
	if holds, err := (repository.Boundary{Boundary: m.at}).Holds(data); err != nil || !holds {
		return fault.New(nil, "Data.fs is not the one that was backed up")
	}
	var changed <-chan struct{}
	if !m.Deaf {
		var end func()
		changed, end = changes(m.Data)
		defer end()
	}
	told := true // the file system has reported a change since the last look
	looked, idle := time.Now(), int64(0)
	for {
		if !m.busy { // else the backup must move
			m.Observer.Moved()
		}
		size, err := data.Size()
		if err != nil || size < m.at.Position {
			return fault.New(nil, "Data.fs has become shorter")
		}
		if size > m.at.Position && size != idle {
			was := m.at.Position
			if idle, why = m.take(ctx, f, data); why != nil {
				return why
			}
			if !told && m.at.Position > was && !m.Deaf { // a mount that reports nothing, or the report comes late
				select {
				case <-changed:
				case <-time.After(m.Poll):
					m.Deaf = true
				}
			}
		}
		if !m.busy && !m.failing { // else a backup comes anyway
			if taken := m.stream.taken.Swap(nil); taken != nil && *taken == m.head.Name {
				return errJournalTaken
			}
		}
		switch now := time.Now(); {
		case m.size >= m.Size && !m.busy, m.size >= 2*MaxSize:
			return errHasItsSize
		case now.Sub(looked) >= lookEvery:
			looked = now
			if !same(f, m.Data) {
				return fault.New(nil, "Data.fs was replaced")
			}
			if err := m.mustHaveMagic(data); err != nil {
				return err
			}
			if !m.busy { // else the backup creates one
				if _, err := repository.ReadLog(m.Repository).Read(ctx, m.head.Next()); err == nil {
					return fault.New(nil, "the log has an entry of another process")
				}
				if !repository.NamesChanged(m.Repository).Equal(m.named) { // the shipment after the backup has them
					return errNamesChanged
				}
			}
		}
		pause := lookEvery
		if m.Deaf || changed == nil {
			pause = m.Poll
		}
		told = false
		select {
		case <-ctx.Done():
			return fault.New(nil, "the interval has passed")
		case <-changed:
			told = true
		case <-time.After(pause):
		}
	}
}

// errHasItsSize is why follow ends while a later call can go on.
var errHasItsSize = errors.New("the journal has reached its maximum size")

// errNamesChanged is why follow ends when a moment was given a name, or lost one.
var errNamesChanged = errors.New("the names of moments have changed")

// mustHaveMagic refuses a Data.fs that was converted in place: only a full has its first bytes.
func (m *master) mustHaveMagic(data *filestorage.File) error {
	magic, err := data.Magic()
	if err == nil && magic != m.magic {
		err = fault.New(nil, "Data.fs begins with %s now, and the chain with %s", magic, m.magic)
	}
	return err
}

func same(f *os.File, path string) bool {
	opened, err := f.Stat()
	now, err2 := os.Stat(path)
	return err == nil && err2 == nil && os.SameFile(opened, now)
}

// take puts what was committed since the last look into the journal. why is set for what needs an increment. idle is
// the size of a Data.fs whose end is no transaction: there is nothing to look at until it has another one.
func (m *master) take(ctx context.Context, f *os.File, data *filestorage.File) (idle int64, why error) {
	size, err := data.Size()
	if err != nil {
		return 0, err
	}
	var head [filestorage.TxnHeaderSize]byte
	if _, err := f.ReadAt(head[:], m.at.Position); err != nil {
		return 0, nil // it is being written
	}
	var h filestorage.TxnHeader
	if h.Decode(head[:]); h.Status == filestorage.StatusVoted && h.RecordLen() >= size-m.at.Position {
		return 0, nil // no commit: it may be aborted. With bytes after it, the status may be damaged
	}
	ext, err := data.Committed(ctx, m.at.Position)
	switch {
	case err != nil:
		return 0, err
	case ext.Transactions == 0 && ext.Tail == filestorage.TailInFlight:
		return 0, nil
	case ext.Transactions == 0:
		return size, nil
	}
	end := history.Boundary{Position: ext.End, LastTID: ext.Last}
	// The server makes a transaction durable after it has marked it as committed. No standby may have it before.
	synced := make(chan error, 1)
	go func() { synced <- f.Sync() }()
	return 0, m.add(ctx, data, end, synced)
}

// add puts the transactions up to a boundary into the journal, when they are durable in Data.fs. Its blobs are in the
// repository before.
func (m *master) add(ctx context.Context, data *filestorage.File, end history.Boundary, synced <-chan error) error {
	size := end.Position - m.at.Position
	var blobs []blob.Blob
	var err error
	if size > journal.MaxFrame {
		err = errors.New("the new commits are too large for the journal")
	} else {
		blobs, err = incremental.StoreBlobs(ctx, m.Repository, m.Blobs, data, m.at.Position, end.Position)
	}
	if err = errors.Join(err, <-synced); err != nil {
		if failed := (*os.PathError)(nil); errors.As(err, &failed) && failed.Op == "sync" { // Linux reports it once
			m.Log.Warn("a commit could not be written to the master's disk", "err", failed,
				"next", "check that disk and its free space")
		}
		return err
	}
	raw := make([]byte, size)
	if _, err := io.ReadFull(streams.ReadSectionTwice(data, m.Data, m.at.Position, end.Position), raw); err != nil {
		return err
	}
	check := filestorage.NewChecker(m.Data, m.at.Position) // a damaged header needs an increment, which reports it
	fresh := commits{entry: m.head.Name, after: m.at.LastTID, last: end.LastTID}
	check.OnTransaction = func(_ int64, h filestorage.TxnHeader) error {
		if h.TID <= m.newest { // it was committed during the last backup, so the journal before has it too
			fresh.after = h.TID
		} else if fresh.first == 0 {
			fresh.first = h.TID
		}
		return nil
	}
	if _, err := check.Write(raw); err != nil {
		return err
	}
	if err := errors.Join(check.Close(), m.mustHaveMagic(data)); err != nil {
		return err
	}
	to, err := repository.BoundaryOf(data, end.Position, end.LastTID)
	if err != nil {
		return err
	}
	if fresh.first != 0 {
		m.waits.expect(fresh)
		m.newest = fresh.last
	}
	m.stream.add(journal.Frame{Start: m.at.Position, End: end.Position, Last: end.LastTID, Raw: raw, Blobs: blobs},
		m.enc)
	m.at = to.Boundary
	if m.size += size; m.at.Position > m.brought.Position {
		m.brought = m.at
	}
	return nil
}
