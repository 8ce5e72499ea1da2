package audit

import (
	"context"
	"errors"
	"iter"
	"path"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/heal"
)

// Budget limits a run of Read. Every run reads something, and finishes the files that it has begun.
type Budget struct {
	Bytes    int64            // of files, listings, entries and blob lists; 0: no limit
	Until    time.Time        // zero: none
	Progress backend.Progress // nil: none

	spent int64 // of Bytes, before the run
}

// requestBytes is the least that a file counts in a Budget: a request has a price, too.
const requestBytes = 16 << 10

// forFiles returns how much a run may download of the files that it checks, when all else takes so many bytes. If that
// leaves little, the run exceeds the limit: otherwise no round would ever end.
func (b Budget) forFiles(overhead int64) int64 { return max(b.Bytes-b.spent-overhead, b.Bytes/10) }

// Read continues the round that compares the stored bytes with their hashes: the chains from the newest to the oldest,
// and then the blobs. Without a limit it reads everything.
func (s Site) Read(ctx context.Context, c Copy, b Budget) Result {
	sc := s.newScope(ctx, c, auditstate.Intact)
	r := newRun(sc, sc.of.Read(ctx, sc.depth))
	ex := r.settler.examiner
	return r.do(ctx, func(ctx context.Context) error {
		round := &r.record.Round
		if round.Began.IsZero() || b.Bytes == 0 && b.Until.IsZero() {
			*round = auditstate.Round{Began: r.now}
		}
		round.IsPartial = round.IsPartial || r.isSealed()
		if c.isFollowed {
			ex.mustPause = ex.pauseSurvey(b, round.Began)
		} else {
			el := election{scope: sc, pool: r.pool, log: ex.metered()}
			_, r.uncompared = el.compareEntries(ctx)
		}
		return r.read(ctx, b)
	})
}

// Heal puts back the files of a copy that a verification has complained of. It clears no finding.
func (s Site) Heal(ctx context.Context, c Copy, files []string) (res Result) {
	sc := s.newScope(ctx, c, auditstate.Intact)
	st := newSettler(sc, &donorPool{scope: sc})
	for _, name := range files {
		st.examiner.doubts[name] = true
	}

	res.Failure = sc.mustBeMounted(ctx)
	if res.Failure == nil {
		_, res.Failure = st.settle(ctx)
	}
	if res.Failure == nil {
		found := st.assess()
		res.Damage = found.putOffDamage()
		rp := reporter{scope: sc, found: found, damage: res.Damage}
		res.Failure = rp.restateFindings(ctx)
	}

	res.Healed = st.restorer.healed()
	st.restorer.reportHealing(ctx)
	return res
}

// stop is a file in the order of a round, or the error that ends it.
type stop struct {
	heal.File
	position string // does not depend on the other files
	err      error
}

func (s *survey) stops(ctx context.Context, after string) iter.Seq[stop] {
	return func(yield func(stop) bool) {
		for p, err := range s.parts(ctx) {
			if err != nil {
				yield(stop{err: err})
				return
			}
			for _, f := range p.Files {
				if at := p.position + " " + f.Name; at > after && !yield(stop{f, at, nil}) {
					return
				}
			}
		}
		for b, err := range s.blobs() {
			f := heal.BlobOf(b)
			if at := "2 " + path.Base(f.Name); (err != nil || at > after) && !yield(stop{f, at, err}) {
				return
			}
		}
	}
}

// read advances the cursor only over files that are good or were judged.
func (r *run) read(ctx context.Context, b Budget) error {
	ex := r.settler.examiner
	s, err := r.settler.settleSuspects(ctx, r.findings.All())
	if errors.Is(err, errSpent) {
		return nil
	} else if err != nil {
		return err
	}
	// All that is read twice: verify has called CompareEntries, and a file that fails its check needs another survey.
	reserved := ex.overhead.Load()
	defer func() { r.Downloaded = r.Bytes + ex.overhead.Load() }()
	round, isCut, known := &r.record.Round, false, len(ex.doubts)
	isNew, total := round.Cursor == "", int64(0)
	if b.Progress != nil {
		for f := range s.stops(ctx, round.Cursor) {
			total += ex.download(s, f.File)
		}
		if b.Bytes > 0 {
			total = min(total, b.forFiles(ex.overhead.Load()+reserved))
		}
	}
	affordable := func(yield func(stop) bool) {
		spent := int64(0)
		for f := range s.stops(ctx, round.Cursor) {
			isFirst := spent == 0
			spent += max(ex.download(s, f.File), requestBytes)
			isSpent := b.Bytes > 0 && spent > b.forFiles(ex.overhead.Load()+reserved)
			isCut = !isFirst && (isSpent || !b.Until.IsZero() && time.Now().After(b.Until))
			if isCut || !yield(f) {
				return
			}
		}
	}
	reached := round.Cursor
	unread := ex.checkEach(ctx, affordable, func(f stop) {
		if r.beforeDoubt == nil && len(ex.doubts) > known {
			r.beforeDoubt = new(reached)
		}
		if reached, r.Files, r.Bytes = f.position, r.Files+1, r.Bytes+ex.download(s, f.File); b.Progress != nil {
			b.Progress(r.Bytes, max(r.Bytes, total))
		}
	})
	if len(ex.doubts) > known {
		if s, err = r.settler.settle(ctx); err != nil {
			return err
		}
	}
	if round.Cursor = reached; unread != nil {
		return unread
	}
	if !isCut {
		if err := ex.checkJournals(ctx, s); err != nil {
			return err
		}
	}
	r.IsComplete, r.IsWhole = !isCut, !isCut && isNew
	return nil
}
