package restore

import (
	"context"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// RefuseOutdated returns an error if a Data.fs that MayStart accepts is known to be missing the newest backed-up
// transaction, as after a return to a snapshot. The first commit of a server would branch the history. A copy that
// cannot be read does not keep a site down.
func RefuseOutdated(ctx context.Context, data string, copies []backend.Source) error {
	newest, _ := newestOf(ctx, func() ([]backend.Source, error) { return copies, nil })
	if newest == nil || newest.Upto == 0 {
		return ctx.Err()
	}
	f, closer, err := filestorage.Open(data)
	if err != nil {
		return unusable(data, err)
	}
	defer closer.Close()

	c := continuity.Descent(f, newest.Source, lastIncrement(ctx, newest.Source))
	c.Newest.TID, c.Budget = newest.Upto, continuity.Glance
	v, err := c.Decide(ctx)
	if err != nil || v.Relation != continuity.RolledBack && v.Relation != continuity.Foreign {
		return ctx.Err()
	}
	return fault.New(fault.Diverged, "%s is outdated or another database: it is missing transaction %s (%s), which "+
		"%s has", data, newest.Upto, fault.Time(newest.Upto.Time()), newest.Source).Keeping("nothing was written").
		Remedy("to recover the newest state: %s\n"+
			"or rename the file, and start again: mv %s %s\n"+
			"to continue without the missing transactions: %s", fault.Run("recover", "--in-place", "--at", "latest"),
			fault.Quote(data), fault.Quote(unusedName(data)), fault.Run("backup", "--replaced"))
}

// RefuseFormerMaster returns an error if a copy shows that another host has become the master after this one. Its
// server would take commits that no backup and no standby gets. data need not exist.
func RefuseFormerMaster(ctx context.Context, data string, copies []backend.Source) error {
	st, _, _ := node.ReadState(ctx, data) // it may be lost with Data.fs
	if st.Role == node.Standby {
		return nil
	}

	epoch, successor := st.Epoch(), ""
	for _, src := range copies {
		log := repository.ReadLog(src)
		sight := log.Sight(ctx, history.Line{}, history.Hint{})
		if sight.Err != nil || len(sight.Epochs) < 2 {
			continue
		}
		newest := sight.Epochs[len(sight.Epochs)-1]
		if newest.Head.Epoch <= epoch {
			continue
		}
		if m, err := node.OfMaster(ctx, data, log); err == nil && m.Owns {
			epoch, successor = newest.Head.Epoch, ""
		} else if err == nil && m.Last.Entry != nil {
			epoch, successor = newest.Head.Epoch, newest.Host
		}
	}
	if successor == "" {
		return ctx.Err()
	}
	return fault.New(fault.Refused, "%s was promoted, and this host is no longer the master", successor).
		Keeping("nothing was written").
		Remedy("do not start the server here; to follow the new master: %s\n"+
			"if that host is lost for good, recover without --if-missing, and then run once: %s",
			fault.Run("rejoin", "--data", data, "--from", "REPOSITORY"), fault.Run("backup", "--adopt"))
}
