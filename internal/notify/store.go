package notify

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"time"
)

// Store is a file for the record of reported problems. Its functions limit their own time: no signal ends their
// context.
type Store struct {
	Read  func(context.Context) ([]byte, error) // after any error but ErrUnavailable, the file is written anew
	Write func(context.Context, []byte) error   // replaces the file atomically
}

// part is the content of a Store.
type part struct {
	Store
	record record
}

// readParts returns the parts of the record that are available, and their sum. A file that is damaged counts as empty.
func (n *Notifier) readParts(ctx context.Context) (parts []part, sum record, unavailable error) {
	sum = record{}
	for _, s := range n.Stores {
		b, err := s.Read(context.WithoutCancel(ctx))
		if errors.Is(err, ErrUnavailable) {
			unavailable = cmp.Or(unavailable, err)
			continue
		}
		var r record
		if err != nil || json.Unmarshal(b, &r) != nil || r == nil {
			r = record{}
		}
		for key, at := range r {
			if _, known := sum[key]; !known {
				sum[key] = at
			}
		}
		parts = append(parts, part{s, r})
	}
	return parts, sum, unavailable
}

// ErrUnavailable is matched by the error of Store.Read if the store cannot be used now, for instance because its disk
// is not mounted.
var ErrUnavailable = errors.New("unavailable")

// read returns the record.
func (n *Notifier) read(ctx context.Context) record {
	_, r, _ := n.readParts(ctx)
	return r
}

// update applies a change to the record. A key is removed from every store that has it, and is added to the first one
// that can be written. So the problem that made a store unavailable is recorded in the next one, and its end is too.
func (n *Notifier) update(ctx context.Context, change func(record)) error {
	parts, was, failed := n.readParts(ctx)
	now := maps.Clone(was)
	if change(now); maps.Equal(now, was) {
		return nil
	}
	added := maps.Clone(now)
	maps.DeleteFunc(added, func(key string, _ time.Time) bool { return was[key] == now[key] && was.holds(key) })
	var stale error
	for _, p := range parts {
		r := maps.Clone(p.record)
		maps.DeleteFunc(r, func(key string, _ time.Time) bool { return !now.holds(key) || now[key] != was[key] })
		isShorter := len(r) < len(p.record)
		if maps.Copy(r, added); !isShorter && len(added) == 0 {
			continue
		}
		switch err := p.write(ctx, r); {
		case err == nil:
			added = nil
		case isShorter:
			stale = cmp.Or(stale, err)
		default:
			failed = cmp.Or(failed, err)
		}
	}
	if len(added) > 0 {
		return cmp.Or(stale, failed, ErrUnavailable)
	}
	return stale
}

func (p part) write(ctx context.Context, r record) error {
	b, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	return p.Write(context.WithoutCancel(ctx), append(b, '\n'))
}
