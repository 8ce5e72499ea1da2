package auditor

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/audit"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/transport"
)

// Interval is how often a service asks whether a turn is due. Tests change it.
var Interval = time.Minute

// healLimit bounds a turn for which backups wait. The turn after the backup continues the healing.
const healLimit = 45 * time.Second

// Runner takes the turns of the audit that follow backups and shipments. They never change the result of those.
type Runner struct {
	DB      site.Database
	Repo    backend.Dir
	Targets []site.Address
	Blobs   string
	Data    string // that is backed up; "": the command only ships, and audits no live blobs
	IsLive  bool
	To      transport.Options // with the logger
	Patches bool              // a target takes patches unless its URL says otherwise
	Retries bool              // see audit.Occasion
	// BlobLink is the setting blob-link. nil: the command does not have it, and leaves hard links as they are.
	BlobLink *bool

	// endings has the last outcome of the work on each copy: "" is the repository.
	endings sync.Map
	// stalled has the last audit.FoundByStandbys of each target.
	stalled sync.Map
	// fillings has the audit.Filling of each copy that Fill has yet to act on.
	fillings sync.Map
}

// ending is how a backup or a shipment has ended.
type ending struct {
	isOpen    bool // the copy answers, and this host may write there
	suspicion string
}

// MayBeDamage reports whether an error may come from damaged files.
// It includes a divergence: that is how an entry with one changed digit looks.
func MayBeDamage(err error) bool {
	return fault.IsDamage(err) || errors.Is(err, backend.ErrFrozen) || errors.Is(err, fault.Diverged) ||
		errors.Is(err, backend.ErrNameTaken)
}

func endingOf(err error) ending {
	if err == nil {
		return ending{isOpen: true}
	}
	if !MayBeDamage(err) {
		return ending{}
	}
	return ending{true, fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, fault.IdentityOf(err))))}
}

// BackedUp notes how a backup has ended. While backups fail, the copies matter most, so they are audited without a
// shipment, unless this host is not the one to work there now.
func (a *Runner) BackedUp(ctx context.Context, err error) {
	if err == nil && a.Data != "" {
		auditstate.Used{Data: a.Data, Blobs: site.Absolute(a.Blobs)}.NoteRepository(ctx, a.Repo)
	}
	o := endingOf(err)
	others := []error{fault.Refused, fault.Busy, fault.Usage, fault.Unreachable, fault.LaterFormat}
	o.isOpen = !slices.ContainsFunc(others, func(kind error) bool { return errors.Is(err, kind) })
	if a.endings.Store("", o); err != nil && o.isOpen && audit.BacksUpInto(a.Repo) {
		for _, target := range a.Targets {
			a.endings.LoadOrStore(target.String(), endingOf(nil))
		}
	}
}

// Shipped notes the result of transport.Ship. It also fails for a file that the repository has lost.
func (a *Runner) Shipped(results []transport.TargetResult, err error) {
	failures := joined(cmp.Or(joined(err)...))
	for _, r := range results {
		o := endingOf(nil)
		if r.Error != "" { // the errors of the targets are joined in their order
			o, failures = endingOf(failures[0]), failures[1:]
		}
		if len(r.Standbys) > 0 { // not every shipment reads them
			a.stalled.Store(r.Target, audit.FoundByStandbys(r.Standbys))
		}
		if a.endings.Store(r.Target, o); o.isOpen {
			a.endings.CompareAndSwap("", endingOf(nil), o)
		}
	}
}

// joined undoes errors.Join.
func joined(err error) []error {
	if all, ok := err.(interface{ Unwrap() []error }); ok {
		return all.Unwrap()
	}
	return nil
}

// Turned is the result of the turns of all copies.
type Turned struct {
	HasHealed bool
	busy      []site.Address // the zero value is the repository
}

// IsBusy reports whether the turn of a copy is still due, because another run has its lock.
func (t Turned) IsBusy(c site.Copy) bool { return slices.Contains(t.busy, keyOf(c)) }

// keyOf returns the address by which a Runner knows a copy.
func keyOf(c site.Copy) site.Address {
	if c.Kind == site.Own {
		return site.Address{}
	}
	return c.Address
}

// Turn audits the repository first, since the others are healed from it. The required copies are audited whatever
// their last outcome was.
func (a *Runner) Turn(ctx context.Context, required ...site.Copy) (t Turned) {
	s := a.open()
	defer s.Close()
	for i, where := range append([]site.Address{{}}, a.Targets...) {
		known, _ := a.endings.Load(where.String())
		o, _ := known.(ending)
		isRequired := slices.ContainsFunc(required, func(c site.Copy) bool { return keyOf(c) == where })
		if !o.isOpen && !isRequired || ctx.Err() != nil || i == 0 && !audit.BacksUpInto(a.Repo) {
			continue
		}
		if stalled, ok := a.stalled.Load(where.String()); ok {
			o.suspicion = cmp.Or(o.suspicion, stalled.(string))
		}

		res := s.Turn(ctx, s.Copies[i], audit.Occasion{Suspicion: o.suspicion, Retries: a.Retries})
		t.HasHealed = t.HasHealed || res.Healed > 0
		if errors.Is(res.Failure, fault.Busy) {
			t.busy = append(t.busy, where)
		}
		a.noteFilling(where, res)
	}

	known, _ := a.endings.Load("")
	if o, _ := known.(ending); o.isOpen && a.Data != "" && a.Blobs != "" && ctx.Err() == nil {
		dir := site.Absolute(a.Blobs)
		live := audit.Live{Data: a.Data, Blobs: dir, Records: auditstate.Of{Repository: a.Repo, Copy: dir},
			IsBeside: a.IsLive, Log: s.Log}
		if audit.BacksUpInto(a.Repo) && live.IsDue(ctx) {
			live.Turn(ctx, a.Repo, hints.ReadOwn(ctx, a.Repo).Log.Head)
		}
		if audit.BacksUpInto(a.Repo) && a.BlobLink != nil {
			live.Separate(ctx, audit.Links{Repository: a.Repo, AreWanted: *a.BlobLink, Reserve: s.Reserve})
		}
	}
	return t
}

// Heal is incremental.BackupOptions.Heal. No increment is made meanwhile, so a full backup is better than a long wait.
func (a *Runner) Heal(ctx context.Context) {
	ctx, cancel := clock.Within(ctx, healLimit)
	defer cancel()
	s := a.open()
	defer s.Close()
	if audit.BacksUpInto(a.Repo) {
		a.noteFilling(site.Address{}, s.Turn(ctx, s.Copies[0], audit.Occasion{IsAsked: true}))
	}
}

func (a *Runner) open() audit.Site {
	s := OpenSite(a.DB, a.Repo, a.DB.CopiesAt(site.Target, a.Targets...), a.To)
	s.Blobs = a.Blobs
	s.MayWrite = true
	return s
}

// noteFilling keeps the reason of a turn for Fill. One that has the chains of the copy replaces one that has not.
func (a *Runner) noteFilling(where site.Address, res audit.Result) {
	if res.Filling != nil && res.Filling.HasChains() {
		a.fillings.Store(where.String(), *res.Filling)
	} else if res.Filling != nil {
		a.fillings.LoadOrStore(where.String(), *res.Filling)
	}
}

// Prepare heals the entries of a repository that has lost its hints. Nothing else shows a changed digit in the newest
// one, and a backup would continue it for good.
func (a *Runner) Prepare(ctx context.Context) {
	if len(a.Targets) == 0 || hints.ReadOwn(ctx, a.Repo).Log.Head != (history.Ref{}) {
		return
	}
	if entries, _ := a.Repo.List(ctx, history.Dir); len(entries) == 0 {
		return
	}
	ctx, cancel := clock.Within(ctx, healLimit)
	defer cancel()
	to := a.To
	to.Timeout = app.ShortPatience
	s := OpenSite(a.DB, a.Repo, a.DB.CopiesAt(site.Target, a.Targets...), to)
	defer s.Close()
	if s.MayWrite = true; s.CompareEntries(ctx, s.Copies[1:]...) {
		s.Heal(ctx, s.Copies[0], nil)
	}
}

// InBackground takes the turns of a service, with connections of their own, until stop is called.
func InBackground(ctx context.Context, turn func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	wait := clock.Every(Interval, func() { turn(ctx) })
	return func() { cancel(); wait() }
}

// OpenSite returns the repository of a database and some targets, in this order. None is connected to, and no policy
// is read, before it is needed.
func OpenSite(db site.Database, repo backend.Dir, targets site.Copies, to transport.Options) audit.Site {
	own := audit.Copy{Place: repo, Dir: string(repo), IsOwn: true}
	own.Policies = sync.OnceValue(db.CopyAt(site.Own, db.Repository.AsPath()).Policies)
	s := audit.Site{Repository: repo, Log: to.Log, Copies: []audit.Copy{own}, Reserve: db.Reserve()}
	for _, target := range targets {
		c := openCopy(target.Address, to)
		if target.HasPolicy() {
			c.Policies = sync.OnceValue(target.Policies)
		}
		s.Copies = append(s.Copies, c)
	}

	s.Others = &audit.Others{Open: func() (copies []audit.Copy) {
		others, _ := db.Owner().Copies(db.Site.Background(), site.Target|site.Remembered) // check reports the error
		for _, other := range others.Besides(targets.Addresses()...) {
			c := openCopy(other.Address, to)
			c.IsRemembered = other.Kind == site.Remembered
			if c.Place != nil {
				copies = append(copies, c)
			}
		}
		return copies
	}}
	return s
}

func openCopy(where site.Address, to transport.Options) audit.Copy {
	c := audit.Copy{Dir: where.Dir}
	to.MayBegin = false
	if c.Place, c.Err = transport.Open(where.String(), to); c.Err != nil { // its key cannot be read
		c.Place, _ = transport.Open(where.WithoutKey().String(), to) // the commands have checked its name
	}
	return c
}
