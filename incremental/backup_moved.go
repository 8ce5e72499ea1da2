package incremental

import (
	"context"

	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
)

// mustBeThePromoted keeps Adopt from giving the epoch of a promoted node to the master that it has replaced. Under
// another host name or path the log does not know that master, and it has no state. Its Data.fs may have everything
// that the repository has, but never a transaction that was committed after the promotion.
func (b *backup) mustBeThePromoted(ctx context.Context, s history.Sight) error {
	newest := s.Epochs[len(s.Epochs)-1]
	if !b.moved || b.Replaced || b.Node.At != (history.Ref{}) || newest.Head.Epoch == 1 {
		return nil
	}
	promoted, err := b.log.Read(ctx, newest.Head.Zero())
	if err != nil {
		return b.unreadable(err)
	}
	if b.last != nil && b.last.Entry.Epoch == promoted.Epoch &&
		b.last.Entry.Data.LastTID != promoted.Promotion.Boundary.LastTID {
		if holds, err := b.last.Boundary().Holds(b.data); holds || err != nil {
			return err
		}
	}
	former := b.Node
	former.At = newest.Fork
	v := history.Judge(history.Backup, history.View{Node: former, Log: s})
	return fault.New(nil, "%s has no state file, and nothing shows that it is the Data.fs that was promoted", b.Data).
		Because(Refusal(v)).
		Remedy("if this is a former master, stop its ZEO server, then save the transactions that only it has: %s\n"+
			"if this is the promoted Data.fs, move its state file along with it, and run this command again\n"+
			"if the promoted host is lost, and this Data.fs was recovered to replace it: %s",
			fault.Run("rejoin", "--data", b.Data, "--from", b.Repository),
			fault.Run("backup", "--adopt", "--replaced"))
}
