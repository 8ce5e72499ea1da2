package live

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/lockfile"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/timeout"
)

// sender keeps one place current.
type sender struct {
	Target
	repository backend.Dir // has the blobs
	stream     *stream
	log        *slog.Logger
	stop       context.CancelCauseFunc // ends all, for an error that time does not heal
	// tidy is called before the first change of the place.
	tidy func(context.Context, backend.Place, history.Name) error
	// removeOlder is called when the place has the increments up to an entry.
	removeOlder func(context.Context, backend.Place, history.Name) error
	// delivered receives what the place has.
	delivered func(place string, all streamed)

	// durableEvery is how long what a reader sees there may not be durable yet.
	durableEvery time.Duration

	has        has
	ahead      []batch      // of blobs, in their order
	shipped    int          // stream.ships at the last shipment that succeeded
	increments history.Name // the newest entry that the place has since; zero before the first shipment
	tidied     history.Name // there are no journals before this one
	shipping   chan error   // receives the result of a shipment; nil: none is under way
	asked      shipment     // that is under way, or was the last
	beside     bool         // the journal goes on beside a shipment: the place is known, and answers
	live       bool         // the place has all of the newest journal
	looking    atomic.Bool  // lookBehind is under way
	turn       turn
	stall      stall
	pins       pins

	// For a target that stores journals in segments.
	sweeper   *sweeper
	segmented time.Time // when the last segment was begun
	held      bool      // the next one waits for segmentEvery
}

// shipment is one of all increments up to an entry.
type shipment struct {
	number int // stream.ships
	entry  history.Name
}

// turn is the wait for another shipment of this host. It is zero if there is none.
type turn struct {
	since time.Time // from when it counts against turnLimit
	next  time.Time // when ours is tried again; zero: it is under way
}

// has is what a place has of a journal.
type has struct {
	entry   history.Name // zero before the first journal
	asked   int          // before it, the blobs that frames name were sent, or are on their way
	sent    int          // bytes that a reader sees
	durable int          // those of them that survive a power failure there
	saved   time.Time    // when they were made durable last
	tried   int          // the end of the last segment that may have arrived
	isTaken bool         // it has the segments of an earlier run
}

// limit returns how many bytes of the journal the place may have when it has their blobs.
func (s *sender) limit(now streamed) int {
	if s.Ship != nil && !now.fails {
		return now.kept
	}
	return len(now.bytes)
}

// due returns how long the place may leave it at that; what is negative is over.
func (s *sender) due() time.Duration { return s.durableEvery - time.Since(s.has.saved) }

func (s *sender) run(ctx context.Context) {
	if s.pins = (pins{}); s.isDirectory() {
		defer timeout.OnStall(s.String(), s.stalled)()
	}
	defer func() {
		s.unpin(ctx, func(history.Name) bool { return true })
		_ = s.settle()
		if s.shipping != nil {
			<-s.shipping
		}
	}()
	var stuck has // what the place had at the last failure
	// An outage is one problem, however its errors vary from attempt to attempt.
	const outage = "outage"
	var reported fault.Tracker
	for pause := time.Duration(0); ctx.Err() == nil; {
		changed, err := s.step(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case errors.Is(err, fault.Refused), errors.Is(err, repository.ErrWentBack):
			s.stop(err) // a target with another history holds back nobody else
			return
		case err != nil:
			if reported.IsNewReason(outage, "failing") {
				s.log.Warn("commits are not reaching the target immediately", "target", s.String(), "err", err)
			}
			if s.Ship == nil {
				s.stream.change(func() { s.stream.fails = true })
			}
			if errors.Is(err, continuity.ErrNeedsFull) {
				entry := s.stream.now().entry
				s.stream.taken.Store(&entry)
			}
			s.beside, stuck = false, s.has
			s.stream.observer.Arrives(s.String(), err)
			pause = min(max(2*pause, between), retryAtMost)
			_ = clock.Sleep(ctx, pause)
		case changed != nil:
			// Blobs that are on their way again may fail again.
			moves := len(s.ahead) == 0 || s.has.entry != stuck.entry || s.has.sent > stuck.sent
			if reported.Has(outage) && moves && !s.has.isTaken {
				s.log.Warn("commits are reaching the target immediately again", "target", s.String())
				reported.IsNewReason(outage, "")
			}
			if !reported.Has(outage) {
				if pause = 0; s.live {
					s.arrives()
				}
			}
			var due <-chan time.Time
			if s.has.sent > s.has.durable {
				due = time.After(s.due())
			} else if s.held {
				due = time.After(segmentEvery - time.Since(s.segmented))
			}
			var again <-chan time.Time
			if !s.turn.next.IsZero() {
				again = time.After(time.Until(s.turn.next))
			}
			select {
			case <-ctx.Done():
			case <-changed:
			case <-due:
			case <-again:
			}
		}
	}
}

// step does the next thing that the place lacks. When it lacks nothing it returns the channel to wait for.
//
// While the increments up to a new journal are on their way, the place gets the end of the journal before, which leads
// its readers to the new one. If it lacks much of that, or nothing leads on, the increments come first.
func (s *sender) step(ctx context.Context) (wait <-chan struct{}, err error) {
	now := s.stream.now()
	if now.entry == (history.Name{}) {
		return now.changed, nil
	}
	if err := s.ship(ctx, now); err != nil {
		return nil, err
	}
	if s.sweeper != nil {
		return s.stepInSegments(ctx, now)
	}
	before, next := now.earlier(s.has.entry)
	s.live = now.entry == s.has.entry
	switch h := &s.has; {
	case s.live:
		end, err := s.bring(ctx, now)
		if err != nil {
			return nil, err
		}
		if end > h.sent || h.sent > h.durable && s.due() <= 0 {
			return nil, s.extend(ctx, now, end)
		}
		if s.tidied != s.increments { // only now: the new journal may have what no increment has yet
			s.unpin(ctx, func(of history.Name) bool { return of.Compare(s.increments) < 0 })
			if err := s.removeOlder(ctx, s.Place, s.increments); err != nil {
				return nil, err
			}
			s.tidied = s.increments
		}
	case s.shipped == now.ships:
		s.has = has{entry: now.entry}
		return nil, nil
	case s.increments.Compare(h.entry) > 0: // its readers are past that journal
		s.has = has{entry: s.increments}
		return nil, nil
	case before != nil && len(before.bytes)-h.sent <= journal.MaxFrame:
		all := len(before.bytes)
		if h.durable == all {
			s.has = has{entry: next.entry}
			return nil, nil
		}
		end, err := s.bring(ctx, *before)
		if err != nil {
			return nil, err
		}
		if h.sent == all || end > h.sent {
			h.saved = time.Time{} // nobody makes it durable later
			return nil, s.extend(ctx, *before, end)
		}
	}
	return now.changed, nil
}

// ship sends the increments that the place lacks. It waits for them unless the journal goes on beside.
func (s *sender) ship(ctx context.Context, now streamed) (err error) {
	if s.shipping == nil {
		if now.ships == s.shipped || s.beside && time.Now().Before(s.turn.next) {
			return nil
		}
		s.turn.next = time.Time{}
		if err := s.settle(); err != nil { // it may send the same blobs
			return err
		}
		done := make(chan error, 1)
		s.shipping, s.asked = done, shipment{now.ships, now.entry}
		if s.Ship == nil {
			done <- nil
		} else {
			known := s.increments != history.Name{}
			go func() {
				done <- s.Ship(ctx, known)
				s.stream.change(func() {})
			}()
		}
	}
	if s.beside && len(s.shipping) == 0 {
		return nil
	}
	err = <-s.shipping
	s.shipping = nil
	if s.awaitsTurn(err, now) {
		return nil
	}
	if err == nil && s.increments == (history.Name{}) {
		err = s.tidy(ctx, s.Place, s.asked.entry)
	}
	if err == nil {
		s.shipped, s.increments, s.beside = s.asked.number, s.asked.entry, true
		return s.ship(ctx, now) // another one may have been asked for meanwhile
	}
	return err
}

// turnLimit is how long another shipment of this host may delay ours before that is an outage.
const turnLimit = 10 * time.Second

// awaitsTurn reports whether a shipment has met another one of this host, such as that of backup --name, and is tried
// again while the journal and its blobs go on. There is no limit while the place lacks a full backup, which may take
// hours.
func (s *sender) awaitsTurn(err error, now streamed) bool {
	if !s.beside || !errors.Is(err, lockfile.ErrHere) {
		s.turn = turn{}
		return false
	}
	if s.turn.since.IsZero() || now.chain.Compare(s.increments) > 0 {
		s.turn.since = time.Now()
	}
	if time.Since(s.turn.since) >= turnLimit {
		s.turn = turn{}
		return false
	}
	s.turn.next = time.Now().Add(between)
	return true
}

// extend brings the next bytes to the place, up to an end. What follows within durableEvery of the last fsync becomes
// durable with the next one. So a lone commit is durable at once, and many cost the place one fsync in that time. In
// the repository the fsync follows the bytes: the targets do not wait for it.
func (s *sender) extend(ctx context.Context, now streamed, end int) error {
	h := &s.has
	content := now.bytes[h.sent:min(end, h.sent+journal.MaxFrame)]
	extend, durably := s.Append, s.due() <= 0
	if s.Ship == nil && s.durableEvery > 0 && len(content) > 0 {
		durably = false
	}
	if durably {
		extend = s.Extend
	}
	err := s.meanwhile(ctx, now.entry, func() error {
		return extend(ctx, journal.Name(now.entry), int64(h.sent), content)
	})
	if err != nil {
		short := errors.Is(err, backend.ErrShort) && h.sent > 0
		if short && durably { // somebody has removed it, or the place is another one: Ship knows
			h.durable, s.shipped, s.beside = 0, 0, false
		}
		_ = s.settle() // they are sent again
		h.sent, h.asked, h.saved = h.durable, h.durable, time.Time{}
		if short {
			return nil
		}
		return err
	}
	if h.sent == 0 { // much is to follow; an error comes again with that
		s.pin(ctx, now.entry)
		_ = s.Append(ctx, journal.Name(now.entry), int64(len(content)), nil)
	}
	if h.sent += len(content); s.Ship == nil && len(content) > 0 {
		s.stream.keep(now.entry, h.sent)
	}
	if durably {
		h.durable, h.saved = h.sent, time.Now()
		s.lookBehind(ctx)
	}
	if durably && h.sent == len(now.bytes) {
		s.hasAll(now)
	}
	return nil
}

// lookBehind asks for a shipment when the place has an entry behind those that it got from here: another host may have
// been promoted there, and a shipment finds out. Nothing waits for the look.
func (s *sender) lookBehind(ctx context.Context) {
	if s.Ship == nil || s.shipping != nil || !s.looking.CompareAndSwap(false, true) {
		return
	}
	next := s.increments.Next()
	go func() {
		defer s.looking.Store(false)
		if _, err := repository.ReadLog(s.Place).Read(ctx, next); err == nil {
			s.stream.ship()
		}
	}()
}
