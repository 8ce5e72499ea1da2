package monitor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/lockfile"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore/node"
)

// Live is the observer of a live backup (live.Observer). It finds what keeps commits from their places. Like the
// methods of Health, its own never wait for the backup.
type Live struct {
	// MaxLag is the longest time for which commits may not arrive somewhere; 0 is DefaultMaxLag.
	MaxLag time.Duration
	// Places is the number of repositories that get the commits.
	Places int
	// Complete is given each command of a next step, as by Verdict.MapCommands; nil: they stay as they are.
	Complete func(fault.Command) fault.Command

	mu     sync.Mutex
	moved  time.Time // when the backup was last seen at work, apart from the sending
	read   time.Time // the newest commits
	backup obstacle
	paused obstacle
	places map[string]*livePlace
}

// stillAtMost is the time after which a backup hangs that does nothing. Some of its steps take long.
const stillAtMost = 10 * time.Minute

// livePlace is a repository that gets the commits.
type livePlace struct {
	delays  hints.Durations // from the reading of a commit to its delivery
	lacks   time.Time       // when the oldest commit was read that it lacks; zero: none
	trouble obstacle
}

// obstacle is what keeps commits from arriving; the zero value: nothing.
type obstacle struct {
	since time.Time
	err   error
}

func (o *obstacle) set(err error) {
	switch {
	case err == nil:
		*o = obstacle{}
	case o.err == nil:
		*o = obstacle{time.Now(), err}
	default:
		o.err = err
	}
}

func (l *Live) update(change func(now time.Time)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change(time.Now())
}

func (l *Live) place(name string) *livePlace {
	if l.places == nil {
		l.places = map[string]*livePlace{}
	}
	if l.places[name] == nil {
		l.places[name] = &livePlace{}
	}
	return l.places[name]
}

// Moved implements live.Observer.
func (l *Live) Moved() { l.update(func(now time.Time) { l.moved = now }) }

// MovedAt returns when the backup was last seen at work, the zero time if it was not yet. The sending to the places
// does not count: it continues while the backup hangs.
func (l *Live) MovedAt() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.moved
}

// BackedUp implements live.Observer.
func (l *Live) BackedUp(err error) {
	l.update(func(now time.Time) {
		l.moved = now
		if !errors.Is(err, fault.Busy) { // a prune, say
			l.backup.set(err)
		}
	})
}

// Paused implements live.Observer.
func (l *Live) Paused(yes bool) {
	l.update(func(now time.Time) {
		l.moved = now
		var err error
		if yes {
			err = fault.New(nil, "nothing is backed up during a handover or a recovery in place").
				Remedy("to finish an interrupted handover, run %s again\nto withdraw its offer, run %s",
					fault.Run("handover"), fault.Run("handover", "--cancel"))
		}
		l.paused.set(err)
	})
}

// Read implements live.Observer.
func (l *Live) Read(at time.Time) {
	l.update(func(time.Time) {
		for _, p := range l.places {
			if p.lacks.IsZero() {
				p.lacks = at
			}
		}
		l.read = at
	})
}

// Delivered implements live.Observer.
func (l *Live) Delivered(place string, at time.Time) {
	l.update(func(now time.Time) {
		p := l.place(place)
		if !p.lacks.IsZero() {
			p.delays.Add(now.Sub(at))
		}
		if p.lacks = now; at.Equal(l.read) {
			p.lacks = time.Time{}
		}
	})
}

// Arrives implements live.Observer.
func (l *Live) Arrives(place string, why error) {
	l.update(func(time.Time) { l.place(place).trouble.set(why) })
}

// Findings returns what keeps commits from arriving at once. Beyond MaxLag it is CRITICAL.
func (l *Live) Findings() []Finding {
	v := verdictOf(l.problems(), "")
	if l.Complete != nil { // without the lock, for which the backup would wait
		v.MapCommands(l.Complete)
	}
	return v.Findings
}

func (l *Live) problems() (problems triage.List) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now, limit := time.Now(), cmp.Or(l.MaxLag, DefaultMaxLag)
	add := func(o obstacle, about, prefix string) {
		kind := triage.LiveFails.With(fault.NextStep(o.err))
		if now.Sub(o.since) <= limit {
			kind = kind.Early()
		}
		if o.err != nil {
			problems.Add(kind, about, "%s%s", prefix, o.err)
		}
	}
	add(l.paused, "", "")
	add(l.backup, "", "the backup fails: ")
	if !l.moved.IsZero() && now.Sub(l.moved) > max(limit, stillAtMost) {
		problems.Add(triage.LiveHangs, "", "the live backup has made no progress for %s",
			units.Elapsed(now.Sub(l.moved)))
	}
	for _, name := range slices.Sorted(maps.Keys(l.places)) {
		p := l.places[name]
		add(p.trouble, name, "commits are not copied to "+name+" immediately: ")
		if p.trouble.err == nil && !p.lacks.IsZero() && now.Sub(p.lacks) > limit {
			problems.Add(triage.LiveLag, name, "%s has been missing commits for %s", name,
				units.Elapsed(now.Sub(p.lacks)))
		}
	}
	return problems
}

// Trouble returns the critical findings as an error. isOver: there are none, and no other ones that may become it.
func (l *Live) Trouble() (err error, isOver bool) {
	var texts []string
	next, all := fault.Step{}, l.Findings()
	for _, f := range all {
		if f.Level == triage.Critical {
			texts, next = append(texts, f.Text), cmp.Or(next, f.Next)
		}
	}
	if texts != nil {
		return fault.New(nil, "%s", strings.Join(texts, "; ")).Remedy("%s", next), false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return nil, len(all) == 0 && len(l.places) >= l.Places
}

// String returns the state in a line, for the manager of the service.
func (l *Live) String() string {
	if all := l.Findings(); len(all) > 0 {
		return fmt.Sprintf("%s: %s", all[0].Level, plain.Line(all[0].Text))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.places) < l.Places {
		return "the first increments are being copied"
	}
	if len(l.places) == 1 {
		return "ok: commits are copied immediately to 1 repository"
	}
	return "ok: commits are copied immediately to " + fault.Count(len(l.places), "repository")
}

// SetLive sets what a live backup measures.
func (m Metrics) SetLive(storage string, l *Live) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for name, p := range l.places {
		isLive := 1.0
		if p.trouble.err != nil || l.paused.err != nil {
			isLive = 0
		}
		m.set("zodbrepl_copy_live", isLive, "storage", storage, "copy", name)
		m.setHistogram("zodbrepl_copy_delivery_seconds", p.delays, "storage", storage, "copy", name)
	}
}

// readLive finds out whether a live backup into a local repository is running.
func (s *Status) readLive(ctx context.Context, repo backend.Dir) {
	if running, err := repository.IsLive(repo); err == nil {
		if running && s.Role == string(node.Promoted) { // a file server may keep the lock of the former master
			running = !lockfile.HolderAt(repo.Path(lockfile.Running)).IsElsewhere(ctx)
		}
		s.Live = &running
	}
}

// readJournal finds the last commit that a live backup has left in the journal after an entry. Only it shows that the
// master was restored from a snapshot that is newer than the entry. A live backup that runs has examined it itself.
func (c *Copy) readJournal(ctx context.Context, after history.Name) {
	last, err := repository.LastInJournal(ctx, c.place, after)
	if c.journaled = last; err != nil {
		c.setUnreadable(err, c.verifyStep())
	}
}
