package siterecord

import (
	"context"
	"fmt"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/text/plain"
)

// Verdict says whether the master of a target still backs up.
type Verdict int

// The verdicts.
const (
	Unknown Verdict = iota // only a person can tell
	Alive                  // it has written to the target while Ask watched
	Gone                   // its live backup has stopped, or the target has no backups
)

// Report is what a target shows of its site.
type Report struct {
	HasPolicy bool           // false: the target has no usable record, so the next three fields are not known
	Keep      retention.Keep // for this target, with the rules that the master has inherited
	Prunes    bool           // the master applies Keep to the target
	TimeZone  string         // "": not set

	Host, Data string // the master, by the newest entry of the log
	LastSign   time.Time
	Master     Verdict
	Reason     string // for the verdict, as a clause
}

// AskOptions are those of Ask.
type AskOptions struct {
	// Watch waits for the master's next sign if the last one is recent, for 7 minutes at most.
	Watch bool
	// Waiting is called once before that wait. nil: none.
	Waiting func(r Report, atMost time.Duration)
}

// watchEvery is the pause between two readings of a target that is watched.
const watchEvery = 5 * time.Second

// Ask reads the policy in a target, and determines whether its master still backs up. It writes nothing. The error is
// that of a target that cannot be read.
func Ask(ctx context.Context, target backend.Source, o AskOptions) (Report, error) {
	first, err := observe(ctx, target, history.Hint{})
	if err != nil {
		return Report{}, err
	}
	if first.head == nil {
		return Report{Master: Gone, Reason: "the target has no backups"}, nil
	}
	age, err := first.age(ctx, target)
	if err != nil {
		return Report{}, err
	}

	left := min(Silence-age, Silence) // a sign may be dated ahead
	if left <= 0 {
		return first.afterSilence(ctx, target)
	}
	recent := first.report(Unknown, "%s was backing up at %s, and may still be")
	if !o.Watch {
		return recent, nil
	}
	if o.Waiting != nil {
		o.Waiting(recent, left)
	}
	return first.watch(ctx, target, left)
}

// signs are the traces of a master in a target at one moment.
type signs struct {
	record record // zero: there is none of this history
	sight  history.Sight
	head   *history.Entry // nil: the log is empty
}

func observe(ctx context.Context, target backend.Source, hint history.Hint) (s signs, err error) {
	log := repository.ReadLog(target)
	s.sight = log.Sight(ctx, history.Line{}, hint)
	if s.sight.Err != nil || len(s.sight.Epochs) == 0 {
		return s, s.sight.Err
	}
	head, err := log.Read(ctx, s.sight.Hint().Head.Name)
	if err != nil {
		return s, err
	}
	s.head = head.Entry

	r, _, err := read(ctx, target)
	if r.Lineage == s.sight.Lineage {
		s.record = r
	}
	return s, err
}

func (s signs) last() time.Time {
	if s.record.Seen.After(s.head.Created) {
		return s.record.Seen
	}
	return s.head.Created
}

// age returns the time since the last sign. The master's clock may be slow, and this host's may be fast, so the clock
// of the storage counts as far as it is known.
func (s signs) age(ctx context.Context, target backend.Source) (time.Duration, error) {
	now := clock.Now(ctx)
	place, isPlace := target.(backend.Place)
	if !isPlace || s.record.Format == 0 {
		return now.Sub(s.last()), nil
	}
	facts, err := place.Facts(ctx, fileName)
	if err != nil {
		return 0, err
	}

	if store := backend.BucketOf(place); store != nil {
		if there, err := store.Now(); err == nil { // its answers may have no date
			now = now.Add(time.Until(there))
		}
	}
	return min(now.Sub(s.last()), now.Sub(facts.Written)), nil
}

// watch returns as soon as the target has a new sign, or else after a time.
func (s signs) watch(ctx context.Context, target backend.Source, limit time.Duration) (Report, error) {
	for end := time.Now().Add(limit); time.Now().Before(end); {
		if err := clock.Sleep(ctx, min(watchEvery, RenewEvery, time.Until(end))); err != nil {
			return Report{}, err
		}
		now, err := observe(ctx, target, s.sight.Hint())
		switch {
		case err != nil:
			return Report{}, err
		case now.head == nil, now.record.Format == 0 && s.record.Format != 0:
			return s.report(Unknown, "%s was backing up at %s, and the target has lost files since"), nil
		case now.head.Name != s.head.Name, !now.record.Seen.Equal(s.record.Seen):
			return now.report(Alive, "%s is still backing up; it last wrote to the target at %s"), nil
		}
	}
	return s.afterSilence(ctx, target)
}

// afterSilence returns the report for a master that has left no sign for the time of silence.
func (s signs) afterSilence(ctx context.Context, target backend.Source) (Report, error) {
	switch {
	case s.record.master != masterIn(s.sight), s.head.Created.Sub(s.record.Seen) > Silence:
		return s.report(Unknown, "%s last backed up at %s, and leaves no sign of life while it is idle"), nil
	case !s.record.IsLive:
		return s.report(Unknown, "%s backs up by cron or a timer, last at %s, and its next run may still come"), nil
	}
	return s.report(Gone, "the live backup of %s has left no sign of life since %s"), nil
}

// report takes the format of a reason, which gets the master and the time of its last sign.
func (s signs) report(v Verdict, reason string) Report {
	keep, _ := s.record.retained().parse() // decode has checked them
	return Report{HasPolicy: s.record.Format != 0, Keep: keep, Prunes: s.record.Prunes, TimeZone: s.record.TimeZone,
		Host: s.head.Host, Data: s.head.Path, LastSign: s.last(), Master: v,
		Reason: fmt.Sprintf(reason, plain.Line(s.head.Host), s.last().UTC().Format("2006-01-02 15:04:05 UTC"))}
}
