package zeo

import (
	"context"
	"fmt"

	"zodbrepl/filestorage"
)

// maxIterators is how many iterators of a client may be open. ZEO's client closes those that it has forgotten.
const maxIterators = 1000

// iterators are those of a client, by numbers that it knows them by.
type iterators struct {
	next int64
	open map[int64]*iterator
}

// iterator is one over transactions or over the records of one of them. It keeps a position, and no buffer.
type iterator struct {
	file     *filestorage.File
	pos, end int64
	upTo     filestorage.TID         // the last transaction that is asked for
	last     filestorage.Transaction // the one that was returned last, or whose records are returned
	// next returns the next value, nil at the end.
	next func(*iterator) (any, error)
}

func (c *client) begin(i *iterator) (any, error) {
	if len(c.open) >= maxIterators {
		return nil, &remoteError{"builtins.ValueError", tuple{"too many iterators are open"}}
	}
	id := c.next
	c.next++
	c.open[id] = i
	return id, nil
}

// step returns the next value of an iterator, nil at its end.
func (c *client) step(_ context.Context, _ any, args tuple) (any, error) {
	id, err := numberIn(args, 0, -1)
	if err != nil {
		return nil, err
	}
	i := c.open[id]
	if i == nil {
		return nil, &remoteError{"builtins.KeyError", tuple{id}}
	}
	v, err := i.next(i)
	if v == nil || err != nil {
		delete(c.open, id)
	}
	return v, err
}

// iteratorStart iterates over the transactions between two tids, both included; None is no bound.
func (c *client) iteratorStart(_ context.Context, _ any, args tuple) (any, error) {
	first, last := filestorage.TID(0), ^filestorage.TID(0)
	for n, bound := range []*filestorage.TID{&first, &last} {
		if n < len(args) && args[n] != nil {
			id, ok := idOf(args[n])
			if !ok {
				return nil, typeError("a bound must be a tid")
			}
			*bound = filestorage.TID(id)
		}
	}
	v, _ := c.storage.view()
	from := v.file.First()
	if first > 0 {
		from = v.end
		for t, err := range v.file.Backwards(v.end) {
			if err != nil {
				return nil, err
			}
			if t.TID < first {
				break
			}
			from = t.Pos
		}
	}
	return c.begin(&iterator{file: v.file, pos: from, end: v.end, upTo: last, next: (*iterator).nextTransaction})
}

func (i *iterator) nextTransaction() (any, error) {
	for t, err := range i.file.Transactions(i.pos) {
		if err != nil || t.Pos >= i.end || t.TID > i.upTo {
			return nil, err
		}
		if t.Status == filestorage.StatusUndone {
			continue
		}
		i.last, i.pos = t, t.End()
		user, description, ext, ok, err := extensionOf(t)
		if err == nil && !ok {
			err = fmt.Errorf("transaction %s has an extension that contains more than plain values", t.TID)
		}
		return tuple{t.TID, string(t.Status), user, description, ext}, err
	}
	return nil, nil
}

// iteratorRecordStart iterates over the records of the transaction that an iterator has returned last.
func (c *client) iteratorRecordStart(_ context.Context, _ any, args tuple) (any, error) {
	id, err := numberIn(args, 0, -1)
	if err != nil {
		return nil, err
	}
	of := c.open[id]
	var tid uint64
	if len(args) > 1 {
		tid, _ = idOf(args[1])
	}
	switch {
	case of == nil:
		return nil, &remoteError{"builtins.KeyError", tuple{id}}
	case of.last.TID != filestorage.TID(tid):
		return nil, &remoteError{"builtins.Exception", tuple{"Out-of-order request for record iterator"}}
	}
	t := of.last
	return c.begin(&iterator{file: of.file, pos: t.Pos + t.HeaderLen(), end: t.Pos + int64(t.Length), last: t,
		next: (*iterator).nextRecord})
}

// nextRecord returns a record as an iterator shows it: oid, tid, data, and the transaction whose data it has again.
func (i *iterator) nextRecord() (any, error) {
	if i.pos >= i.end {
		return nil, nil
	}
	r, data, err := i.file.ReadSmallRecord(i.pos, nil, maxHeld)
	if err != nil {
		return nil, err
	}
	if i.pos += r.RecordLen(); int64(r.TxnPos) != i.last.Pos || i.pos > i.end {
		return nil, fmt.Errorf("%s: the record at %d is not within transaction %s", i.file.Name(), r.Pos, i.last.TID)
	}
	var from any
	if r.DataLen == 0 && r.Back != 0 {
		back, err := i.file.RecordAt(int64(r.Back))
		if err != nil {
			return nil, err
		}
		from = back.TID
	}
	if _, exists, err := i.file.Resolve(r); err != nil || !exists {
		return tuple{r.OID, r.TID, nil, from}, err
	}
	content, err := resolve(i.file, r, data, nil)
	return tuple{r.OID, r.TID, content.value(), from}, err
}

func (c *client) iteratorGC(_ context.Context, _ any, args tuple) (any, error) {
	if len(args) == 0 {
		return nil, nil
	}
	var all []any
	switch ids := args[0].(type) {
	case list:
		all = ids
	case tuple:
		all = ids
	}
	for _, id := range all {
		if n, ok := id.(int64); ok {
			delete(c.open, n)
		}
	}
	return nil, nil
}
