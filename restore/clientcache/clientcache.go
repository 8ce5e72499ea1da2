// Package clientcache makes ZEO clients drop their caches after commits were lost or undone.
//
// A client that connects asks the server what has changed since the last transaction that it has seen. The server
// answers from its last invalidation-queue-size transactions, and never notices that it does not have the client's. So
// the client goes on showing a commit that is gone. If the queue does not reach back to that transaction, the client
// drops its cache. So Expire appends as many empty transactions, which change no object, as the queue holds:
//
//	count := clientcache.QueueSize(data, setting)
//	err := clientcache.Expire(ctx, data, clientcache.Options{From: position, Lost: tid, Count: count})
//
// They are ordinary commits of the master, so backups and standbys get them. A pack drops a transaction without a
// current record. If it dropped them all, the server's last tid would go back, and each client would refuse the server
// after its next restart. So the last one has a record for the root: as in an undo, a back pointer to its unchanged
// data.
package clientcache

import (
	"context"
	"encoding/binary"
	"errors"
	"os"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
)

// Description is that of each empty transaction, for Zope's undo list.
const Description = "zodbrepl: ZEO clients drop their caches"

// maxAhead is how far the clock that made a lost transaction may be ahead. A later tid is ignored, since all further
// commits would be dated after it. A client that has seen it refuses to connect.
const maxAhead = time.Hour

// Options are the options of Expire.
type Options struct {
	// From is the position at which the history was cut: the end of what was recovered or applied.
	From int64
	// Lost is the newest transaction that is known to be gone; 0: none is known.
	Lost  filestorage.TID
	Count int // see QueueSize
	// Index is the index up to From, if the caller has it. It saves reading one, unless a transaction follows From.
	Index *filestorage.Index
}

// Expire makes the Data.fs at the path data end with Count empty transactions after From, durably. The caller holds
// its lock. A second call appends only those that are missing. Data.fs.index stays valid.
//
// What a crash leaves after each point:
//
//	expiring   some of the transactions, the last perhaps in part: the next call saves that part as Data.fs.trN, as
//	           FileStorage does, and appends the rest
//	expired    all of them
func Expire(ctx context.Context, data string, o Options) error {
	if err := expire(ctx, data, o); err != nil {
		return fault.New(nil, "cannot append to %s the empty transactions that make ZEO clients drop their caches",
			data).Because(err).Keeping("no transaction was changed").
			Remedy("fix the cause, and run this command again before you start ZEO")
	}
	return nil
}

func expire(ctx context.Context, data string, o Options) (err error) {
	osf, err := durable.Open(data, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, osf.Close()) }()
	file, err := filestorage.NewFile(filestorage.OSFile{File: osf}, data)
	if err != nil {
		return err
	}
	end, err := file.Committed(ctx, o.From)
	if err != nil {
		return err
	}
	if err := cutUncommitted(osf, data, end); err != nil {
		return err
	}

	now := clock.Now(ctx)
	if o.Lost > filestorage.TIDFromTime(now.Add(maxAhead)) {
		o.Lost = 0
	}
	last, present, err := emptyEnd(file, end.End, o)
	if err != nil {
		return err
	}
	var b []byte
	if missing := o.Count - present; missing > 0 {
		if end.End != o.From {
			o.Index = nil
		}
		root, err := findRoot(ctx, osf, data, end.End, o.Index)
		if err != nil {
			return err
		}
		b = encode(end.End, max(filestorage.TIDFromTime(now), last+1, o.Lost+1), missing, root)
	}

	half := len(b) / 2
	if _, err := osf.WriteAt(b[:half], end.End); err != nil {
		return err
	}
	crashpoint.At(ctx, "expiring")
	if _, err := osf.WriteAt(b[half:], end.End+int64(half)); err != nil {
		return err
	}
	if err := osf.Sync(); err != nil {
		return err
	}
	crashpoint.At(ctx, "expired")
	return nil
}

// cutUncommitted saves and removes the bytes after the last commit, where FileStorage would.
func cutUncommitted(osf *os.File, data string, end filestorage.Extent) error {
	switch end.Tail {
	case filestorage.TailClean:
		return nil
	case filestorage.TailDamaged:
		return fault.New(fault.Corrupt, "damage at position %d: %s", end.End, end.Reason)
	}
	if _, err := durable.KeepTail(osf, data, end.End); err != nil {
		return err
	}
	return osf.Truncate(end.End)
}

// emptyEnd returns the last tid before the position end, and counts the empty transactions there that already serve.
func emptyEnd(file *filestorage.File, end int64, o Options) (last filestorage.TID, count int, err error) {
	for t, err := range file.Backwards(end) {
		if err != nil {
			return 0, 0, err
		}
		last = max(last, t.TID)
		if t.Pos < o.From || !t.IsEmpty() || t.TID <= o.Lost || count == o.Count {
			break
		}
		count++
	}
	return last, count, nil
}

// encode returns count empty transactions for the position pos, with the tids from first on. The last one points back
// to the record at the position root, unless that is 0.
func encode(pos int64, first filestorage.TID, count int, root int64) (b []byte) {
	for i := range count {
		tid := first + filestorage.TID(i)
		var record []byte
		if i == count-1 && root != 0 {
			record = filestorage.DataHeader{OID: filestorage.RootOID, TID: tid, TxnPos: uint64(pos) + uint64(len(b)),
				Prev: uint64(root), Back: uint64(root)}.Append(nil)
		}

		h := filestorage.TxnHeader{TID: tid, Status: filestorage.StatusCommitted,
			DescriptionLen: uint16(len(Description))}
		h.Length = uint64(h.HeaderLen()) + uint64(len(record))
		b = append(h.Append(b), Description...)
		b = append(b, record...)
		b = binary.BigEndian.AppendUint64(b, h.Length)
	}
	return b
}

// HasOnlyEmptyEnd reports whether the Data.fs at the path data has bytes after the position from, and Expire may have
// written all of them: they hold no commit that changes an object. A file that cannot be read does not qualify.
func HasOnlyEmptyEnd(ctx context.Context, data string, from int64) bool {
	file, closer, err := filestorage.Open(data)
	if err != nil {
		return false
	}
	defer closer.Close()
	end, err := file.Committed(ctx, from)
	if err != nil || end.Tail == filestorage.TailDamaged || end.End == from && end.InFlight == 0 {
		return false
	}
	_, count, err := emptyEnd(file, end.End, Options{From: from, Count: int(end.Transactions)})
	return err == nil && int64(count) == end.Transactions
}
