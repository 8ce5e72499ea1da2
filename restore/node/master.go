package node

import (
	"context"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// Master is a master as the log of its repository shows it. Its role, id and line are those of the log, which a
// master's own state does not follow. Applied is the end of its last increment, with its last entry.
type Master struct {
	State
	Last history.Record // of this host and path, before an entry that closes the epoch
	Owns bool           // no other host or path writes the newest epoch
}

// OfMaster returns the master that backs up the Data.fs at the path data into the repository of that log. It has
// only Host and Data when this host and path have written no entry.
func OfMaster(ctx context.Context, data string, log *history.Log) (m Master, err error) {
	sight := log.Sight(ctx, history.Line{}, history.Hint{})
	if sight.Err != nil {
		return m, sight.Err
	}
	host, path, err := identity(ctx, data)
	if err != nil {
		return m, err
	}
	last, err := log.LastOf(ctx, sight, history.Printable(host), history.Printable(path))
	if err != nil || last.Entry == nil {
		return Master{State: State{Host: host, Data: path}}, err
	}
	m = Master{Last: last, Owns: last.Epoch == sight.Epochs[len(sight.Epochs)-1].Head.Epoch,
		State: State{Node: last.Node, Host: host, Data: path, Lineage: sight.Lineage, Role: Promoted}}
	m.Applied.Entry = last.Ref()
	if m.Zeros, err = log.Zeros(ctx, last.Ref()); err != nil {
		return m, err
	}
	r, ok, err := log.NewestIncrement(ctx, last.Ref())
	if ok {
		m.Applied.Boundary.Boundary, m.Applied.Stamp = r.Data.Boundary, repository.StampOf(r.Data.File)
	}
	return m, err
}
