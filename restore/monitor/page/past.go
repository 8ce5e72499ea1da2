package page

import (
	"context"
	"errors"
	"slices"
	"sort"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
)

// Past is what a repository and the end of a Data.fs tell of the time before now, for the page.
type Past struct {
	Chains []ChainSpan // the oldest first
	Delays []Delay     // of the increments and the journals of the last day
	Recent []Commit    // the last transactions, the newest first
	// Prunes: it is known what is to be kept, and so what the next prune removes of each chain.
	Prunes  bool
	Problem string // why some of this is missing

	read     time.Time // when the reading began; zero: it is not known
	where    string    // the repository
	damaged  bool      // the Problem is a fault of its files, and all else was read
	recovery *recoveryPoints
	// counts has the number of increments of each of the Chains that is skimmed, by its index. Its Increments are the
	// full backup, and the last delta with the bytes of all deltas. nil: no chain is to be skimmed.
	counts map[int]int
}

// recoveryPoints are the moments that a repository has, and the events between them.
type recoveryPoints struct {
	ranges     []catalog.Range // the oldest first
	hidden     bool            // it may have later transactions that cannot be read
	packs      []catalog.Pack
	promotions []catalog.Promotion
	names      []namedPoint
}

type namedPoint struct {
	repository.NamedMoment
	isRecoverable bool
}

// ChainSpan is what a repository has of a chain.
type ChainSpan struct {
	Increments []Made // the oldest first; the first is the full
	Blobs      int64  // bytes of those that came with it
	Removed    int    // of the increments, the last ones: by the next prune
}

// Made is the making of an increment. What repozo has written has no size.
type Made struct {
	At     time.Time
	Stored int64 // bytes
}

// Delay is the time for which a transaction was in Data.fs alone.
type Delay struct {
	Since, Until time.Time
	AtMost       bool // it may have been shorter
}

// Commit is a transaction as people know it.
type Commit struct {
	Time              time.Time
	User, Description string
	TID               filestorage.TID
}

const day = 24 * time.Hour

// ReadPast reads the log of src, which may be nil. next is the next prune of src, with a zero Keep if none is known.
// recent are the last transactions of Data.fs, and unread is the error of reading them. Only the ends of old chains
// are kept.
func ReadPast(ctx context.Context, recent []Commit, unread error, src backend.Source, next retention.Options,
	now time.Time) (p Past) {
	for range 2 { // what looks like damage may be a backup or a prune between two listings
		p = Past{read: now, Recent: recent, counts: map[int]int{}}
		var err error
		if src != nil {
			p.where = src.String()
			err = p.readChains(ctx, src, next, now)
		}
		if err := errors.Join(unread, err); err != nil {
			p.Problem, p.damaged = fault.Line(err), p.damaged && unread == nil
		}
		if !p.damaged {
			break
		}
	}
	return p
}

func (p *Past) readChains(ctx context.Context, src backend.Source, next retention.Options,
	now time.Time) error {
	stored, err := catalog.Read(ctx, src, catalog.Options{Skim: true})
	if err != nil {
		return err
	}
	var problems []repository.Problem
	removed := map[repository.Stamp]int{}
	if p.Prunes = next.Keep != (retention.Keep{}); p.Prunes {
		next.Now = func() time.Time { return now }
		planned, err := retention.Outlook(ctx, stored.Repo, next)
		if err != nil {
			problems, p.Prunes = append(problems, repository.Problem{File: "the next prune", Err: err}), false
		}
		for _, c := range planned {
			removed[c.Chain] = c.Removed
		}
	}
	var journaled []hints.Journaled
	if !backend.AbilitiesOf(src).Has(backend.StoresObjects) { // no live backup has its repository there
		journaled = hints.ReadLive(ctx, src).Journaled
	}
	for _, j := range journaled {
		p.Delays = append(p.Delays, Delay{Since: j.Committed, Until: j.Stored})
	}
	var before *history.Record
	for _, c := range stored.Stored {
		isOld := stored.Repo.IsAbridged(c.Stamp) && now.Sub(c.Last().Made(now)) > day
		count := stored.Counted(c)
		if !isOld || count == 0 {
			if c, err = stored.Whole(ctx, c); err != nil {
				return err
			}
			count = len(c.Increments)
		}
		span := ChainSpan{Removed: removed[c.Stamp], Increments: make([]Made, 0, len(c.Increments))}
		for _, i := range c.Increments {
			made := Made{At: i.Made(now)}
			if e := i.Entry; e != nil {
				made.Stored = i.StoredSize()
				if e.Data.Blobs != nil {
					span.Blobs += e.Data.Blobs.Bytes
				}
				if d := delay(before, e, journaled); now.Sub(d.Until) < day && !d.Since.IsZero() {
					d.AtMost = d.AtMost || e.Epoch < stored.Past.Head.Epoch // its master may have had a journal
					p.Delays = append(p.Delays, d)
				}
				before = e
			}
			span.Increments = append(span.Increments, made)
		}
		if last := c.Last(); isOld && count > 2 && last.Entry != nil {
			full, sums := span.Increments[0], last.Entry.Data
			deltas := sums.ChainStored
			if first := c.Increments[0].Entry; first != nil {
				deltas -= first.Data.StoredSize
			}
			span.Increments = []Made{full, {last.Made(now), deltas}}
			span.Blobs, p.counts[len(p.Chains)] = sums.ChainBlobs, count
		}
		p.Chains = append(p.Chains, span)
		problems = append(problems, c.Problems...)
	}
	killed := repository.KilledBefore(stored.Repo.AllNames())
	problems = slices.DeleteFunc(slices.Concat(stored.Others, problems), func(p repository.Problem) bool {
		stamp := repository.StampOf(p.File)
		return stamp != "" && stamp < killed
	})
	t, err := stored.Timeline(ctx)
	if err != nil {
		return err
	}
	if len(problems) == 0 && t.Hidden != nil {
		problems = append(problems, repository.Problem{File: "the newest transactions", Err: t.Hidden})
	}
	r := &recoveryPoints{ranges: t.Ranges(), hidden: t.Hidden != nil, packs: t.Packs(), promotions: t.Promotions(ctx)}
	names, err := repository.ReadNames(ctx, src)
	if err != nil {
		problems = append(problems, repository.Problem{File: "the names of moments", Err: err})
	}
	for _, m := range names {
		r.names = append(r.names, namedPoint{m, t.Has(m, r.promotions)})
	}
	if p.recovery, p.damaged = r, len(problems) > 0; p.damaged {
		return fault.New(nil, "%s has %s", src, fault.Count(len(problems), "problem")).Because(problems[0])
	}
	return nil
}

// problem returns the Problem with its level.
func (p Past) problem() triage.Problem {
	if p.damaged {
		return *new(triage.List).Add(triage.BadHistory, p.where, "%s", p.Problem)
	}
	return *new(triage.List).Add(triage.Unreadable, p.where, "cannot read the history: %s", p.Problem)
}

// delay returns how long the first transaction waited that an increment has brought; its Since is zero if there is
// none. Of a full it is not known which transaction was the first new one, and of a clock that was ahead not when it
// was. It was not before the last increment. Transactions that a journal had did not wait for the increment.
func delay(before, e *history.Record, journaled []hints.Journaled) Delay {
	d, until := Delay{Until: e.Created}, e.Created.Add(time.Second) // Created has whole seconds
	switch {
	case e.Kind == history.Delta && e.Data.Transactions > 0 && e.Data.FirstTID.Time().Before(until):
		d.Since = e.Data.FirstTID.Time()
	case before != nil && before.Data.LastTID < e.Data.LastTID:
		d.Since, d.AtMost = before.Created, true
	}

	// The last run that begins in the increment, or before it.
	i := sort.Search(len(journaled), func(i int) bool { return journaled[i].First > e.Data.LastTID }) - 1
	switch {
	case i < 0 || d.Since.IsZero():
	case journaled[i].Last >= e.Data.LastTID:
		return Delay{}
	case !journaled[i].Last.Time().Before(d.Since):
		d.Since, d.AtMost = journaled[i].Last.Time(), true
	}
	return d
}
