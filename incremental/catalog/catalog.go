package catalog

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"log/slog"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
)

// Recent is the number of entries whose chains are never abridged. Tests change it.
var Recent = dirlimit.Recent

// Options are those of Read.
type Options struct {
	// Skim reads no increment. A chain is then left out if only its content can show that it is not stale.
	Skim bool
	// ByStamp keeps the chains of repozo in the order of their stamps, as repozo -D does, also after a wrong clock.
	ByStamp bool
	Jobs    int          // pieces that are decoded at once; 0: one per core
	Log     *slog.Logger // gets a warning for each of LeftOut; nil: discarded
}

// Catalog is the history that a repository holds.
type Catalog struct {
	Repo *repository.Repository
	Past *repository.Past
	// Stored are the chains as the log and the .dat files have them. Old ones may be abridged: see Whole.
	Stored []repository.Chain
	// Chains are those of the history, the oldest first, abridged likewise. The last one ends with the journal.
	Chains  []repository.Chain
	Others  []repository.Problem // the faults of files outside every chain
	LeftOut []repository.Problem // the files that are no part of the history
	// Decisive are the chains without which the newest recovery point is, or may be, another one. Whoever removes
	// chains must keep them.
	Decisive map[repository.Stamp]bool

	unsure  map[repository.Stamp]bool // chains that another reader may find stale
	options Options
	now     time.Time
	journal error                     // why it cannot be read
	spans   map[repository.Stamp]Span // of the increments without an entry, which had to be read
	whole   repository.Chain          // the last result of Whole
}

// Open lists a repository and reads the recent part of its log. It sets Repo, Past, Stored, whose last chain is
// whole, and Others.
func Open(ctx context.Context, src backend.Source) (*Catalog, error) {
	repo, err := repository.OpenAbridged(ctx, src, Recent)
	if err != nil {
		return nil, err
	}
	c, err := Of(ctx, repo)
	if err == nil && c.Baseless() != nil {
		c, err = Of(ctx, repo.Unabridged(c.Baseless()...))
	}
	for err == nil && len(c.Stored) > 0 && c.Repo.IsAbridged(newest(c.Stored).Stamp) { // the later ones are lost
		c, err = Of(ctx, c.Repo.Unabridged(newest(c.Stored).Stamp))
	}
	return c, err
}

// Of is Open for a repository that is open.
func Of(ctx context.Context, repo *repository.Repository) (c *Catalog, err error) {
	c = &Catalog{Repo: repo, spans: map[repository.Stamp]Span{}}
	if c.Stored, c.Others, err = repo.Chains(ctx); err != nil {
		return nil, err
	}
	c.Past, err = repo.Past(ctx)
	return c, err
}

// Read is Open, and also determines the history. A repository that holds nothing is no error: see Usable.
func Read(ctx context.Context, src backend.Source, o Options) (*Catalog, error) {
	c, err := Open(ctx, src)
	if err != nil {
		return nil, err
	}
	if err := c.Arrange(ctx, o); err != nil {
		return nil, err
	}
	c.addJournal(ctx)
	return c, ctx.Err()
}

// Arrange determines the history after Open or Of, without the journal: it sets Chains, LeftOut and Decisive.
func (c *Catalog) Arrange(ctx context.Context, o Options) (err error) {
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	c.options, c.Repo.Jobs, c.Chains = o, o.Jobs, slices.Clone(c.Stored)
	c.Decisive, c.unsure = map[repository.Stamp]bool{}, map[repository.Stamp]bool{}
	c.now = clock.Now(ctx)
	for _, step := range []func(context.Context) error{c.addUnlisted, c.dropStale, c.newestLast} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func newest(chains []repository.Chain) repository.Chain { return chains[len(chains)-1] }

// Source returns the repository.
func (c *Catalog) Source() backend.Source { return c.Repo.Source() }

// Newest returns the chain of the newest recovery point. There must be one: see Usable.
func (c *Catalog) Newest() repository.Chain { return newest(c.Chains) }

// Fulls returns the full backup of each chain, the oldest first.
func (c *Catalog) Fulls() (fulls []repository.Increment) {
	for _, chain := range c.Chains {
		fulls = append(fulls, chain.Increments[0])
	}
	return fulls
}

// Lineage returns that of the newest increment of the log; "" without one.
func (c *Catalog) Lineage() string {
	if n := len(c.Past.Increments); n > 0 {
		return c.Past.Increments[n-1].Entry.Lineage
	}
	return ""
}

// Usable returns an error if nothing can be recovered: there is no chain, or two databases write into the repository.
func (c *Catalog) Usable() error {
	if len(c.Chains) > 0 {
		return c.twoDatabases()
	}
	e := fault.New(ErrMomentMissing, "%s holds nothing that can be recovered", c.Source()).
		Keeping("nothing was written")
	if why := slices.Concat(c.Others, c.LeftOut); len(why) > 0 {
		return e.Because(why[0])
	}
	return e.Remedy("check the path of the repository, and whether it is mounted\n" +
		"if the repository is new, make the first backup")
}

func (c *Catalog) twoDatabases() error {
	for _, p := range c.Others {
		if errors.Is(p, fault.Diverged) {
			return fault.New(nil, "%s", c.Source()).Because(p).Keeping("nothing was written")
		}
	}
	return nil
}

func (c *Catalog) addJournal(ctx context.Context) {
	if len(c.Chains) == 0 || c.Newest().Last().Entry == nil {
		return
	}
	inc, err := c.Past.Journal(ctx, c.Source())
	switch last := &c.Chains[len(c.Chains)-1]; {
	case errors.Is(err, fault.Diverged), errors.Is(err, fault.Corrupt):
		c.options.Log.Warn("left out: a journal is not part of the history", "repository", c.Source(), "err", err,
			"next", fault.Next(err))
	case err != nil:
		c.journal = err
	case !inc.Empty() && inc.Start == last.End():
		last.Increments = append(slices.Clip(last.Increments), inc)
	}
}

// IsJournal reports whether an increment is what a live backup has sent ahead of the next one.
func IsJournal(inc repository.Increment) bool { return inc.Entry == nil && inc.Stamp == "" }

// Hidden returns why the repository may have transactions after the end of its newest chain that cannot be read. A
// journal that the key does not decrypt is no such reason.
func (c *Catalog) Hidden(ctx context.Context) ([]repository.Problem, error) {
	if c.journal != nil && !errors.Is(c.journal, backend.ErrSealed) {
		return nil, c.journal
	}
	broken := c.Others
	if len(c.Chains) > 0 {
		broken = c.brokenAfter(c.Newest())
	}
	lost, err := repository.JournalProblems(ctx, c.Source(), c.Past.Head)
	return slices.Concat(broken, lost, c.Past.Hidden(c.Chains)), err
}

// Whole returns one of the chains with all its increments. It ends earlier than the abridged one if it has a gap.
func (c *Catalog) Whole(ctx context.Context, chain repository.Chain) (repository.Chain, error) {
	if !c.Repo.IsAbridged(chain.Stamp) {
		return chain, nil
	}
	if c.whole.Stamp == chain.Stamp {
		return c.whole, nil
	}
	c.whole = repository.Chain{}
	whole, others, err := c.Repo.Whole(ctx, chain)
	if err != nil {
		return chain, err
	}
	for _, p := range others {
		if !slices.ContainsFunc(c.Others, func(known repository.Problem) bool { return known.File == p.File }) {
			c.Others = append(c.Others, p)
		}
	}
	for _, all := range [][]repository.Chain{c.Stored, c.Chains} {
		if i := slices.IndexFunc(all, func(o repository.Chain) bool { return o.Stamp == chain.Stamp }); i >= 0 {
			all[i] = whole.Abridged()
		}
	}
	c.whole = whole
	return whole, nil
}

// Counted returns the number of increments of an abridged chain, if the listing has as many data files between its
// ends. Otherwise it returns 0, and only Whole shows whether a file is missing.
func (c *Catalog) Counted(chain repository.Chain) int {
	first, last := chain.Increments[0].Entry, chain.Last().Entry
	if !c.Repo.IsAbridged(chain.Stamp) || first == nil || last == nil {
		return 0
	}
	if files := len(c.Repo.Alone(chain.Stamp).Files()); int64(files) == last.Number-first.Number+1 {
		return files
	}
	return 0
}

// Each yields the whole of each of some chains, up to the first error. It keeps only one in memory.
func (c *Catalog) Each(ctx context.Context, chains []repository.Chain) iter.Seq2[repository.Chain, error] {
	return func(yield func(repository.Chain, error) bool) {
		defer func() { c.whole = repository.Chain{} }()
		for _, chain := range chains {
			if whole, err := c.Whole(ctx, chain); !yield(whole, err) || err != nil {
				return
			}
		}
	}
}

// WithBlobs returns the increments of some chains that list blobs.
func (c *Catalog) WithBlobs(ctx context.Context, chains []repository.Chain) (incs []repository.Increment, _ error) {
	for chain, err := range c.Each(ctx, chains) {
		if err != nil {
			return nil, err
		}
		for _, inc := range chain.Increments {
			if n, _ := inc.BlobCount(); n > 0 {
				incs = append(incs, inc)
			}
		}
	}
	return incs, nil
}

// Recorded yields the chains from the newest to the oldest with the increments whose hashes are known, also where a
// file is missing: another copy may have it.
func (c *Catalog) Recorded(ctx context.Context) iter.Seq2[[]repository.Increment, error] {
	return func(yield func([]repository.Increment, error) bool) {
		var kept KeptFiles
		defer kept.Free()

		logged := repository.ByChain(c.Past.Increments)
		for _, chain := range slices.Backward(c.Chains) {
			incs := chain.Increments
			if i := slices.IndexFunc(incs, hasEntry); i >= 0 {
				at := slices.IndexFunc(logged, func(l []repository.Increment) bool {
					return l[0].Entry.Data.Chain == incs[i].Entry.Data.Chain
				})
				if at < 0 { // a wrong clock has put an older chain after it
					continue
				}
				for _, later := range slices.Backward(logged[at+1:]) { // their full backups are missing
					if !yield(later, nil) {
						return
					}
				}
				all, _, err := c.Repo.Logged(ctx, logged[at])
				if err != nil {
					yield(nil, err)
					return
				}
				if logged = logged[:at]; c.Repo.IsAbridged(chain.Stamp) {
					incs = nil
				}
				incs = merged(incs, all)
			}
			kept.Prepare(c, chain.Stamp, true)
			if !yield(incs, nil) {
				return
			}
		}
		for _, earlier := range slices.Backward(logged) {
			if !yield(earlier, nil) {
				return
			}
		}
	}
}

// merged adds to the usable increments of a chain those of its entries that come after a gap.
func merged(usable, logged []repository.Increment) []repository.Increment {
	for _, inc := range slices.Backward(usable) {
		if inc.Entry != nil {
			isLast := func(l repository.Increment) bool { return l.Entry == inc.Entry }
			logged = logged[1+slices.IndexFunc(logged, isLast):]
			break
		}
	}
	return append(slices.Clip(usable), logged...)
}

func hasEntry(inc repository.Increment) bool { return inc.Entry != nil }

// LoggedSpan returns the transactions that the entries of some increments record.
func LoggedSpan(incs []repository.Increment) (s Span) {
	for _, inc := range incs {
		if inc.Entry != nil {
			s = s.then(Span{inc.Entry.Data.FirstTID, inc.Entry.Data.LastTID, inc.Entry.Data.PackedTo})
		}
	}
	return s
}

// FirstPoint returns the time of the oldest state that a logged full backup can recover.
func FirstPoint(full repository.Increment) time.Time {
	if from := LoggedSpan([]repository.Increment{full}).From(); from != 0 {
		return from.Time()
	}
	return full.Stamp.Time() // Data.fs was empty
}

// SpanOf returns the transactions of an increment. One without an entry is read for that, once.
func (c *Catalog) SpanOf(ctx context.Context, inc repository.Increment) (Span, error) {
	if inc.Entry != nil {
		return LoggedSpan([]repository.Increment{inc}), nil
	}
	if s, ok := c.spans[inc.Stamp]; ok {
		return s, nil
	}
	s, err := Fold(ctx, c.Repo, inc, PastDamage(spanUpTo(0)))
	if err == nil {
		c.spans[inc.Stamp] = s
	}
	return s, err
}
