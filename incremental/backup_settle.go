package incremental

import (
	"context"
	"errors"
	"time"

	"github.com/google/uuid"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/dirstate"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/crashpoint"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/legacy"
)

// settle asks the judge until this host may publish the next entry of the log. On the way it delivers the promotion of
// this node to a log that does not have it. Each step is one entry. A crash leaves, at the point:
//
//	entry created   the log with that entry; the next run continues with the next step
func (b *backup) settle(ctx context.Context) error {
	b.begin = nil
	b.recollect(ctx)
	for {
		s := b.log.Sight(ctx, b.Node.Line, b.hint.Log)
		b.hint.Log = s.Hint()
		if s.Known && len(s.Epochs) == 0 {
			if b.RestoreLog != nil {
				return errNoLog
			}
			if err := b.recalled.CheckLost(b.Repository, b.Data, b.Blobs.Directory); err != nil {
				return err
			}
		}
		if err := b.log.Identify(ctx, s, &b.Node); err != nil {
			return err
		}
		v := history.Judge(history.Backup, history.View{Node: b.Node, Log: s, Adopt: b.Adopt})
		if v.Step == history.CreateNext || v.Step == history.RecordHead {
			head := s.Epochs[len(s.Epochs)-1]
			if b.head, b.moved = head.Head, !b.wrote(head.Host, head.Path); b.moved {
				if err := b.mustShareHistory(ctx); err != nil {
					return err
				}
			}
			if err := b.findLast(ctx); err != nil {
				return err
			}
			if err := b.mustBeThePromoted(ctx, s); err != nil {
				return err
			}
			return legacy.Migrate(ctx, b.Repository, b.Log)
		}
		e, err := b.step(ctx, s, v)
		if err != nil {
			return err
		}
		if e.Kind == history.Begin { // it is created with the first increment
			b.begin, b.head, b.Node.Lineage = e, e.Ref(), e.Lineage
			return nil
		}
		if err := b.proveExclusive(ctx); err != nil {
			return err
		}
		b.announce()
		if _, _, err := b.log.Append(ctx, e); err != nil { // if another host was faster, the judge tells
			return err
		}
		crashpoint.At(ctx, "entry created")
	}
}

// recollect adds to Node what the hint tells: the last entry that this host has published. If that entry got lost, the
// judge refuses, and no other entry takes its number. A hint of another log tells nothing. A full that was asked for
// continues without the lost entry.
func (b *backup) recollect(ctx context.Context) {
	epochs := b.hint.Log.Epochs
	if b.Full || len(epochs) == 0 || !b.wrote(epochs[len(epochs)-1].Host, epochs[len(epochs)-1].Path) {
		return
	}
	line := history.Sight{Epochs: epochs}.Line()
	n, own := len(line.Turns), len(b.Node.Turns)
	if own > 0 && b.Node.Turns[own-1].Zero != line.Turns[n-1].Zero {
		return
	}
	if zero, err := b.log.Read(ctx, line.At.Zero()); err == nil && zero.Ref() == line.Turns[n-1].Zero {
		b.Node.Line = line
	}
}

// wrote reports whether an entry of that host and path is of this host.
func (b *backup) wrote(host, path string) bool { return host == b.Node.Host && path == b.Node.Path }

// step returns the entry that a verdict asks for, or its refusal.
func (b *backup) step(ctx context.Context, s history.Sight, v history.Verdict) (*history.Entry, error) {
	if len(s.Epochs) == 0 && v.Step != history.Stop {
		if err := b.mustShareHistory(ctx); err != nil {
			return nil, err
		}
	}
	switch v.Step {
	case history.CreateBegin:
		return b.entry(history.Begin, history.Ref{}), nil
	case history.CreateClosed:
		e := b.entry(history.Closed, s.Epochs[len(s.Epochs)-1].Head)
		e.Promotion = &history.Promotion{ID: v.Promotion}
		return e, nil
	case history.CreatePromoted:
		if e := b.Zeros.Find(v.Entry); e != nil {
			return e, nil
		}
	}
	if v.Rule == history.OtherWriter { // --adopt would not help another database
		if err := b.mustShareHistory(ctx); errors.Is(err, fault.Diverged) {
			return nil, err
		}
	}
	err := Refusal(v)
	if v.Rule == history.RolledBack {
		err = fault.New(nil, "").Because(err).
			Remedy("%s\nif no copy has the missing entries, continue without them: %s", v.NextStep(),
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

// entry returns an entry of this host that follows previous, without the part of its kind.
func (b *backup) entry(k history.Kind, previous history.Ref) *history.Entry {
	e := &history.Entry{Format: history.Format, Lineage: b.Node.Lineage, Name: previous.Next(), Previous: &previous,
		Kind: k, Host: b.Node.Host, Path: b.Node.Path, Created: b.now.UTC().Truncate(time.Second), Version: b.Version}
	if k == history.Begin {
		e.Lineage, e.Name, e.Previous = uuid.NewString(), history.Name{Epoch: 1}, nil
	}
	if b.Node.ID == "" {
		b.Node.ID = uuid.NewString()
	}
	e.Node = b.Node.ID
	return e
}

// findLast finds the newest increment of the history, and what a live backup has brought behind it.
func (b *backup) findLast(ctx context.Context) error {
	b.last, b.journaled = nil, repository.Increment{}
	r, ok, err := b.log.NewestIncrement(ctx, b.head)
	if err != nil && b.Full && b.mayIgnore(err) {
		b.Log.Warn("the newest increment cannot be used", "repository", b.Repository, "err", err)
		return nil
	}
	if err != nil || !ok {
		return err
	}
	inc, err := repository.IncrementOf(r)
	if b.last = &inc; err != nil {
		return err
	}
	b.held = inc.Entry.Data.LastTID
	if b.journaled, err = repository.JournalAfter(ctx, b.log, b.Repository, b.head, inc); err != nil {
		if !errors.Is(err, fault.Diverged) && !b.mayIgnore(err) { // it may have the only copy of some commits
			return err
		}
		b.Log.Info("a journal is not part of the history", "repository", b.Repository, "err", err)
	}
	return ctx.Err()
}

// proveExclusive proves, before this host creates its first entry there, that the repository's place can do it.
func (b *backup) proveExclusive(ctx context.Context) error {
	d, err := dirstate.Of(b.Repository)
	if err != nil {
		return err
	}
	place := d.Place(b.Repository)
	if b.hint.Exclusive == place {
		return nil
	}
	b.announce()
	if err := b.change(func() error { return backend.ProveExclusive(ctx, b.Repository) }); err != nil {
		return b.unwritable(err)
	}
	b.hint.Exclusive = place
	return nil
}
