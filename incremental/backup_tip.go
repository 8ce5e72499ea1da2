package incremental

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"syscall"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/legacy"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
)

// tip is the end of the log, which this host may continue. publish advances it.
type tip struct {
	node     history.Node          // this host, as far as its state, its hint and the log show
	begin    *history.Entry        // of a log that has no entry yet
	head     history.Ref           // the last entry
	moved    bool                  // another host or path wrote it
	last     *repository.Increment // the newest increment of the history; nil: none
	journal  repository.Increment  // what a live backup has copied after it
	held     filestorage.TID       // the last transaction of the increments when the run began
	isUnread bool                  // the newest increment or its journal is left out, since it cannot be read
}

// settle asks the judge until this host may publish the next entry of the log. On the way it delivers the promotion of
// this node to a log that does not have it. Each step is one entry. A crash leaves, at the points:
//
//	emptied         the record of the loss, and no log
//	entry created   the log with that entry; the next run continues with the next step
func (r *run) settle(ctx context.Context, at *tip, src source) error {
	at.begin = nil
	r.recollect(ctx, at)
	for {
		s := r.dir.History.Sight(ctx, at.node.Line, r.dir.Hint.Log)
		r.dir.Hint.Log = s.Hint()
		if s.Known && len(s.Epochs) == 0 {
			if r.RestoreLog != nil {
				return errNoLog
			}
			if err := r.dir.Recalled.CheckLost(r.Repository, r.Data, r.Blobs.Directory); err != nil {
				return err
			}
		}
		if err := r.dir.History.Identify(ctx, s, &at.node); err != nil {
			return err
		}
		v := history.Judge(history.Backup, history.View{Node: at.node, Log: s, Adopt: r.Adopt})
		if v.Step == history.CreateNext || v.Step == history.RecordHead {
			head := s.Epochs[len(s.Epochs)-1]
			if at.head, at.moved = head.Head, !r.wrote(head.Host, head.Path); at.moved {
				if err := r.mustShareHistory(ctx, src); err != nil {
					return err
				}
			}
			if err := r.findLast(ctx, at); err != nil {
				return err
			}
			if err := r.mustBeThePromoted(ctx, at, src, s); err != nil {
				return err
			}
			if at.moved {
				if err := auditstate.Adopt(ctx, r.Repository, head.Host, r.Node.Host); err != nil {
					r.Log.Warn("cannot take over the audit's records of the former host name", "err", err)
				}
			}
			return legacy.Migrate(ctx, r.Repository, r.Log)
		}
		e, err := r.step(ctx, at, src, s, v)
		if err == nil && len(s.Epochs) == 0 {
			err = r.noteEmptied(ctx)
		}
		if err != nil {
			return err
		}
		if e.Kind == history.Begin { // it is created with the first increment
			at.begin, at.head, at.node.Lineage = e, e.Ref(), e.Lineage
			return nil
		}
		if err := r.dir.ProveExclusive(ctx); err != nil {
			return err
		}
		r.dir.Announce()
		if _, _, err := r.dir.History.Append(ctx, e); err != nil { // if another host was faster, the judge tells
			return err
		}
		crashpoint.At(ctx, "entry created")
	}
}

// noteEmptied makes check warn if a log is about to begin where this host has had one.
func (r *run) noteEmptied(ctx context.Context) error {
	used := auditstate.Used{Data: r.Data}
	if !used.Had(ctx, auditstate.OfOwn(r.Repository)) {
		return nil
	}
	r.Log.Info("the repository had backups, and has no log now: a new one begins", "repository", r.Repository)
	err := used.NoteEmptied(ctx, r.Repository)
	crashpoint.At(ctx, "emptied")
	return err
}

// recollect adds to the node what the hint tells: the last entry that this host has published. If that entry got lost,
// the judge refuses, and no other entry takes its number. A hint of another log tells nothing. A full that was asked
// for continues without the lost entry.
func (r *run) recollect(ctx context.Context, at *tip) {
	epochs := r.dir.Hint.Log.Epochs
	if r.Full || len(epochs) == 0 || !r.wrote(epochs[len(epochs)-1].Host, epochs[len(epochs)-1].Path) {
		return
	}
	line := history.Sight{Epochs: epochs}.Line()
	n, own := len(line.Turns), len(at.node.Turns)
	if own > 0 && at.node.Turns[own-1].Zero != line.Turns[n-1].Zero {
		return
	}
	zero, err := r.dir.History.Read(ctx, line.At.Zero())
	isSame := err == nil && zero.Ref() == line.Turns[n-1].Zero
	if errors.Is(err, fs.ErrNotExist) || err == nil && !isSame { // then the id of the writer shows it
		writer := epochs[len(epochs)-1].Node
		isSame = slices.ContainsFunc(r.dir.History.Sight(ctx, history.Line{}, history.Hint{}).Epochs,
			func(e history.Epoch) bool { return e.Head.Epoch == line.At.Epoch && e.Node == writer && writer != "" })
	}
	if isSame {
		at.node.Line = line
	}
}

// wrote reports whether an entry of that host and path is of this host.
func (r *run) wrote(host, path string) bool { return host == r.Node.Host && path == r.Node.Path }

// step returns the entry that a verdict asks for, or its refusal.
func (r *run) step(ctx context.Context, at *tip, src source, s history.Sight, v history.Verdict) (*history.Entry,
	error) {
	if len(s.Epochs) == 0 && v.Step != history.Stop {
		if err := r.mustShareHistory(ctx, src); err != nil {
			return nil, err
		}
		if err := repository.BeginPrivately(ctx, r.Repository, r.Data); err != nil {
			return nil, err
		}
	}
	switch v.Step {
	case history.CreateBegin:
		return r.entry(at, history.Begin, history.Ref{}, r.now), nil
	case history.CreateClosed:
		e := r.entry(at, history.Closed, s.Epochs[len(s.Epochs)-1].Head, r.now)
		e.Promotion = &history.Promotion{ID: v.Promotion}
		return e, nil
	case history.CreatePromoted:
		if e := r.Zeros.Find(v.Entry); e != nil {
			return e, nil
		}
	}
	if v.Rule == history.OtherWriter { // --adopt would not help another database
		if err := r.mustShareHistory(ctx, src); errors.Is(err, fault.Diverged) {
			return nil, err
		}
	}
	err := Refusal(v)
	if v.Rule == history.RolledBack {
		next := v.NextStep()
		if r.Targets != nil {
			next = fault.Stepf("if only log/ has lost files: %s\notherwise %s",
				fault.Run("repair", "-r", r.Repository), next)
		}
		err = fault.New(nil, "").Because(err).
			Remedy("%s\nif no copy has the missing entries, continue without them: %s", next,
				fault.Run("backup", "--full"))
	}
	return nil, err
}

// Refusal returns the error for a verdict that keeps a command from its work, also when the verdict is no failure in
// itself. A cause that has a remedy of its own is remedied first.
func Refusal(v history.Verdict) error {
	if next := fault.NextStep(v.Err); next != (fault.Step{}) {
		return fault.New(nil, "").Because(v.Error()).Remedy("%s", next)
	}
	if err := v.Error(); err != nil {
		return err
	}
	return fault.New(fault.Refused, "%s", v.Text()).Keeping("nothing was written").Remedy("%s", v.NextStep())
}

// mustShareHistory refuses a Data.fs of another database than the one that the repository holds: every standby would
// take it for that one. It is asked when the log does not tell: when there is none, and when another host or path
// wrote it.
func (r *run) mustShareHistory(ctx context.Context, src source) error {
	c := continuity.Case{File: src.File, Repository: r.Repository, Jobs: r.Jobs, Log: r.Log}
	c.IsStranger = true
	v, err := c.Decide(ctx)
	if refusal := v.Refusal(r.Data, r.Repository.String(), ""); refusal != nil {
		return refusal.Keeping("nothing was backed up")
	}
	return r.dir.Unreadable(src.File, cmp.Or(err, c.Unread))
}

// mustBeThePromoted keeps Adopt from giving the epoch of a promoted node to the master that it has replaced. Under
// another host name or path the log does not know that master, and it has no state. Its Data.fs may have everything
// that the repository has, but never a transaction that was committed after the promotion.
func (r *run) mustBeThePromoted(ctx context.Context, at *tip, src source, s history.Sight) error {
	newest := s.Epochs[len(s.Epochs)-1]
	if !at.moved || r.Replaced || at.node.At != (history.Ref{}) || newest.Head.Epoch == 1 {
		return nil
	}
	promoted, err := r.dir.History.Read(ctx, newest.Head.Zero())
	if err != nil {
		return r.dir.Unreadable(src.File, err)
	}
	if at.last != nil {
		has, err := continuity.HasCommitAfter(ctx, src.File, promoted.Entry, at.last.Entry.Entry)
		if has || err != nil {
			return err
		}
	}
	former := at.node
	former.At = newest.Fork
	v := history.Judge(history.Backup, history.View{Node: former, Log: s})
	return fault.New(nil, "%s has no state file, and nothing shows that it is the Data.fs that was promoted", r.Data).
		Because(Refusal(v)).
		Remedy("if this is a former master, stop its ZEO server, then save the transactions that only it has: %s\n"+
			"if this is the promoted Data.fs, move its state file along with it, and run this command again\n"+
			"if there is no such file, and the promoted master has moved here or is lost: %s",
			fault.Run("rejoin", "--data", r.Data, "--from", r.Repository),
			fault.Run("backup", "--adopt", "--replaced"))
}

// findLast finds the newest increment of the history, and what a live backup has brought behind it.
func (r *run) findLast(ctx context.Context, at *tip) error {
	at.last, at.journal = nil, repository.Increment{}
	record, ok, err := r.dir.History.NewestIncrement(ctx, at.head)
	if err != nil && r.Full && r.mayIgnore(err) {
		r.Log.Warn("the newest increment cannot be used", "repository", r.Repository, "err", err)
		at.isUnread = true
		return nil
	}
	if err != nil || !ok {
		return err
	}
	inc, err := repository.IncrementOf(record)
	if at.last = &inc; err != nil {
		return err
	}
	at.held = inc.Entry.Data.LastTID
	if at.journal, err = repository.JournalAfter(ctx, r.dir.History, r.Repository, at.head, inc); err != nil {
		at.isUnread = !errors.Is(err, fault.Diverged)
		if at.isUnread && !r.mayIgnore(err) { // it may have the only copy of some commits
			return err
		}
		r.Log.Info("a journal is not part of the history", "repository", r.Repository, "err", err)
	}
	return ctx.Err()
}

// mayIgnore reports whether a run may go on without a file of the repository that it failed to read with err: the file
// is damaged or missing, or on a failing disk when a full backup was asked for. After any other failure the next run
// may read it.
func (r *run) mayIgnore(err error) bool {
	return fault.IsUnusable(err) || errors.Is(err, fs.ErrNotExist) || r.Full && errors.Is(err, syscall.EIO)
}
