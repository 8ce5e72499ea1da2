package audit

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"path"
	"slices"
	"sync/atomic"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// Followed is the bucket or SFTP target that a standby follows, during one run of verify. The standby changes only the
// findings there. It does not know the retention of the copy, so it leaves vanished chains to the master.
type Followed struct {
	Data  string // of the standby
	Place backend.Place
	Log   *slog.Logger

	spent atomic.Int64 // bytes that the run has downloaded outside Read
}

// ErrNoRecords is a kind of the failure of Followed.Read: this account cannot store the progress of a round.
var ErrNoRecords = errors.New("the progress cannot be recorded")

const (
	listReads    = 5       // how often verify.Repository may read a blob list
	fileOverhead = 2 << 10 // bytes of a file's names in listings, and of its answers
	// comparisonCatalogs is how often the comparison of Data.fs lists the copy and reads the recent entries.
	comparisonCatalogs = 2
)

// Metered returns the copy for reads that count in the budget of Read.
func (f *Followed) Metered() backend.Source { return metered{f.Place, &f.spent} }

// Fits reports whether verify.Repository is known to download at most limit bytes of the copy. It also charges the
// comparison of Data.fs to the budget of Read.
func (f *Followed) Fits(ctx context.Context, limit int64) bool {
	l := &listed{Source: f.Metered()}
	if l.listDirs(ctx) != nil {
		return false
	}
	bases := catalog.Needs{}
	if c, err := catalog.Open(ctx, l); err == nil { // the verification reports the error
		all := catalog.BasesOf(c.Past)
		for chain := range all {
			bases.Add(all, chain)
		}
	}
	f.spent.Add(comparisonCatalogs * f.spent.Load())

	cost := costOfBackups(l.dirs[""], bases) + costOfFiles(l.dirs[history.Dir])
	for dirs := []string{journal.Dir, "blobs"}; len(dirs) > 0 && f.spent.Load()+cost <= limit; dirs = dirs[1:] {
		entries, err := dirlimit.ListIfAny(ctx, l.Source, dirs[0])
		if err != nil {
			return false
		}
		cost += costOfFiles(entries)
		for _, e := range entries {
			if e.IsDir() && path.Dir(dirs[0]) == "." {
				dirs = append(dirs, dirs[0]+"/"+e.Name())
			}
		}
	}
	return f.spent.Load()+cost <= limit
}

// costOfBackups is costOfFiles for the top directory. The base of a patch is read again for that patch.
func costOfBackups(entries []fs.DirEntry, bases catalog.Needs) (cost int64) {
	isBase := false
	for _, e := range entries {
		inc, isData := repository.ParseFileName(e.Name())
		if isData && inc.Kind == history.Full {
			isBase = bases[inc.Stamp] != ""
		}
		switch {
		case path.Ext(e.Name()) == ".blobs":
			cost += costOf(e, listReads)
		case isData && isBase:
			cost += costOf(e, 2)
		default:
			cost += costOf(e, 1)
		}
	}
	return cost
}

// costOfFiles returns what the files of a listing count in a Budget.
func costOfFiles(entries []fs.DirEntry) (cost int64) {
	for _, e := range entries {
		cost += costOf(e, 1)
	}
	return cost
}

func costOf(e fs.DirEntry, reads int64) int64 {
	fi, err := e.Info()
	if err != nil || fi.IsDir() { // the first was removed since
		return 0
	}
	return max(reads*(fi.Size()+fileOverhead), requestBytes)
}

// Read is Site.Read for the followed copy, with what is left of the budget. It heals nothing.
func (f *Followed) Read(ctx context.Context, b Budget) Result {
	of := auditstate.OfFollowed(f.Data, f.Place.String())
	if err := f.prepare(ctx, of); errors.Is(err, fault.Busy) {
		return Result{Failure: err}
	} else if err != nil {
		return Result{Failure: fault.New(ErrNoRecords, "cannot record the progress beside %s", f.Data).Because(err)}
	}
	b.spent = f.spent.Load()
	c := Copy{Place: f.Place, isFollowed: true}
	return Site{Repository: of.Repository, Copies: []Copy{c}, Log: f.Log}.Read(ctx, c, b)
}

func (f *Followed) prepare(ctx context.Context, of auditstate.Of) error {
	if err := auditstate.PrepareFollowed(ctx, f.Data); err != nil {
		return err
	}
	lock, err := of.Lock(ctx, string(auditstate.Intact))
	if err != nil {
		return err
	}
	return lock.Close()
}

// adoptNotes adds the changed and lost entries that the master has noted in a followed copy. It stands for checkEnds
// and findVanished, whose records only the master can end.
func (s *survey) adoptNotes(ctx context.Context, src backend.Source) {
	_, changes := auditstate.Ends{}.With(s.noted).Compare(ctx, s.Repo.Log(), s.Past)
	s.problems = slices.Concat(s.problems, changes.Problems(src), s.noted.Unsettled(ctx, src, s.Past.Listing, changes))
}

// hinderFollower notes why a standby restores nothing.
func (r *restorer) hinderFollower() {
	r.obstacle = fault.New(nil, "a standby does not repair the copy that it follows").
		Remedy("%s", fault.FromCopy(r.Place.String()))
}

// goOnWithoutFindings is for a standby with read-only credentials. No finding makes the next run read a damaged file
// again, so the round waits before that file: every run reports the damage until it is repaired or pruned.
func (r *run) goOnWithoutFindings(cause error) {
	r.Log.Warn("cannot update the findings, so other hosts do not see this result", "repository", r.Place,
		"err", cause)
	if r.Damage != nil && r.beforeDoubt != nil {
		r.record.Round.Cursor = *r.beforeDoubt
		r.IsComplete = false
	}
}

// errSpent ends a survey whose budget is used up.
var errSpent = errors.New("the limit of the download is reached")

// pauseSurvey returns the examiner.mustPause of a followed copy. A standby has no repository from which to take the
// entries and blob lists of old chains, so its first runs may get no further than to store them in the memos. A chain
// that is newer than the round never ends a run: otherwise new chains could keep every run from reading a file.
func (ex *examiner) pauseSurvey(b Budget, roundBegan time.Time) func(learned repository.Stamp) bool {
	listings := int64(0)
	return func(learned repository.Stamp) bool {
		overhead := ex.overhead.Load()
		if listings == 0 {
			listings = overhead
		}
		return learned.Time().Before(roundBegan) && overhead-listings >= b.forFiles(overhead+listings)
	}
}
