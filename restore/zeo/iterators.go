package zeo

import (
	"context"
	"fmt"
	"iter"

	"zodbrepl/filestorage"
)

// maxIterators is how many iterators of a client may be open. ZEO's client closes those that it has forgotten.
const maxIterators = 1000

// iterators are those of a client, by numbers that it knows them by.
type iterators struct {
	next int64
	open map[int64]*iterator
}

// iterator is one over transactions or over the records of one of them.
type iterator struct {
	pull func() (any, error, bool)
	stop func()
	last filestorage.Transaction
	file *filestorage.File
}

func (c *client) begin(i *iterator, all iter.Seq2[any, error]) (any, error) {
	if len(c.open) >= maxIterators {
		i.stop()
		return nil, &remoteError{"builtins.ValueError", tuple{"too many iterators are open"}}
	}
	i.pull, i.stop = iter.Pull2(all)
	if c.open == nil {
		c.open = make(map[int64]*iterator)
	}
	id := c.next
	c.next++
	c.open[id] = i
	return id, nil
}

// end closes all iterators.
func (i *iterators) end() {
	for _, it := range i.open {
		it.stop()
	}
}

// step returns the next value of an iterator, nil at its end.
func (c *client) step(args tuple) (any, error) {
	id, err := numberIn(args, 0, -1)
	if err != nil {
		return nil, err
	}
	i := c.open[id]
	if i == nil {
		return nil, &remoteError{"builtins.KeyError", tuple{id}}
	}
	v, err, ok := i.pull()
	if !ok || err != nil {
		i.stop()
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
	i := &iterator{file: v.file}
	return c.begin(i, func(yield func(any, error) bool) {
		for t, err := range v.file.Transactions(from) {
			if err != nil {
				yield(nil, err)
				return
			}
			if t.Pos >= v.end || t.TID > last {
				return
			}
			if t.Status == filestorage.StatusUndone {
				continue
			}
			i.last = t
			user, description, ext, ok, err := extensionOf(t)
			if err == nil && !ok {
				err = fmt.Errorf("transaction %s has an extension that contains more than plain values", t.TID)
			}
			if ext == nil {
				ext = dict{}
			}
			if !yield(tuple{t.TID, string(t.Status), user, description, ext}, err) {
				return
			}
		}
	})
}

func (c *client) iteratorNext(_ context.Context, _ any, args tuple) (any, error) { return c.step(args) }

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
	t, file := of.last, of.file
	return c.begin(&iterator{}, func(yield func(any, error) bool) {
		for r, err := range t.Records() {
			if err != nil || !yield(recordValue(file, r)) {
				if err != nil {
					yield(nil, err)
				}
				return
			}
		}
	})
}

// recordValue returns a record as an iterator shows it: oid, tid, data, and the transaction whose data it has again.
func recordValue(file *filestorage.File, r filestorage.Record) (any, error) {
	var data, from any
	if r.DataLen == 0 && r.Back != 0 {
		back, err := file.RecordAt(int64(r.Back))
		if err != nil {
			return nil, err
		}
		from = back.TID
	}
	holder, ok, err := file.Resolve(r)
	if err != nil {
		return nil, err
	}
	if ok {
		if _, data, err = file.ReadRecord(holder.Pos, nil); err != nil {
			return nil, err
		}
	}
	return tuple{r.OID, r.TID, data, from}, nil
}

func (c *client) iteratorRecordNext(_ context.Context, _ any, args tuple) (any, error) {
	return c.step(args)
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
		if n, ok := id.(int64); ok && c.open[n] != nil {
			c.open[n].stop()
			delete(c.open, n)
		}
	}
	return nil, nil
}
