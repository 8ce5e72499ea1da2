package standby

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/node"
)

// adoption is one attempt to make a standby of a Data.fs that has no state.
type adoption struct {
	local        *dataFile
	source       *source
	promoting    bool // the Data.fs may be a master's that has lost its state file
	ignoresLater bool // files of a later format are skipped
	logger       *slog.Logger
	now          func() time.Time
}

// adopt gives a state to a Data.fs that has none, if it is a prefix of the newest chain of the repository. It reads
// the whole file: no record vouches for its bytes.
func (a adoption) adopt(ctx context.Context) error {
	data, src := a.local.path, a.source.place
	c, err := catalog.Read(ctx, src, catalog.Options{})
	if err == nil && !a.ignoresLater {
		err = repository.FirstLater(c.Others)
	}
	if err != nil {
		return node.Unreadable(err)
	}
	if len(c.Chains) == 0 {
		return fault.New(fault.Gap, "%s has no backup chain to compare with %s, which has no state file",
			src, data).
			Keeping("Data.fs is unchanged").Remedy("run on the master: zodbrepl backup, then zodbrepl ship")
	}
	chain := c.Newest()
	chain.Increments = slices.DeleteFunc(chain.Increments, catalog.IsJournal) // a state names an entry
	master, err := node.OfMaster(ctx, data, repository.ReadLog(src))
	switch {
	case err != nil:
		return node.Unreadable(err)
	case master.Owns && !a.promoting: // a watch that is started on the master by mistake
		return fault.New(fault.Refused, "%s is backed up into %s: this host is the master", data, src).
			Keeping("nothing was changed").
			Remedy("run watch on the standby instead\n"+
				"if another host has been promoted: %s", fault.Run("rejoin"))
	}
	ext, err := a.local.file.Committed(ctx, filestorage.MagicSize)
	if err != nil {
		return err
	}
	a.logger.Info("comparing a Data.fs that has no state with the chain", "data", data, "bytes", ext.End,
		"chain", chain.Stamp)
	// Those that Data.fs has, and one of which it has a part.
	held, next := chain.Increments, []repository.Increment(nil)
	if i := slices.IndexFunc(held, func(inc repository.Increment) bool { return inc.End > ext.End }); i >= 0 {
		held, next = held[:i], held[i:i+1]
	}
	for _, inc := range slices.Concat(held, next) {
		if inc.Entry == nil {
			return a.refuse(fmt.Sprintf("%s of the chain has no entry in the log", inc.File),
				fault.Stepf("to keep this Data.fs, run on the master: zodbrepl backup, which adds the entry, then "+
					"zodbrepl ship\n"+
					"otherwise move %s away", data))
		}
	}
	// An end hash is not enough for a file without a state: its bytes in the middle may be damaged.
	different, err := repository.FirstDifferent(ctx, a.local.file, held, nil)
	switch {
	case err != nil:
		return err
	case different >= 0:
		return a.differs(chain, held[different])
	}
	st := a.local.state.current
	st.Role = node.Standby
	same := &streams.Comparer{With: a.local.file, End: ext.End}
	if len(held) > 0 {
		last := held[len(held)-1]
		a.source.log = repository.OpenLog(src)
		st.Zeros, err = a.source.zeros(ctx, *last.Entry, st.Led())
		if err != nil {
			return err
		}
		st.Lineage = last.Entry.Lineage
		st.Applied = node.Applied{Boundary: last.Boundary(), Stamp: last.Stamp, Time: a.now().UTC()}
		same.Pos = last.End
	}
	for _, inc := range next {
		if err := c.Repo.Copy(ctx, inc, streams.ToEnd(same)); err != nil { // only an intact one can be applied again
			return err
		}
		if same.Pos < ext.End {
			return a.differs(chain, inc)
		}
	}
	if same.Pos == ext.End {
		if ext.InFlight > 0 { // damage can make a commit look unfinished
			if err := a.local.keepTail(ext.End); err != nil {
				return err
			}
		}
		return a.adopted(st)
	}
	for _, p := range chain.Problems {
		if fault.IsUnusable(p) {
			return fault.New(fault.Gap, "%s ends at position %d, the chain %s can be compared up to %d only",
				data, ext.End, chain.Stamp, chain.End()).
				Because(p).Keeping("Data.fs is unchanged").Remedy("%s", bringAgain)
		}
	}
	return a.refuse(fmt.Sprintf("it has transactions up to %s, but the chain %s ends at %s: "+
		"Data.fs is ahead of the repository", ext.Last, chain.Stamp, st.Applied.LastTID),
		fault.Stepf("if this is a copy of the master's Data.fs, back up and ship on the master, then start watch "+
			"again\n"+
			"if this host was the master: %s", a.local.rejoin("REPOSITORY")))
}

// refuse returns the divergence of a Data.fs without a state. how completes the sentence that begins with this.
func (a adoption) refuse(how string, next fault.Step) error {
	return fault.New(fault.Diverged, "%s is not a standby yet, and %s", a.local.path, how).
		Keeping("Data.fs is unchanged").Remedy("%s", next)
}

// differs returns the divergence of a Data.fs without a state inside an increment of the chain.
func (a adoption) differs(chain repository.Chain, inc repository.Increment) error {
	whose := ""
	if e := chain.Last().Entry; e != nil && e.Host != history.Unrecorded {
		whose = fmt.Sprintf(" of the master %s", history.Printable(e.Host))
	}
	return a.refuse(
		fmt.Sprintf("it differs from the backups%s in %s (chain %s, between positions %d and %d)", whose,
			a.source.place, chain.Stamp, inc.Start, inc.End),
		fault.Stepf("if this host was the master, save its own transactions and make it a standby: %s\n"+
			"if this Data.fs is an old copy or another database, move it away: watch then builds a new one",
			a.local.rejoin("REPOSITORY")))
}

// adopted cuts off what Data.fs has of an increment that it does not have whole, and writes its state. A crash before
// the end leaves a Data.fs without a state, which is adopted again.
func (a adoption) adopted(st node.State) (err error) {
	before := a.local.state.current
	a.local.state.current = st
	if st.Applied.Position == 0 {
		a.local.found, err = a.local.file.Size()
		return err // only a part of the full, which will replace it
	}
	if err = durable.SyncDir(filepath.Dir(a.local.path)); err == nil { // it may have been copied here just now
		err = a.local.cut()
	}
	if err != nil {
		a.local.state.current = before
		return err
	}
	a.logger.Info("adopted", "data", a.local.path, "position", st.Applied.Position, "tid", st.Applied.LastTID)
	return nil
}
