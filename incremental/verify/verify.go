package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/finding/extent"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

// maxJobs is the maximum number of pieces that a verification decodes in parallel. It bounds the memory: each piece
// takes about 6 MiB.
const maxJobs = 8

// Options selects how thoroughly Repository and Chains check.
type Options struct {
	// Quick checks stored sizes and SHA-256 only, and of blobs the size. It decodes only what repozo wrote, which has
	// none. A sealed repository can be verified only so, and without the hashes.
	Quick bool
	// Blobs is a blob directory that must have the blobs of the newest chain, and unless Quick with the content that
	// the repository lists; "": none is checked.
	Blobs string
	// StandbyData is the Data.fs of the standby whose watch has filled Blobs, or "". The findings about Blobs are then
	// stored beside it. Blobs are missing there only if StandbyEntry, which it has applied, is the newest increment.
	StandbyData  string
	StandbyEntry history.Name
	// Live, unless it is nil, gets the result for Blobs, which is that of a running site. Then it is no fault that a
	// pack has removed blobs since the last backup, that a standby lags, or that this account may not read it.
	Live *LiveBlobs
	// MaxTime is the time after which no further increment or blob is read. The next run with a limit continues there.
	// 0: all are read.
	MaxTime time.Duration
	// Local is the repository if it is a directory of this host, which then remembers what was verified. MaxTime needs
	// it.
	Local    backend.Dir
	Jobs     int              // pieces decoded in parallel, at most 8; 0: the number of cores
	Progress backend.Progress // raw bytes, when Quick of whole increments; nil: none
	// Record adds damage to the findings of the repository, and clears those that the verification disproves. The
	// source must then be a backend.Place. A repository that remembers verifications (see Local) always has them
	// recorded.
	Record bool
	Log    *slog.Logger // for a finding that cannot be recorded; nil: discarded
	// Faulty, unless it is nil, gets the names of the files in the repository that may have a fault.
	Faulty func(name string)
	// Blocked, unless it is nil, gets those of Result.Problems that only follow from an earlier one.
	Blocked func(problem string)
	// Damaged, unless it is nil, gets the object of each blob that is missing or damaged, also in Blobs.
	Damaged func(filestorage.OID)
	// Each, unless it is nil, gets the results of the increments of each chain, with its index in Result.Chains. The
	// Result then has none of them, and does not grow with the history. After a prune the indexes may restart at 0.
	Each func(chain int, increments []IncrementResult)
}

// Result is the result of Repository, which checks every chain.
type Result struct {
	Repository string        `json:"repository"`
	Quick      bool          `json:"quick"`
	Chains     []ChainResult `json:"chain_checks"`
	// Problems are the faults that belong to no checked increment: gaps, orphans, missing files that a .dat lists.
	Problems    []string `json:"problems"`
	Warnings    []string `json:"warnings"`
	Unpublished []string `json:"unpublished"` // written by a run that died, or being written now
	// Stale are the entries of increments that a promotion did not have. They are no part of the history.
	Stale     []history.Name `json:"stale"`
	Blobs     int64          `json:"blob_count"` // that the repository lists and has
	BlobBytes int64          `json:"blob_bytes"`
	// Since is the time since which all that the repository had then was read without a fault; zero: never, or the
	// host does not remember it.
	Since   time.Time `json:"verified_since,omitzero"`
	Partial bool      `json:"is_partial"` // not everything was read: the time was over, or it is sealed
	// HasOmissions: Warnings name something that is no damage, and that a recovery may miss: blobs that were lost
	// before their backup, or lines of a .dat, which only repozo needs.
	HasOmissions bool `json:"has_omissions,omitempty"`
	OK           bool `json:"ok"`
}

// LiveBlobs is the result for the blob directory of a running site.
type LiveBlobs struct {
	IsCompared  bool  // with a chain, also if that has no blobs
	Damage      error // the first
	Unread      error // why the directory could not be examined
	IsOnlyFault bool  // the repository itself has none
}

// ChainResult is the part of Result about a chain.
type ChainResult struct {
	Chain      repository.Stamp  `json:"chain"`
	Increments []IncrementResult `json:"increment_checks"`
}

// IncrementResult is the part of Result about an increment. Problem is empty when no fault was found.
type IncrementResult struct {
	Stamp   repository.Stamp `json:"stamp"`
	File    string           `json:"file"`
	Start   int64            `json:"start"`
	End     int64            `json:"position"`
	Problem string           `json:"problem,omitempty"`
}

// Repository checks a repository, and changes nothing but its findings and hints. The error is nil only when
// Repository found no fault; its kind is that of the first fault. The result is complete in both cases. It is zero
// when the repository cannot be listed, and partial when ctx is done.
func Repository(ctx context.Context, src backend.Source, o Options) (Result, error) {
	if err := refuseSealed(src, o); err != nil {
		return Result{}, err
	}
	return restarting(ctx, src, o, (*attempt).run)
}

// restarting repeats a pass over the repository until no prune has made it void.
func restarting(ctx context.Context, src backend.Source, o Options,
	pass func(*attempt, context.Context, backend.Source, Options) (Result, error)) (Result, error) {
	for restarts := 0; ; restarts++ {
		a := attempt{overlap: catalog.WatchPrunes(ctx, src), live: o.Live, mayRestart: restarts < catalog.MaxRestarts}
		res, err := pass(&a, ctx, src, o)
		if !a.isVoid(ctx, res, err) {
			return res, err
		}
	}
}

// open reads the catalog, and returns an empty result. That is zero if the repository cannot be listed.
func (a *attempt) open(ctx context.Context, src backend.Source, o Options) (Result, *catalog.Catalog, error) {
	if o.Live != nil {
		*o.Live = LiveBlobs{}
	}
	if err := a.overlap.Unreachable(); err != nil {
		return Result{}, nil, err
	}

	res := Result{Repository: src.String(), Quick: o.Quick,
		Chains: []ChainResult{}, Problems: []string{}, Warnings: []string{},
		Unpublished: []string{}, Stale: []history.Name{}}
	repo, err := repository.OpenAbridged(ctx, src, catalog.Recent)
	if repo == nil {
		return Result{}, nil, err
	} else if err != nil {
		return res, nil, err
	}
	a.repo = repo
	stored, err := catalog.Of(ctx, repo)
	return res, stored, err
}

// run verifies the repository once. It records nothing if the attempt is void.
func (a *attempt) run(ctx context.Context, src backend.Source, o Options) (res Result, err error) {
	started := time.Now()
	res, stored, err := a.open(ctx, src, o)
	if err != nil {
		return res, err
	}
	repo, chains, past := stored.Repo, stored.Stored, stored.Past
	v, completed := newVerifier(repo, past, chains, o, &res), false
	record := v.openFindings(ctx)
	defer func() { // damage stays known if the verification cannot be completed
		if a.isVoid(ctx, res, cmp.Or(v.first, err)) {
			return
		}
		v.found.incomplete = v.found.incomplete || !completed
		v.found.compared = v.found.compared && (completed || v.found.blobSizes != nil)
		v.recordFindings(ctx, record, completed)
	}()
	if err := v.takeTurn(ctx, chains); err != nil {
		return res, err
	}
	v.outside(ctx, stored)
	v.problems(stored.LostEnds(ctx))
	if err := v.compareEnds(ctx); err != nil {
		return res, err
	}
	journals, err := repository.JournalProblems(ctx, src, past.Head)
	if err != nil {
		return res, err
	}
	v.problems(journals)
	_, names, err := repository.CheckNames(ctx, src)
	if err != nil {
		return res, err
	}
	v.problems(names)
	for c, err := range v.whole(ctx, chains) {
		if err != nil {
			return res, err
		}
		isListed := len(c.Problems) > 0 || heal.StateOfDat(ctx, repo, c.Increments) == heal.DatFine
		if err := v.chain(ctx, c); err != nil {
			return res, err
		}
		if v.problems(c.Problems); !isListed {
			v.warnOfDat(ctx, c)
		}
	}
	v.turn.Fault = v.turn.Fault || v.turn.first != "" // it has vanished since, and all after it was passed over
	if err := v.blobs(ctx); err != nil {
		return res, err
	}
	if a.isVoid(ctx, res, v.first) { // before the round is remembered
		return res, nil
	}
	if found := v.families; len(found) > 1 {
		res.Warnings = append(res.Warnings,
			fmt.Sprintf("the repository holds both zstd increments (%s) and increments with repozo's codecs (%s): "+
				"repozo ignores the zstd increments, and backup refuses to add increments",
				found[codec.ZstdFamily], found[codec.RepozoFamily]))
	}
	if completed = true; o.Live != nil {
		o.Live.IsCompared, o.Live.IsOnlyFault = v.found.compared || res.Blobs == 0 && !v.found.incomplete,
			!v.found.incomplete
	}
	unremembered := v.endTurn(ctx, time.Since(started))
	v.logged(past)
	slices.Sort(res.Unpublished)
	res.Unpublished = stillUnpublished(ctx, src, slices.Compact(res.Unpublished))
	v.warnOfUnlisted(ctx)
	if errors.Is(v.first, fault.Gap) { // a delta whose full backup has lost its entry has no step of its own
		v.firstStep = cmp.Or(v.firstStep, fault.FromCopy(src.String()))
	}
	if v.first != nil {
		return res, fault.New(nil, "%s", v.summary()).Because(v.first).
			Remedy("%s", cmp.Or(fault.InRepository(v.first, src.String()), v.firstStep))
	}
	if len(chains) == 0 {
		return res, fault.New(fault.Gap, "repository %s holds no increment", src).
			Remedy("check the path, and that it is mounted\nif the repository is new, make a backup: %s",
				fault.Run("backup"))
	}
	res.OK = true
	return res, unremembered
}

// summary returns the words before the first fault.
func (v *verifier) summary() string {
	switch {
	case !v.found.incomplete: // only the blob directory has faults
		return ""
	case v.count > 1:
		return fmt.Sprintf("repository %s: faults found: %d; the first", v.repo.Source(), v.count)
	}
	return fmt.Sprintf("repository %s has a fault", v.repo.Source())
}

// Chains checks some chains of repo and their blobs, and records nothing: it ignores Local and MaxTime. found is
// the first fault. err is why the check could not be completed.
func Chains(ctx context.Context, repo *repository.Repository, chains []repository.Chain, o Options) (found,
	err error) {
	past, err := repo.Past(ctx)
	if err != nil {
		return nil, err
	}
	v := newVerifier(repo, past, chains, o, &Result{})
	for c, err := range v.whole(ctx, chains) {
		if err != nil {
			return nil, err
		}
		v.problems(c.Problems)
		if err := v.chain(ctx, c); err != nil {
			return nil, err
		}
	}
	if err := v.blobs(ctx); err != nil {
		return nil, err
	}
	if v.found.repository != nil {
		return extent.Mark(v.first, v.extent()), nil
	}
	return v.first, nil
}

// whole yields some chains with all their increments. It reads the entries of an abridged one only then.
func (v *verifier) whole(ctx context.Context, chains []repository.Chain) iter.Seq2[repository.Chain, error] {
	return func(yield func(repository.Chain, error) bool) {
		for _, c := range chains {
			found := []repository.Chain{c}
			if v.repo.IsAbridged(c.Stamp) {
				began := time.Now()
				alone, err := catalog.Of(ctx, v.repo.Alone(c.Stamp))
				if err != nil {
					yield(c, err)
					return
				}
				v.outside(ctx, alone)
				v.turn.extend(time.Since(began))
				if found = alone.Stored; len(found) == 1 { // a caller of Chains may have cut it
					found[0].Increments = slices.DeleteFunc(found[0].Increments, func(inc repository.Increment) bool {
						return inc.End > c.End()
					})
				}
			}
			for _, c := range found {
				if !yield(c, nil) {
					return
				}
			}
		}
	}
}

// outside notes what the repository, or the part of it with an abridged chain, has beside its chains.
func (v *verifier) outside(ctx context.Context, part *catalog.Catalog) {
	known := v.res.Problems
	v.lacksEntries = v.lacksEntries || len(part.Past.Problems) > 0
	v.problems(slices.DeleteFunc(slices.Clone(part.Others), func(p repository.Problem) bool {
		return slices.Contains(known, p.Error())
	}))
	v.res.Unpublished = append(v.res.Unpublished, part.Repo.Unpublished(ctx, part.Stored)...)
	for family, file := range part.Repo.Families() {
		v.families[family] = max(v.families[family], file)
	}
}

// compareEnds checks the entries whose hash no other one has, as far as this host or the repository knows it.
func (v *verifier) compareEnds(ctx context.Context) (err error) {
	known, f := auditstate.Ends{}, &v.found
	if v.Local != "" {
		known = auditstate.OfOwn(v.Local).Ends(ctx)
	}
	if f.noted, err = auditstate.ReadChanges(ctx, v.repo.Source()); err == nil {
		_, f.changes = known.With(f.noted).Compare(ctx, v.repo.Log(), v.past)
		v.problems(f.changes.Problems(v.repo.Source()))
		v.problems(f.noted.Unsettled(ctx, v.repo.Source(), v.past.Listing, f.changes))
	}
	return err
}

// arranged returns the catalog, which knows the newest chain. It may read increments, so it is made on first use.
func (v *verifier) arranged(ctx context.Context) (*catalog.Catalog, error) {
	if v.history == nil {
		c, err := catalog.Of(ctx, v.repo)
		if err == nil {
			err = c.Arrange(ctx, catalog.Options{Jobs: v.jobs})
		}
		if err != nil {
			return nil, err
		}
		v.history = c
	}
	return v.history, nil
}

// newest returns the one of the verified chains that is the last in the history; none if all are stale.
func (v *verifier) newest(ctx context.Context) (none repository.Chain, _ error) {
	history, err := v.arranged(ctx)
	if err != nil {
		return none, err
	}
	for _, c := range slices.Backward(history.Chains) {
		if slices.ContainsFunc(v.chains, func(o repository.Chain) bool { return o.Stamp == c.Stamp }) {
			return history.Whole(ctx, c)
		}
	}
	return none, nil
}

// logged adds what was not verified: sealed content, and entries and files that are no part of a chain.
func (v *verifier) logged(p *repository.Past) {
	if isSealed(v.repo.Source()) {
		v.res.Partial, v.res.Warnings = true, append(v.res.Warnings, sealedWarning)
	}
	for _, inc := range p.Stale {
		v.res.Stale = append(v.res.Stale, inc.Entry.Name)
	}
	for name := range v.repo.AllNames() {
		if strings.HasSuffix(name, durable.QuarantineSuffix) {
			v.res.Warnings = append(v.res.Warnings,
				name+": in quarantine, because it is not part of the history; remove the file when it is no "+
					"longer needed (zodbrepl prune --quarantine-age does that by age)")
		}
	}
}
