package audit

import (
	"context"
	"errors"
	"iter"
	"path"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/health/auditstate"
	"zodbrepl/internal/health/heal"
	"zodbrepl/internal/streams"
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
	r := s.newRun(ctx, c, auditstate.Intact)
	return r.do(ctx, func(ctx context.Context) error {
		round := &r.record.Round
		if round.Began.IsZero() || b.Bytes == 0 && b.Until.IsZero() {
			*round = auditstate.Round{Began: r.now}
		}
		round.IsPartial = round.IsPartial || r.isSealed()
		if c.isFollowed {
			r.mustPause = r.pauseSurvey(b)
		} else {
			_, r.uncompared = r.compareEntries(ctx)
		}
		return r.read(ctx, b)
	})
}

// Heal puts back the files of a copy that a verification has complained of. It clears no finding.
func (s Site) Heal(ctx context.Context, c Copy, files []string) Result {
	r := s.newRun(ctx, c, auditstate.Intact)
	for _, name := range files {
		r.doubts[name] = true
	}
	if r.Failure = r.mustBeMounted(ctx); r.Failure == nil {
		_, r.Failure = r.settle(ctx)
	}
	if r.Failure == nil {
		r.Damage = r.putOffDamage()
		r.Failure = r.restateFindings(ctx)
	}
	r.reportHealing(ctx)
	return r.Result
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
	s, err := r.settleSuspects(ctx)
	if errors.Is(err, errSpent) {
		return nil
	} else if err != nil {
		return err
	}
	// All that is read twice: verify has called CompareEntries, and a file that fails its check needs another survey.
	reserved := r.overhead.Load()
	defer func() { r.Downloaded = r.Bytes + r.overhead.Load() }()
	round, isCut, known := &r.record.Round, false, len(r.doubts)
	isNew, total := round.Cursor == "", int64(0)
	if b.Progress != nil {
		for f := range s.stops(ctx, round.Cursor) {
			total += r.download(s, f.File)
		}
		if b.Bytes > 0 {
			total = min(total, b.forFiles(r.overhead.Load()+reserved))
		}
	}
	affordable := func(yield func(stop) bool) {
		spent := int64(0)
		for f := range s.stops(ctx, round.Cursor) {
			isFirst := spent == 0
			spent += max(r.download(s, f.File), requestBytes)
			isSpent := b.Bytes > 0 && spent > b.forFiles(r.overhead.Load()+reserved)
			isCut = !isFirst && (isSpent || !b.Until.IsZero() && time.Now().After(b.Until))
			if isCut || !yield(f) {
				return
			}
		}
	}
	reached := round.Cursor
	unread := r.checkEach(ctx, affordable, func(f stop) {
		if r.beforeDoubt == nil && len(r.doubts) > known {
			r.beforeDoubt = new(reached)
		}
		if reached, r.Files, r.Bytes = f.position, r.Files+1, r.Bytes+r.download(s, f.File); b.Progress != nil {
			b.Progress(r.Bytes, max(r.Bytes, total))
		}
	})
	if len(r.doubts) > known {
		if s, err = r.settle(ctx); err != nil {
			return err
		}
	}
	if round.Cursor = reached; unread != nil {
		return unread
	}
	if !isCut {
		if err := r.checkJournals(ctx, s); err != nil {
			return err
		}
	}
	r.IsComplete, r.IsWhole = !isCut, !isCut && isNew
	return nil
}

// checkEach reads the files that have no verdict, and doubts the lost ones. It ends at one that cannot be read.
func (r *run) checkEach(ctx context.Context, files iter.Seq[stop], passed func(stop)) error {
	decoders := make(chan struct{}, decodersAtOnce)
	check := func(ctx context.Context, f stop) error {
		if _, isJudged := r.verdicts[f.Name]; f.err != nil || isJudged {
			return f.err
		}
		if f.IsDecoded() {
			decoders <- struct{}{}
			defer func() { <-decoders }()
		}
		return f.Check(ctx, r.Place)
	}
	for f, err := range streams.Ahead(ctx, files, filesAtOnce, check) {
		if err != nil && (f.err != nil || !heal.IsLost(err)) {
			return err
		} else if err != nil {
			r.doubts[f.Name] = true
		}
		passed(f)
	}
	return nil
}

// download returns how many bytes the check of a file reads.
func (r *run) download(s *survey, f heal.File) int64 {
	if inc, ok := repository.ParseFileName(f.Name); r.isSealed() && (isBlob(f) || ok && inc.Kind == history.Delta) {
		return 0
	} else if f.Size < 0 {
		return max(s.size(f.Name), 0)
	} else if f.PatchSize > 0 {
		f = f.As(s.size(f.Name))
	}
	return f.Size
}
