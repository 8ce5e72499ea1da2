package zeo

import (
	"context"
	"encoding/base64"
	"errors"
	"reflect"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/internal/pickle"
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
func (c *client) history(_ context.Context, _ any, args tuple) (any, error) {
	ids, err := idsIn(args, 1)
	if err != nil {
		return nil, err
	}
	size, err := numberIn(args, 1, 1)
	if err != nil {
		return nil, err
	}
	file, pos, err := c.storage.current(filestorage.OID(ids[0]))
	all := list{}
	for err == nil && pos != 0 && int64(len(all)) < size {
		var r filestorage.Record
		var t filestorage.Transaction
		if r, err = file.RecordAt(pos); err != nil {
			break
		}
		if t, err = file.TransactionAt(int64(r.TxnPos)); err != nil {
			break
		}
		user, description, ext, _, merr := extensionOf(t)
		err = merr
		all = append(all, ext.With(item{"time", timeOf(r.TID)}, item{"user_name", user},
			item{"description", description}, item{"tid", r.TID}, item{"size", int64(r.DataLen)}))
		pos = int64(r.Prev)
	}
	return all, err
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
	v, _ := c.storage.view()
	all, i := list{}, int64(0)
	if last <= 0 {
		return all, nil
	}
	for t, err := range v.file.Backwards(v.end) {
		if err != nil || ctx.Err() != nil {
			return nil, errors.Join(err, ctx.Err())
		}
		if t.Status == filestorage.StatusPacked {
			break
		}
		if t.Status != filestorage.StatusCommitted {
			continue
		}
		user, description, ext, _, err := extensionOf(t)
		if err != nil {
			return nil, err
		}
		tid := appendValue(nil, t.TID)[2:]
		d := dict{{"id", []byte(base64.StdEncoding.EncodeToString(tid))}, {"time", timeOf(t.TID)}, {"user_name", user},
			{"size", int64(t.Length)}, {"description", description}}.With(ext...)
		if !matches(d, filter) {
			continue
		}
		if i >= first {
			all = append(all, d)
		}
		if i++; i >= last {
			break
		}
	}
	return all, nil
}

// matches reports whether a transaction has all values of a filter.
func matches(d, filter dict) bool {
	for _, want := range filter {
		have := d.Get(want.Key)
		if p, ok := want.Value.(prefix); ok {
			user, _ := have.([]byte)
			path, _, _ := strings.Cut(string(user), " ") // the name of the user follows
			for i, e := range strings.Split(path, "/") {
				if i < len(p.path) && p.path[i] != e {
					return false
				}
			}
			if strings.Count(path, "/")+1 < len(p.path) {
				return false
			}
		} else if !reflect.DeepEqual(have, want.Value) {
			return false
		}
	}
	return true
}
