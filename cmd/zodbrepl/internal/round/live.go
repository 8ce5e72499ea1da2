package round

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/rollback"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/nodename"
	"zodbrepl/restore/node"
	"zodbrepl/transport"
	"zodbrepl/transport/live"
)

// LiveOptions are the options of a live backup that a single backup does not have.
type LiveOptions struct {
	// These are the options of package live with the same names.
	Every, DurableEvery time.Duration
	Size                int64

	Log      *slog.Logger // logs each step, unlike that of the Console
	Observer live.Observer
	// AfterIncrement is told how each attempt to make an increment has ended. It must return at once.
	AfterIncrement func(context.Context, incremental.BackupResult, error)
}

// Live is a live backup with its open targets.
type Live struct {
	LiveOptions
	m       *Master
	targets []*liveTarget

	// Only the goroutine that makes the increments uses these.
	due      incremental.DueFull // the next increment is this full backup
	hasBegun bool                // an increment has succeeded
	reported fault.Tracker       // the problems with which the backup continues

	rollback   shippedRollback
	outcomes   outcomes
	hasOutcome signal // asks for an upkeep with the prunes
	wasAudited signal // asks for a fill
}

// liveTarget is a target of a live backup. Each has its own shipments.
type liveTarget struct {
	site.Copy
	shipped  signal // a shipment has succeeded
	reported fault.Tracker
}

// OpenLive opens the targets of a live backup, and contacts none. All fields of lo are required.
func OpenLive(ctx context.Context, o Options, lo LiveOptions) (*Live, error) {
	o.IsStartedByTimer = false // the increments continue during the upkeep in any case
	m, err := New(ctx, o)
	if err != nil {
		return nil, err
	}
	m.isLive = true
	m.audit.IsLive = true
	m.audit.Retries = false
	m.Backup.Log = lo.Log
	m.Backup.Moved = lo.Observer.Moved

	opened := m.DB.Written().Of(site.Target).Open(site.With(m.Connect))
	if err := opened.Err(); err != nil {
		opened.Close()
		return nil, err
	}
	l := &Live{LiveOptions: lo, m: m, hasOutcome: newSignal(), wasAudited: newSignal()}
	l.rollback.targets = len(opened)
	for _, c := range opened {
		l.targets = append(l.targets, &liveTarget{Copy: c, shipped: newSignal()})
	}
	return l, nil
}

// Close ends the connections to the targets.
func (l *Live) Close() {
	for _, t := range l.targets {
		t.Place.Close()
	}
}

// backUpAndShip copies each commit, until ctx ends or this master has handed over.
func (l *Live) backUpAndShip(ctx context.Context) error {
	m := l.m
	l.Log.Info("backing up live", "data", m.DB.Data, "repository", m.Repository)
	isReplaced := m.Backup.Replaced || rollback.ReadPending(ctx, m.DB.Data).CoversJournals()
	o := live.Options{Data: m.DB.Data, Repository: m.Repository, Every: l.Every, Size: l.Size,
		DurableEvery: l.DurableEvery, Blobs: m.Backup.Blobs, Replaced: isReplaced, Log: l.Log, Observer: l.Observer,
		Backup: l.backUp}
	for _, t := range l.targets {
		ship := func(ctx context.Context, isKnown bool) error { return l.ship(ctx, t, isKnown) }
		o.Targets = append(o.Targets, live.Target{Place: t.Place, Ship: ship})
	}

	err := l.awaitNewSite(ctx)
	if err == nil {
		err = live.Run(ctx, o)
	}
	if errors.Is(err, fault.Refused) && l.hasBecomeStandby(ctx) {
		l.Log.Info("this host was the master and is a standby now: the live backup exits", "data", m.DB.Data, "next",
			fault.Stepf("start %s", fault.Run("watch")))
		return nil
	}
	return err
}

func (l *Live) hasBecomeStandby(ctx context.Context) bool {
	now, _, err := node.ReadState(ctx, l.m.DB.Data)
	return err == nil && now.Role == node.Standby && !l.m.isStandby()
}

// backUp is live.Options.Backup. If a full backup is due after the increment, it asks for another call, so that the
// increment is shipped first. One that a target needs in order to continue is made at once.
func (l *Live) backUp(ctx context.Context, delivered history.Boundary) error {
	due := l.due
	l.due = incremental.DueFull{}

	res, err := l.increment(ctx, delivered, due)
	if err == nil && due.Reason == "" {
		if res.Due.Reason != "" {
			l.due = res.Due
			l.outcomes.noteBackup(false, nil) // the prune follows the full backup, which lets more expire
			return live.ErrFullIsDue
		}
		if bridge := transport.Bridge(ctx, l.m.Repository); bridge.Reason != "" {
			res, err = l.increment(ctx, delivered, bridge)
		}
	}

	l.outcomes.noteBackup(err == nil, err)
	l.hasOutcome.raise()
	return cmp.Or(err, res.Damage)
}

func (l *Live) increment(ctx context.Context, delivered history.Boundary, due incremental.DueFull) (
	incremental.BackupResult, error) {
	o := l.m.Backup
	o.Delivered = delivered
	o.Due = due
	o.Claim = nodename.IsConfigured(ctx) && !l.hasBegun
	if l.hasBegun { // --replaced and --adopt are the consent to what the first backup finds
		o.Replaced = false
		o.Adopt = false
	}

	res, err := l.m.backUp(ctx, o)
	l.AfterIncrement(ctx, res, err)
	if err != nil {
		return res, err
	}
	l.hasBegun = true
	if l.reported.IsNew("blobs", fault.IdentityOf(res.LeftOut)) && res.LeftOut != nil {
		l.Log.Error("the live backup continues without the blobs", "err", res.LeftOut, "next", fault.Next(res.LeftOut))
	}
	warnOfFull(l.Log, res)
	return res, nil
}

// ship is live.Target.Ship. A name that cannot be copied must not stop the commits.
func (l *Live) ship(ctx context.Context, t *liveTarget, isKnown bool) error {
	m := l.m
	pending := rollback.ReadPending(ctx, m.DB.Data)
	s := m.shipmentAfterBackup(pending)
	s.Targets = []string{t.String()}
	s.Known = isKnown
	s.Log = m.Connect.Log

	results, err := transport.Ship(ctx, s)
	m.audit.Shipped(results, err)
	l.outcomes.noteShipment(t.String(), err)
	l.hasOutcome.raise()
	if err != nil && !errors.Is(err, transport.ErrNames) {
		return err
	}

	if l.rollback.add(pending, t.String()) {
		m.noteShipped(ctx, pending)
	}
	if t.reported.IsNew("names", fault.IdentityOf(err)) && err != nil {
		l.Log.Warn("a name was not shipped; the next shipment retries", "target", t.String(), "err", err, "next",
			fault.Next(err))
	}
	t.shipped.raise()
	return nil
}
