package live

import (
	"context"
	"errors"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/journal"
	"zodbrepl/incremental/repository"
)

// segmentEvery is the shortest time between two segments for one target. Each is a file, and may cost money.
const segmentEvery = time.Second

// errJournalTaken is why follow ends when a target cannot take the journal after the newest entry.
var errJournalTaken = errors.New("a target needs the next increment")

func (t Target) hasSegments() bool { return t.Abilities().Has(backend.SegmentsJournals) }

// stepInSegments is the rest of step for a target that stores journals in segments. It gets a header, or a frame that
// leads to the next journal, only for the sake of a transaction.
func (s *sender) stepInSegments(ctx context.Context, now streamed) (wait <-chan struct{}, err error) {
	if s.tidied != s.increments {
		s.tidied = s.increments
		s.sweeper.ask(s.increments)
	}
	h, current := &s.has, now
	before, next := now.earlier(h.entry)
	s.live, s.held = now.entry == h.entry && !h.isTaken, false
	switch leads := before != nil; {
	case now.entry != h.entry && s.shipped == now.ships,
		next.entry == now.entry && leads && h.sent == len(before.bytes):
		s.has = has{entry: now.entry}
		if now.commits == 0 { // else with the first segment
			s.hasAll(now)
		}
		return nil, nil
	case s.increments.Compare(h.entry) > 0: // its readers are past that journal
		s.has = has{entry: s.increments}
		return nil, nil
	case leads && h.sent == len(before.bytes):
		s.has = has{entry: next.entry}
		return nil, nil
	case s.live && now.commits > h.sent:
	case leads && !h.isTaken && len(before.bytes)-h.sent <= journal.MaxSegment &&
		(before.commits > h.sent || next.commits > 0 || now.commits > 0):
		current = *before
	default:
		return now.changed, nil
	}
	end, err := s.bring(ctx, current)
	if err != nil {
		return nil, err
	}
	if s.held = time.Since(s.segmented) < segmentEvery; s.held {
		return now.changed, nil
	}
	// A segment whose answer was lost is recognized only in content that is as long. The target has its blobs.
	n, last := journal.FirstSegment(current.bytes[h.sent:max(end, h.tried)], int64(h.sent))
	if n == 0 || h.sent+n == journal.HeaderBytes {
		return now.changed, nil
	}
	s.sweeper.add(current.entry, last)
	return nil, s.sendSegment(ctx, current, n)
}

// startAgain forgets what the target has: somebody has removed files, or it is another one. Ship finds out.
func (s *sender) startAgain() {
	_ = s.settle() // the blobs are sent again
	s.has, s.shipped, s.beside = has{entry: s.has.entry}, 0, false
}

// sendSegment sends the next n bytes of a journal.
func (s *sender) sendSegment(ctx context.Context, now streamed, n int) error {
	h, at := &s.has, s.has.sent
	h.tried, s.segmented = at+n, time.Now()
	if at == 0 { // the target may have been emptied, and an encrypted one begun again with another id
		if _, err := repository.ReadLog(s.Place).Read(ctx, s.increments); err != nil {
			s.startAgain()
			return err
		}
	}
	err := s.meanwhile(ctx, now.entry, func() error {
		return s.Extend(ctx, journal.Name(now.entry), int64(at), now.bytes[at:at+n])
	})
	switch {
	case errors.Is(err, backend.ErrShort):
		s.startAgain()
		return nil
	case errors.Is(err, backend.ErrExists):
		h.isTaken = true
		s.sweeper.disown(now.entry)
		s.stream.taken.Store(&now.entry)
	case err == nil:
		h.sent, h.durable = at+n, at+n
		s.lookBehind(ctx)
		if h.sent >= now.commits {
			s.hasAll(now)
		}
	}
	return err
}
