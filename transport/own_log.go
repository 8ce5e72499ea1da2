package transport

import (
	"context"
	"errors"
	"fmt"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/crashpoint"
)

// A target may know more of the history than the repository: the outcome of an offer, or a promotion. Ship copies the
// entry that says so into the log of the repository.

// change calls f with the log of the repository, which no other run changes meanwhile.
func (s *shipment) change(ctx context.Context, f func(now history.Sight) error) error {
	s.mine.Lock()
	defer s.mine.Unlock()
	lock, err := repository.Lock(ctx, s.Repository)
	if err != nil {
		return err
	}
	defer lock.Close()
	now := s.own.Sight(ctx, history.Line{}, s.from.Hint())
	if now.Err != nil {
		return now.Err
	}
	return f(now)
}

// copyOutcome copies the entry that decides an offer.
func (s *shipment) copyOutcome(ctx context.Context, name history.Name) error {
	r, err := s.log.Read(ctx, name)
	if err != nil {
		return err
	}
	return s.change(ctx, func(history.Sight) error {
		_, _, err := s.own.Append(ctx, r.Entry)
		return err
	})
}

// copyPromoted records that another host was promoted, and returns the refusal. Of several targets that know of it
// the first records it. A crash leaves, at the point:
//
//	epoch closed   the log of the repository closed: backup refuses, and the next ship copies the promotion
func (s *shipment) copyPromoted(ctx context.Context, v history.Verdict) error {
	promoted, err := s.log.Read(ctx, v.Entry.Name)
	if err != nil {
		return err
	}
	fork, err := s.own.Before(ctx, promoted.Entry)
	if err != nil {
		return err
	}
	if own, err := s.own.Read(ctx, fork.Name); err == nil && own.Ref() != fork { // it went back before
		v.Rule, v.Entry = history.StaleOrigin, fork
		return v.Error()
	}
	recorded := s.change(ctx, func(now history.Sight) error {
		newest := now.Epochs[len(now.Epochs)-1]
		if newest.Head.Epoch >= promoted.Epoch {
			return nil
		}
		ctx := context.WithoutCancel(ctx) // the closed entry alone would mean that nobody is the master
		if !newest.Kind.Closes() {
			_, won, err := s.own.Append(ctx, history.ClosedFor(promoted.Entry, now.Hint().Head))
			if err == nil && !won {
				err = errors.New("another host is writing to that log right now")
			}
			if err != nil {
				return err
			}
			crashpoint.At(ctx, "epoch closed")
		}
		_, _, err := s.own.Append(ctx, promoted.Entry)
		return err
	})
	v.Err = fmt.Errorf("the promotion was at %s", timeOf(promoted.Entry))
	if s.from.Line().At.Compare(fork.Name) > 0 {
		v.Err = fmt.Errorf("%w; the new master does not have the last backups of this host", v.Err)
	}
	if recorded != nil {
		v.Err = fmt.Errorf("%w; this could not be recorded in %s: %w", v.Err, s.Repository, recorded)
	}
	return v.Error()
}

// timeOf returns when an entry was created, for people.
func timeOf(e *history.Entry) string { return e.Created.Format("2006-01-02 15:04:05 UTC") }
