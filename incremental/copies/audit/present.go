package audit

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strconv"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

const (
	// A round is due after Period, and its turns are spread over Spread. Both together are less than a day, so a daily
	// job does all of it.
	Period = 20 * time.Hour
	Spread = 3 * time.Hour
	// bucketPeriod replaces Period for a bucket if turns can be taken at any time: its listings are most of the bill.
	bucketPeriod = 24*time.Hour - 2*time.Minute
	// Retry is the pause after a failure, and after damage whose copy was out of reach.
	Retry = time.Hour

	blobDirs    = 256
	dirsPerTurn = 16
	dirsAtOnce  = 4
)

// fewBlobs are compared in the first turn. Tests change it.
var fewBlobs = 4096

// Occasion is why a turn may be taken early.
type Occasion struct {
	Suspicion string // identifies a failure that damage in the copy may have caused; each begins one round
	Retries   bool   // a failed turn is repeated at once
	IsAsked   bool   // a whole round is wanted now
}

// Turn takes the share of the daily round that is due by the clock. If none is, it reads only this host's files. The
// first turn compares the log and the data files, and notes the needed blobs; the others list directories of blobs.
func (s Site) Turn(ctx context.Context, c Copy, o Occasion) Result {
	sc := s.newScope(ctx, c, auditstate.Present)
	record := sc.of.Read(ctx, sc.depth)
	if c.IsOwn && o.Suspicion == "" && !o.IsAsked {
		o.Suspicion = sc.foundByOthers(ctx, record.Reported)
	}
	sc.isSuspected = o.Suspicion != ""

	r := newRun(sc, record)
	r.isRetry = o.Retries
	isEarly := o.IsAsked || r.isSuspected && o.Suspicion != r.record.Suspicion ||
		r.record.IsPostponed && r.of.MissingMount(ctx) == ""
	if r.isGapDue(o) {
		r.Filling = &Filling{}
	}
	if !isEarly && !r.isDue(o) {
		return r.Result
	}
	if r.isSuspected && !c.IsOwn && s.CompareEntries(ctx, c) && BacksUpInto(s.Repository) { // the source comes first
		own := Copy{Place: s.Repository, Dir: string(s.Repository), IsOwn: true}
		if i := slices.IndexFunc(s.Copies, func(c Copy) bool { return c.IsOwn }); i >= 0 {
			own = s.Copies[i]
		}
		s.Turn(ctx, own, Occasion{IsAsked: true})
	}
	known := r.record.Failure
	res := r.do(ctx, func(ctx context.Context) error {
		switch rec := &r.record; {
		case isEarly:
			rec.Due, rec.Round, rec.IsPostponed = r.now.Add(-Spread), auditstate.Round{}, false
		case rec.Due.IsZero() || rec.Due.After(r.now):
			rec.Due = r.now
		}
		if !o.IsAsked {
			r.record.Suspicion = o.Suspicion
		}
		return r.turn(ctx)
	})
	if res.Failure != nil && ctx.Err() == nil && !o.IsAsked {
		level := slog.LevelInfo
		if known == "" && r.record.Failure != "" {
			level = slog.LevelWarn
		}
		r.Log.Log(ctx, level, "a copy could not be audited", "repository", r.Place, "err", res.Failure)
	}
	return res
}

// isGapDue reports whether chains that were left on their way are to be tried again.
func (r *run) isGapDue(o Occasion) bool {
	retry := r.record.Gap.Retry
	wasClockSetBack := retry.After(r.now.Add(2 * Retry))
	return !retry.IsZero() && (o.Retries || !r.now.Before(retry) || wasClockSetBack)
}

func (r *run) isDue(o Occasion) bool {
	switch rec := r.record; {
	case rec.Tried.After(r.now.Add(Retry)): // the clock was set back
		return true
	case rec.Failure != "":
		return o.Retries || !r.now.Before(rec.Tried.Add(Retry))
	case rec.Round.Began.IsZero():
		return !r.now.Before(rec.Due)
	}
	return r.dirsDue() > r.dirsDone()
}

// wakeDamaged makes a round due in the other copies whose last one has left damage: this copy is healed, and may now
// give what they lack. If that fails, they wait for their next round.
func (r *run) wakeDamaged(ctx context.Context) {
	waits := func(rec auditstate.Record) bool {
		pause := rec.Due.Sub(rec.Since) // a round that leaves damage does not move Since
		return rec.Due.After(r.now) && pause > Period && pause != bucketPeriod
	}
	for _, c := range r.Copies {
		of := auditstate.Of{Repository: r.Repository, Copy: c.Place.String()}
		if of == r.of || !waits(of.Read(ctx, auditstate.Present)) {
			continue
		}
		lock, err := of.Lock(ctx, string(auditstate.Present))
		if err != nil {
			continue
		}
		if rec := of.Read(ctx, auditstate.Present); waits(rec) {
			rec.Due = r.now
			_ = of.Write(ctx, auditstate.Present, rec)
		}
		lock.Close()
	}
}

func (r *run) dirsDue() int {
	turns := min(max(r.now.Sub(r.record.Due), 0), Spread) * (blobDirs / dirsPerTurn) / Spread
	return int(turns) * dirsPerTurn
}

func (r *run) dirsDone() int {
	n, _ := strconv.Atoi(r.record.Round.Cursor)
	return min(max(n, 0), blobDirs)
}

func (r *run) turn(ctx context.Context) (err error) {
	rec, file, inv := &r.record, r.of.File(ctx, "inventory"), new(inventory)
	isNew := r.now.Sub(rec.Round.Began) >= Period ||
		auditstate.LoadParts(ctx, r.Repository, file, inv.parts()) != nil || !inv.Began.Equal(rec.Round.Began)
	if isNew {
		rec.Round = auditstate.Round{}
		if inv, err = r.begin(ctx); err != nil {
			return err
		}
	}
	from, to := r.dirsDone(), max(r.dirsDone(), r.dirsDue())
	if inv.Count <= fewBlobs || r.unlocked != nil || r.settler.vanished != nil { // the next turn must begin anew
		to = blobDirs
	}
	if err := r.findBlobs(ctx, inv.Dirs[from:to]); err != nil {
		return err
	}
	rec.Round.Began, rec.Round.Cursor = inv.Began, strconv.Itoa(to)
	if r.IsComplete = to == blobDirs; !r.IsComplete && isNew {
		return auditstate.SaveParts(ctx, r.Repository, file, inv.parts())
	} else if !r.IsComplete {
		return nil
	}
	if rec.Due = inv.Began.Add(r.period(inv.Began)); r.settler.damage() != nil &&
		(r.pool.isAway.Load() || errors.Is(r.settler.restorer.obstacle, fault.Unreachable)) {
		rec.Due = r.now.Add(Retry)
	}
	if isNew {
		return nil
	}
	return r.Repository.Remove(ctx, file)
}

// period returns the time from the beginning of the current round to the next one. A round that has begun on time
// shows that the backups run often. The first one is always on time.
func (r *run) period(began time.Time) time.Duration {
	isOnTime := !r.record.Since.IsZero() && began.Sub(r.record.Due) <= Retry
	if isOnTime && r.settler.damage() == nil && backend.AbilitiesOf(r.Place).Has(backend.StoresObjects) {
		return bucketPeriod
	}
	return Period
}

// begin examines all but the blobs.
func (r *run) begin(ctx context.Context) (*inventory, error) {
	r.of.Renew(ctx)
	s, err := r.settler.settleSuspects(ctx, r.findings.All())
	if err != nil {
		return nil, err
	}
	inv := &inventory{Began: r.now}
	for b, err := range s.blobs() {
		if err != nil {
			return nil, err
		}
		inv.add(b)
	}
	mayFill := r.Policies != nil && s.Catalog != nil && !s.hasOtherEnd && !s.isOtherDisk
	if mayFill && len(s.vanished) == 0 { // else healing comes first
		r.Filling = &Filling{stock: new(r.stock(ctx, s.Catalog, nil))}
	}
	r.unlocked = r.lockSampler().sampleLocks(ctx, s)
	if s.Catalog != nil && backend.AbilitiesOf(r.Place).Has(backend.StoresObjects) {
		r.record.FirstPoints = s.firstPoints()
	}
	return inv, nil
}

// firstPoints returns auditstate.Record.FirstPoints, for more chains than the prune of one day usually removes.
func (s *survey) firstPoints() map[repository.Stamp]time.Time {
	const most = 8
	points := map[repository.Stamp]time.Time{}
	for _, chain := range repository.ByChain(s.Past.Increments) {
		if len(points) < most {
			points[chain[0].Stamp] = catalog.FirstPoint(chain[0])
		}
	}
	return points
}

// findBlobs lists the directories of some blobs.
func (r *run) findBlobs(ctx context.Context, dirs []packedBlobs) error {
	known, locks := len(r.settler.examiner.doubts), r.lockSampler()
	recent, err := r.settler.examiner.listBlobs(ctx, dirs, locks.isRecent)
	if err != nil {
		return err
	}
	if len(r.settler.examiner.doubts) > known {
		if _, err := r.settler.settle(ctx); err != nil {
			return err
		}
	}
	slices.SortFunc(recent, func(a, b sizedBlob) int { return cmp.Compare(a.TID, b.TID) })
	var oldest []string
	for _, b := range recent[:min(len(recent), oldestBlobs*len(dirs)/dirsPerTurn)] {
		oldest = append(oldest, b.name())
	}
	if r.unlocked == nil {
		r.unlocked = locks.checkLocks(ctx, oldest)
	}
	return nil
}

func (r *run) lockSampler() *lockSampler {
	return &lockSampler{scope: r.scope, settler: r.settler, since: r.record.Since}
}
