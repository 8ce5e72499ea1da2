package history

import (
	"context"
	"errors"
	"io/fs"
	"slices"
)

// LastOf returns the last entry that a host and path have written in the newest epoch that they have written, before
// an entry that closes it. There is no Entry in the answer when the log has none of theirs.
func (l *Log) LastOf(ctx context.Context, s Sight, host, path string) (Record, error) {
	for _, e := range slices.Backward(s.Epochs) {
		last := e.Head.Name
		if e.Kind.Closes() { // perhaps by another host
			last = e.Before.Name
		}
		r, err := l.Read(ctx, last)
		if errors.Is(err, fs.ErrNotExist) { // removed by retention
			r, err = l.Read(ctx, last.Zero())
		}
		switch {
		case errors.Is(err, fs.ErrNotExist): // the log begins later
		case err != nil:
			return Record{}, err
		case r.Host == host && r.writerPath(ctx) == path:
			return r, nil
		}
	}
	return Record{}, nil
}

// Identify adds to n what the log tells of a master that never was a standby, and so has no state: its lineage, its
// id, and the last epoch that it wrote. Without that a stale master would look like one that was moved.
func (l *Log) Identify(ctx context.Context, s Sight, n *Node) error {
	if n.Lineage == "" {
		n.Lineage = s.Lineage
	}
	if n.ID != "" || len(s.Epochs) == 0 {
		return nil
	}
	if e := s.newest(); e.Host == n.Host && e.Path == n.Path {
		n.ID = e.Node
		return nil
	}
	last, err := l.LastOf(ctx, s, n.Host, n.Path)
	if last.Entry != nil {
		n.ID, n.At = last.Node, last.Ref()
	}
	return err
}
