package crossref

import (
	"context"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
)

// reachedBit marks a position in the index of a Snapshot, so that the marks need no memory.
const reachedBit = 1 << 62

// object is an object of one of several databases.
type object struct {
	in  *Snapshot
	oid filestorage.OID
}

func (o object) isReached() bool {
	pos, _ := o.in.index.Get(o.oid)
	return pos&reachedBit != 0
}

// walk follows references through several databases, as the site does.
type walk struct {
	databases map[string]*Snapshot
	pending   []object
	parser    objects.Parser
	buf       []byte
	// hasUnread: the references of a reached object are not known, so any object may be in use.
	hasUnread bool
}

// markReachable marks the objects to which the root of any database leads. After that, Snapshot.Foreign does not work.
// isExact is false if more objects may be reachable.
func markReachable(ctx context.Context, databases map[string]*Snapshot) (isExact bool, err error) {
	w := walk{databases: databases}
	for _, s := range databases {
		w.reach(object{s, 0})
	}

	for len(w.pending) > 0 && ctx.Err() == nil {
		last := len(w.pending) - 1
		next := w.pending[last]
		w.pending = w.pending[:last]
		if err := w.follow(next); err != nil {
			return false, err
		}
	}
	return !w.hasUnread, ctx.Err()
}

func (w *walk) reach(o object) {
	pos, _ := o.in.index.Get(o.oid)
	if pos != 0 && pos&reachedBit == 0 {
		o.in.index.Set(o.oid, pos|reachedBit)
		w.pending = append(w.pending, o)
	}
}

func (w *walk) follow(from object) error {
	data, err := w.read(from)
	if err != nil {
		return err
	}

	_, unreadable := w.parser.Parse(data, func(to objects.Reference) {
		in := from.in
		if to.Database != nil {
			in = w.databases[string(to.Database)]
		}
		if in != nil && !to.Weak {
			w.reach(object{in, to.OID})
		}
	})
	w.hasUnread = w.hasUnread || unreadable != nil
	return nil
}

// read returns the current data of a reached object, or none if that is too large. It is valid until the next read.
func (w *walk) read(o object) ([]byte, error) {
	pos, _ := o.in.index.Get(o.oid)
	record, data, err := o.in.file.ReadSmallRecord(pos&^reachedBit, w.buf, objects.MaxRecord)
	if err == nil && record.DataLen == 0 {
		record, _, err = o.in.file.Resolve(record)
		if err == nil {
			_, data, err = o.in.file.ReadSmallRecord(record.Pos, w.buf, objects.MaxRecord)
		}
	}

	if cap(data) > cap(w.buf) {
		w.buf = data[:0]
	}
	return data, err
}
