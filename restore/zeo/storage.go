package zeo

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"zodbrepl/filestorage"
)

// Storage is a Data.fs that clients read. It shows no more of the file than Show and Extend have told it, and each
// transaction as a whole.
//
// A reader looks up a position under the lock, reads the file without it, and puts its answer into the queue of the
// client under the lock again, when nothing newer has come between: so no answer is behind an invalidation that makes
// it old.
type Storage struct {
	// Fetch, unless it is nil, opens the blobs that the blob directory does not have. Set it before the first client
	// connects. Its error matches fs.ErrNotExist for a blob that is known to be missing. It must verify the content
	// before it returns: ZEO's client keeps the part of a failed transfer, and refuses that blob from then on.
	Fetch func(context.Context, filestorage.OID, filestorage.TID) (io.ReadCloser, error)

	mu sync.RWMutex // held for changes of what follows
	shown
	clients map[*client]struct{}
	// recent has the last invalidations, which the queues of all clients share; recent2 has them for Python 2.
	recent, recent2 slab
	// old is what was shown before a pack, for those who have begun to read then.
	old atomic.Pointer[Storage]

	isUndone bool // see Undo; only the caller of Show uses it
}

// stays is how long the file before a pack is kept open: longer than nearly all transactions last.
const stays = time.Minute

// shown is what a storage shows.
type shown struct {
	data  string
	file  *filestorage.File
	index *filestorage.Index
	end   int64
	last  filestorage.TID
	// packed is the last transaction of a file when it took the place of another one, else 0. Objects that existed
	// before may be missing.
	packed filestorage.TID

	blobs string // the blob directory, "" for none. It may hang, so only sendBlob looks at it
}

// posKeyError is the error for an object that does not exist, or not at that time.
func posKeyError(args ...any) error { return &remoteError{"ZODB.POSException.POSKeyError", args} }

func typeError(text string) error { return &remoteError{"builtins.TypeError", tuple{text}} }

// remoteError is an error that the client raises as an exception of Python.
type remoteError struct {
	class string
	args  tuple
}

func (e *remoteError) Error() string { return fmt.Sprint(e.class, e.args) }

// Open returns a storage of the Data.fs at a path as it is, with all that was committed to it. blobs is its blob
// directory, "" for none.
func Open(ctx context.Context, data, blobs string) (*Storage, error) {
	file, closer, err := filestorage.Open(data)
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	ext, err := file.LastCommit(ctx)
	if err != nil {
		return nil, err
	}
	index, err := file.IndexAt(ctx, ext.End)
	if err != nil {
		return nil, err
	}
	if blobs != "" {
		if _, err := filestorage.FindBlobLayout(blobs); err != nil {
			return nil, err
		}
	}
	s := &Storage{}
	return s, s.Show(ctx, data, blobs, index, ext.End)
}

// Show shows the Data.fs at a path, and a blob directory, "" for none: the first one, or another than before. It shows
// it up to the commit boundary end. index is of that part, and only Extend changes it from then on.
//
// Clients learn which objects have changed, and keep the rest: so it is after a pack. They learn of all new
// transactions at once: the pack may have removed a part of one, which a later one replaced, and a client that knew
// the one without the other would read half of it. When the file lacks the last transaction that they know, or
// after Undo, their connections are closed, since their caches are ahead.
func (s *Storage) Show(ctx context.Context, data, blobs string, index *filestorage.Index, end int64) error {
	file, _, err := filestorage.Open(data) // it is closed when no reader has it any more
	if err != nil {
		return err
	}
	last, ok, err := file.LastBefore(end)
	if err != nil {
		return err
	}
	known, first := s.last, s.file == nil || s.isUndone
	var oids []filestorage.OID
	if !first {
		if oids, err = changed(ctx, file, end, known); err != nil {
			return err
		}
	}
	defer s.told()
	s.mu.Lock()
	defer s.mu.Unlock()
	old := &Storage{shown: s.shown}
	s.shown = shown{data: data, file: file, index: index, end: end, blobs: blobs}
	if ok {
		s.last = last.TID
	}
	s.old.Store(nil)
	if !first {
		s.packed = s.last
	}
	if !first && s.last > known {
		s.old.Store(old)
		time.AfterFunc(stays, func() { s.old.CompareAndSwap(old, nil) })
	}
	if s.last < known || s.isUndone {
		for c := range s.clients {
			c.close("the standby has lost transactions that the client has already seen")
		}
		s.isUndone = false
		return nil
	}
	// A client keeps what it had as valid until the transaction that it is told of. Nobody knows any more when that
	// really ended, so it ends right behind what the client knew, as if there had been a transaction.
	if s.last > known+1 {
		s.invalidate(known+1, oids)
	}
	if s.last > known {
		s.invalidate(s.last, oids)
	}
	return nil
}

// Undo announces that the file of the next Show is a rollback, which may end after the last transaction that clients
// know and still not have it. They connect again, and getInvalidations makes those drop their caches that had an
// undone transaction. It must not be called at the same time as Show.
func (s *Storage) Undo() { s.isUndone = true }

// Extend shows what was appended to the Data.fs, up to the commit boundary to. It must not be called at the same time
// as Show or itself.
func (s *Storage) Extend(ctx context.Context, to int64) error {
	defer s.told()
	for t, err := range s.file.Transactions(s.end) {
		if err == nil {
			err = ctx.Err()
		}
		if err != nil {
			return err
		}
		if t.Pos >= to {
			break
		}
		records, oids, err := recordsOf(t)
		if err != nil {
			return err
		}
		s.mu.Lock()
		for _, r := range records {
			s.index.Set(r.OID, r.Pos)
		}
		s.end, s.last = t.End(), t.TID
		s.invalidate(t.TID, oids)
		s.mu.Unlock()
	}
	return nil
}

// recordsOf returns the records of a transaction, and the objects that it has changed.
func recordsOf(t filestorage.Transaction) (records []filestorage.Record, oids []filestorage.OID, err error) {
	if t.Status == filestorage.StatusUndone { // FileStorage skips its records
		return nil, nil, nil
	}
	for r, err := range t.Records() {
		if err != nil {
			return nil, nil, err
		}
		records, oids = append(records, r), append(oids, r.OID)
	}
	return records, oids, nil
}

// changed returns each object that was changed after a transaction.
func changed(ctx context.Context, file *filestorage.File, end int64, after filestorage.TID) ([]filestorage.OID,
	error) {
	seen := make(map[filestorage.OID]struct{})
	for t, err := range file.Backwards(end) {
		if err == nil {
			err = ctx.Err()
		}
		if err != nil {
			return nil, err
		}
		if t.TID <= after {
			break
		}
		_, oids, err := recordsOf(t)
		if err != nil {
			return nil, err
		}
		for _, oid := range oids {
			seen[oid] = struct{}{}
		}
	}
	return slices.Sorted(maps.Keys(seen)), nil
}

// invalidate puts a transaction into the queues of the clients, and told sends what waits there: the transactions of a
// large increment cost few writes. The lock is held.
func (s *Storage) invalidate(tid filestorage.TID, oids []filestorage.OID) {
	if len(s.clients) == 0 {
		return
	}
	message := s.recent.keep(appendMessage(nil, 0, true, "invalidateTransaction", tuple{tid, oids}))
	var message2 []byte
	for c := range s.clients {
		c.server.Invalidations.Add(1)
		if !c.python2 {
			c.push(message, true)
			continue
		}
		if message2 == nil {
			message2 = s.recent2.keep(message)
			toPython2(message2[4:])
		}
		c.push(message2, true)
	}
}

func (s *Storage) told() {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for c := range s.clients {
		c.push(nil, false)
	}
}

// view returns what the storage shows now, and the number of objects. The index may change.
func (s *Storage) view() (v shown, objects int) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.shown, s.index.Len()
}
