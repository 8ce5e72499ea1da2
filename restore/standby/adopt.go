package standby

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/repo/catalog"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/node"
)

// adopt gives a state to a Data.fs that has none, if it is a prefix of the newest chain of the repository. It reads
// the whole file: no record vouches for its bytes.
func (s *follower) adopt(ctx context.Context) error {
	c, err := catalog.Read(ctx, s.src, catalog.Options{})
	if err == nil && !s.ignoresLater {
		err = repository.FirstLater(c.Others)
	}
	if err != nil {
		return node.Unreadable(err)
	}
	if len(c.Chains) == 0 {
		return fault.New(fault.Gap, "%s has no backup chain to compare with %s, which has no state file",
			s.src, s.data).
			Keeping("Data.fs is unchanged").Remedy("run on the master: zodbrepl backup, then zodbrepl ship")
	}
	chain := c.Newest()
	chain.Increments = slices.DeleteFunc(chain.Increments, catalog.IsJournal) // a state names an entry
	master, err := node.OfMaster(ctx, s.data, repository.ReadLog(s.src))
	switch {
	case err != nil:
		return node.Unreadable(err)
	case master.Owns && !s.promoting: // a watch that is started on the master by mistake
		return fault.New(fault.Refused, "%s is backed up into %s: this host is the master", s.data, s.src).
			Keeping("nothing was changed").
			Remedy("run watch on the standby instead\n"+
				"if another host has been promoted: %s", fault.Run("rejoin"))
	}
	ext, err := s.file.Committed(ctx, filestorage.MagicSize)
	if err != nil {
		return err
	}
	s.logger.Info("comparing a Data.fs that has no state with the chain", "data", s.data, "bytes", ext.End,
		"chain", chain.Stamp)
	// Those that Data.fs has, and one of which it has a part.
	held, next := chain.Increments, []repository.Increment(nil)
	if i := slices.IndexFunc(held, func(inc repository.Increment) bool { return inc.End > ext.End }); i >= 0 {
		held, next = held[:i], held[i:i+1]
	}
	for _, inc := range slices.Concat(held, next) {
		if inc.Entry == nil {
			return s.refuse(fmt.Sprintf("%s of the chain has no entry in the log", inc.File),
				fault.Stepf("to keep this Data.fs, run on the master: zodbrepl backup, which adds the entry, then "+
					"zodbrepl ship\n"+
					"otherwise move %s away", s.data))
		}
	}
	// An end hash is not enough for a file without a state: its bytes in the middle may be damaged.
	different, err := repository.FirstDifferent(ctx, s.file, held, nil)
	switch {
	case err != nil:
		return err
	case different >= 0:
		return s.differs(chain, held[different])
	}
	st := s.state
	st.Role = node.Standby
	same := &streams.Comparer{With: s.file, End: ext.End}
	if len(held) > 0 {
		last := held[len(held)-1]
		s.log = repository.OpenLog(s.src)
		if st.Zeros, err = s.zeros(ctx, *last.Entry); err != nil {
			return err
		}
		st.Lineage = last.Entry.Lineage
		st.Applied = node.Applied{Boundary: last.Boundary(), Stamp: last.Stamp, Time: s.now().UTC()}
		same.Pos = last.End
	}
	for _, inc := range next {
		if err := c.Repo.Copy(ctx, inc, streams.ToEnd(same)); err != nil { // only an intact one can be applied again
			return err
		}
		if same.Pos < ext.End {
			return s.differs(chain, inc)
		}
	}
	if same.Pos == ext.End {
		if ext.InFlight > 0 { // damage can make a commit look unfinished
			if err := s.keepTail(ext.End); err != nil {
				return err
			}
		}
		return s.adopted(st)
	}
	for _, p := range chain.Problems {
		if fault.IsUnusable(p) {
			return fault.New(fault.Gap, "%s ends at position %d, the chain %s can be compared up to %d only",
				s.data, ext.End, chain.Stamp, chain.End()).
				Because(p).Keeping("Data.fs is unchanged").Remedy("%s", bringAgain)
		}
	}
	return s.refuse(fmt.Sprintf("it has transactions up to %s, but the chain %s ends at %s: "+
		"Data.fs is ahead of the repository", ext.Last, chain.Stamp, st.Applied.LastTID),
		fault.Stepf("if this is a copy of the master's Data.fs, back up and ship on the master, then start watch "+
			"again\n"+
			"if this host was the master: %s", s.rejoin("REPOSITORY")))
}

// refuse returns the divergence of a Data.fs without a state. how completes the sentence that begins with this.
func (s *follower) refuse(how string, next fault.Step) error {
	return fault.New(fault.Diverged, "%s is not a standby yet, and %s", s.data, how).Keeping("Data.fs is unchanged").
		Remedy("%s", next)
}

// differs returns the divergence of a Data.fs without a state inside an increment of the chain.
func (s *follower) differs(chain repository.Chain, inc repository.Increment) error {
	whose := ""
	if e := chain.Last().Entry; e != nil && e.Host != history.Unrecorded {
		whose = fmt.Sprintf(" of the master %s", history.Printable(e.Host))
	}
	return s.refuse(
		fmt.Sprintf("it differs from the backups%s in %s (chain %s, between positions %d and %d)", whose, s.src,
			chain.Stamp, inc.Start, inc.End),
		fault.Stepf("if this host was the master, save its own transactions and make it a standby: %s\n"+
			"if this Data.fs is an old copy or another database, move it away: watch then builds a new one",
			s.rejoin("REPOSITORY")))
}

// adopted cuts off what Data.fs has of an increment that it does not have whole, and writes its state. A crash before
// the end leaves a Data.fs without a state, which is adopted again.
func (s *follower) adopted(st node.State) (err error) {
	before := s.state
	if s.state = st; st.Applied.Position == 0 {
		s.found, err = s.file.Size()
		return err // only a part of the full, which will replace it
	}
	if err = durable.SyncDir(filepath.Dir(s.data)); err == nil { // it may have been copied here just now
		err = s.cut()
	}
	if err != nil {
		s.state = before
		return err
	}
	s.logger.Info("adopted", "data", s.data, "position", st.Applied.Position, "tid", st.Applied.LastTID)
	return nil
}
