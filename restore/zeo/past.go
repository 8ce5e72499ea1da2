package zeo

import (
	"cmp"
	"context"
	"encoding/base64"
	"iter"
	"reflect"
	"slices"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/pickle"
)

// extensionOf returns what an application has written beside user and description. ok is false when that has other
// values than plain ones.
func extensionOf(t filestorage.Transaction) (user, description []byte, extension dict, ok bool, err error) {
	user, description, ext, err := t.Meta()
	if err != nil || len(ext) == 0 {
		return user, description, nil, true, err
	}
	v, err := pickle.Decode(ext)
	extension, ok = v.(dict)
	return user, description, extension, ok && err == nil, nil
}

// history returns the newest revisions of an object (ZODB: history in FileStorage.py).
func (c *client) history(ctx context.Context, _ any, args tuple) (any, error) {
	ids, err := idsIn(args, 1)
	if err != nil {
		return nil, err
	}
	size, err := numberIn(args, 1, 1)
	if err != nil {
		return nil, err
	}
	file, newest, err := c.storage.current(filestorage.OID(ids[0]))
	if err != nil {
		return nil, err
	}
	return listOf(func(yield func(any, error) bool) {
		for n, pos := int64(0), newest; pos != 0 && n < size; n++ {
			d, previous, err := historyAt(file, pos)
			if err = cmp.Or(err, ctx.Err()); !yield(d, err) || err != nil {
				return
			}
			pos = previous
		}
	})
}

// historyAt describes the record at a position, and returns the position of the object's previous one.
func historyAt(file *filestorage.File, pos int64) (d dict, previous int64, err error) {
	r, err := file.RecordAt(pos)
	if err != nil {
		return nil, 0, err
	}
	t, err := file.TransactionAt(int64(r.TxnPos))
	if err != nil {
		return nil, 0, err
	}
	user, description, ext, _, err := extensionOf(t)
	return ext.With(item{"time", timeOf(r.TID)}, item{"user_name", user}, item{"description", description},
		item{"tid", r.TID}, item{"size", int64(r.DataLen)}), int64(r.Prev), err
}

// timeOf returns the time of a transaction as Python has it, with the same rounding (persistent: timeTime in
// _timestamp.c, which counts from 1900).
func timeOf(tid filestorage.TID) float64 {
	const epoch = 2208988800 // 1970, in seconds since 1900
	minutes := tid &^ (1<<32 - 1)
	seconds := float64(uint32(tid)) * (60.0 / (1 << 16) / (1 << 16))
	return float64(minutes.Time().Unix()+epoch) + seconds - epoch
}

// undoLog returns the newest transactions after the last pack, from number first to number last, of those that a
// filter lets through (ZODB: UndoSearch in FileStorage.py). A negative last is the number of transactions.
func (c *client) undoLog(ctx context.Context, _ any, args tuple) (any, error) {
	first, err := numberIn(args, 0, 0)
	if err != nil {
		return nil, err
	}
	last, err := numberIn(args, 1, -20)
	if err != nil {
		return nil, err
	}
	if last < 0 {
		last = first - last
	}
	var filter dict
	if len(args) > 2 {
		filter, _ = args[2].(dict)
	}
	if last <= 0 {
		return list{}, nil
	}
	compared := func(d dict) dict { return d }
	if c.python2 {
		compared = withBytes
	}
	filter = compared(filter)
	v, _ := c.storage.view()
	return listOf(func(yield func(any, error) bool) {
		i := int64(0)
		for d, err := range undoable(ctx, v) {
			if err != nil {
				yield(nil, err)
				return
			}
			if !matches(compared(d), filter) {
				continue
			}
			if i++; i > first && !yield(d, nil) || i >= last {
				return
			}
		}
	})
}

// undoable describes the transactions after the last pack, the newest first.
func undoable(ctx context.Context, v shown) iter.Seq2[dict, error] {
	return func(yield func(dict, error) bool) {
		for t, err := range v.file.Backwards(v.end) {
			if err = cmp.Or(err, ctx.Err()); err != nil {
				yield(nil, err)
				return
			}
			if t.Status == filestorage.StatusPacked {
				return
			}
			if t.Status != filestorage.StatusCommitted {
				continue
			}
			user, description, ext, _, err := extensionOf(t)
			id := []byte(base64.StdEncoding.EncodeToString(appendValue(nil, t.TID)[2:]))
			d := dict{{"id", id}, {"time", timeOf(t.TID)}, {"user_name", user}, {"size", int64(t.Length)},
				{"description", description}}
			if !yield(d.With(ext...), err) || err != nil {
				return
			}
		}
	}
}

// matches reports whether a transaction has all values of a filter.
func matches(d, filter dict) bool {
	for _, want := range filter {
		have := d.Get(want.Key)
		if p, ok := want.Value.(prefix); ok {
			user, _ := have.([]byte)
			path, _, _ := strings.Cut(string(user), " ") // the name of the user follows
			folders := strings.Split(path, "/")
			isFolder := func(folder string, want any) bool { text, ok := textOf(want); return ok && text == folder }
			if !slices.EqualFunc(folders[:min(len(folders), len(p.path))], p.path, isFolder) {
				return false
			}
		} else if !reflect.DeepEqual(have, want.Value) {
			return false
		}
	}
	return true
}
