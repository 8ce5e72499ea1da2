package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/durable"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/salvage"
	"zodbrepl/internal/streams"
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
	OK      bool      `json:"ok"`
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
	started := time.Now()
	res := Result{Repository: src.String(), Quick: o.Quick,
		Chains: []ChainResult{}, Problems: []string{}, Warnings: []string{},
		Unpublished: []string{}, Stale: []history.Name{}}
	repo, err := repository.Open(ctx, src)
	if err != nil {
		return Result{}, err
	}
	chains, others, err := repo.Chains(ctx)
	if err != nil {
		return res, err
	}
	past, err := repo.Past(ctx)
	if err != nil {
		return res, err
	}
	v, completed := newVerifier(repo, past, chains, o, &res), false
	record := v.openFindings(ctx)
	defer func() { // damage stays known if the verification cannot be completed
		v.found.incomplete = v.found.incomplete || !completed
		v.found.compared = v.found.compared && (completed || v.found.blobSizes != nil)
		v.recordFindings(ctx, record)
	}()
	if err := v.takeTurn(ctx, chains); err != nil {
		return res, err
	}
	v.problems(others)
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
	for _, c := range chains {
		if err := v.chain(ctx, c); err != nil {
			return res, err
		}
		v.problems(c.Problems)
	}
	if err := v.blobs(ctx, chains); err != nil {
		return res, err
	}
	if repo.PrunedUnder(ctx, v.first) { // no lease: a long verification each night would block every prune
		return Repository(ctx, src, o)
	}
	if found := repo.Families(); len(found) > 1 {
		res.Warnings = append(res.Warnings,
			fmt.Sprintf("the repository holds both zstd increments (%s) and increments with repozo's codecs (%s): "+
				"repozo ignores the zstd increments, and backup refuses to add increments",
				found[codec.ZstdFamily], found[codec.RepozoFamily]))
	}
	completed = true
	unremembered := v.endTurn(ctx, time.Since(started))
	v.logged(past)
	res.Unpublished = append(res.Unpublished, repo.Unpublished(ctx, chains)...)
	if v.first != nil {
		return res, fault.New(nil, "repository %s: faults found: %d; the first", src, v.count).Because(v.first).
			Remedy("%s", fault.InRepository(v.first, src.String()))
	}
	if len(chains) == 0 {
		return res, fault.New(fault.Gap, "repository %s holds no increment", src).
			Remedy("make a backup: %s", fault.Run("backup"))
	}
	res.OK = true
	return res, unremembered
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
	for _, c := range chains {
		v.problems(c.Problems)
		if err := v.chain(ctx, c); err != nil {
			return nil, err
		}
	}
	if err := v.blobs(ctx, chains); err != nil {
		return nil, err
	}
	return v.first, nil
}

// logged adds what was not verified: sealed content, and entries and files that are no part of a chain.
func (v *verifier) logged(p *repository.Past) {
	if isSealed(v.repo.Source()) {
		v.res.Partial, v.res.Warnings = true, append(v.res.Warnings, sealedWarning)
	}
	for _, inc := range p.Stale {
		v.res.Stale = append(v.res.Stale, inc.Entry.Name)
	}
	for _, name := range v.repo.Names() {
		if strings.HasSuffix(name, durable.QuarantineSuffix) {
			v.res.Warnings = append(v.res.Warnings,
				name+": in quarantine, because it is not part of the history; remove the file when it is no "+
					"longer needed (zodbrepl prune --quarantine-age does that by age)")
		}
	}
}

type verifier struct {
	Options
	repo  *repository.Repository
	past  *repository.Past // of repo
	res   *Result
	turn  turn
	found found
	first error
	count int
	jobs  int                 // number of jobs that the increments share
	free  *semaphore.Weighted // the jobs that are not in use

	sealedFiles []fs.DirEntry // see listSealed

	mu    sync.Mutex // guards done
	done  int64
	total int64
}

func newVerifier(repo *repository.Repository, past *repository.Past, chains []repository.Chain, o Options,
	res *Result) *verifier {
	jobs := codec.Jobs(o.Jobs, maxJobs)
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	v := &verifier{Options: o, repo: repo, past: past, res: res, jobs: jobs, free: semaphore.NewWeighted(int64(jobs))}
	for _, c := range chains {
		v.total += c.End()
	}
	return v
}

// fail counts a fault of the repository.
func (v *verifier) fail(err error) {
	if v.found.incomplete = true; v.found.repository == nil && fault.IsDamage(err) {
		v.found.repository = err
	}
	v.note(err)
}

// failBlobs counts a fault of the blob directory.
func (v *verifier) failBlobs(err error) {
	p := repository.Problem{File: v.Blobs, Err: err}
	v.note(p)
	v.res.Problems = append(v.res.Problems, p.Error())
}

func (v *verifier) note(err error) {
	v.first = cmp.Or(v.first, err)
	v.count++
}

func (v *verifier) problems(ps []repository.Problem) {
	for _, p := range ps {
		v.fail(p)
		v.res.Problems = append(v.res.Problems, p.Error())
	}
}

// visit is an increment that was read.
type visit struct {
	repository.Increment
	check  *filestorage.Checker
	tail   *repository.EndHasher
	err    error
	header error // the first damaged one, in bytes that have their hashes
}

// tails are those of visits.
var tails = streams.Pool[*repository.EndHasher]{
	Make: func() *repository.EndHasher { return new(repository.EndHasher) },
}

// jobsFor returns the number of jobs for an increment of raw bytes: one for each piece, at most jobs. A large one
// takes all jobs; several small ones are read in parallel.
func jobsFor(raw int64, jobs int) int { return int(min(int64(jobs), 1+raw/codec.MemberSize)) }

// chain reads the increments of a chain in parallel and judges them in order.
func (v *verifier) chain(ctx context.Context, c repository.Chain) error {
	if err := v.listSealed(ctx); err != nil {
		return err
	}
	read := func(ctx context.Context, inc repository.Increment) *visit {
		r := &visit{Increment: inc}
		n := jobsFor(r.End-r.Start, v.jobs)
		if r.err = v.free.Acquire(ctx, int64(n)); r.err == nil {
			defer v.free.Release(int64(n))
			v.read(ctx, r, n)
		}
		return r
	}
	cr := ChainResult{Chain: c.Stamp, Increments: []IncrementResult{}}
	incs := v.turn.left(c.Increments)
	judge := judge{verifier: v, tail: &repository.EndHasher{}, behind: incs,
		isReplaced: c.Stamp < v.repo.NewestFull()}
	if len(incs) > 0 {
		judge.from = incs[0].Start
	}
	for _, r := range streams.Ahead(ctx, v.turn.increments(incs), repository.FetchAhead, read) {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		cr.Increments = append(cr.Increments, judge.increment(r))
	}
	v.res.Chains = append(v.res.Chains, cr)
	return nil
}

// read reads the whole increment with the given number of jobs, and makes the checks that do not need the increments
// before it.
func (v *verifier) read(ctx context.Context, r *visit, jobs int) {
	defer func() {
		if r.err == nil {
			r.err = repository.CheckBlobs(ctx, v.repo.Source(), r.Increment)
		}
	}()
	if v.Quick && r.Entry != nil {
		if r.err = v.verifyStored(ctx, r.Increment); v.Progress != nil {
			v.advance(r.End - r.Start)
		}
		return
	}
	r.check, r.tail = filestorage.NewChecker(r.File, r.Start), tails.Get()
	r.tail.Reset()
	damage := salvage.Continue(r.check)
	out := io.MultiWriter(r.check, r.tail)
	if v.Progress != nil {
		out = io.MultiWriter(out, v)
	}
	if r.err = r.Verify(ctx, v.repo.Source(), out, jobs); r.err == nil {
		r.err = r.check.Close()
	}
	var corrupt *filestorage.CorruptError
	switch {
	case errors.As(r.err, &corrupt), errors.Is(r.err, filestorage.ErrNotFileStorage):
		r.err = r.CorruptError(v.repo.Source().String(), r.err)
	case r.err == nil && damage.Err != nil:
		r.header = damage.Err
	case r.err == nil:
		if err := r.Describes(r.check); err != nil {
			r.err = r.CorruptError(v.repo.Source().String(), err)
		}
	}
}

// Write adds len(b) to the progress of all increments. It never fails.
func (v *verifier) Write(b []byte) (int, error) {
	v.advance(int64(len(b)))
	return len(b), nil
}

// advance adds n to the progress of all increments and reports it.
func (v *verifier) advance(n int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.done += n
	v.Progress(v.done, v.total)
}

// judge checks each increment of a chain against those before it.
type judge struct {
	*verifier
	last filestorage.TID       // last transaction before the increment
	tail *repository.EndHasher // of the bytes before it, from the position from on: those before that are not known
	from int64

	isReplaced bool // a later chain exists

	behind []repository.Increment // the increments after it
	proven int64                  // position of the last end hash that was computed
}

func (j *judge) increment(r *visit) IncrementResult {
	ir := IncrementResult{Stamp: r.Stamp, File: r.File, Start: r.Start, End: r.End}
	j.behind = j.behind[1:]
	err := r.err
	if !j.Quick {
		err = j.continues(r)
	}
	if err == nil && r.header != nil {
		err = j.madeOfDamage(r)
	}
	if err != nil {
		j.fail(err)
		ir.Problem = err.Error()
	}
	return ir
}

// madeOfDamage returns the fault of an increment that is an exact copy of a damaged header. No repair changes that,
// so it is only a warning once a later chain exists.
func (j *judge) madeOfDamage(r *visit) error {
	err := fault.New(fault.Corrupt, "%s was made of a damaged Data.fs", r.File).Because(r.header).
		Keeping("the backup is recoverable, with that damage")
	if j.isReplaced {
		j.res.Warnings = append(j.res.Warnings, err.Error())
		return nil
	}
	return err.Remedy("on the master, examine Data.fs: %s\nwhen Data.fs is sound, begin a new chain: %s",
		fault.Run("check-fs"), fault.Run("backup", "--full"))
}

// continues returns nil when an increment that was read is whole and continues those before it. It adds a warning when
// tids do not grow.
func (j *judge) continues(r *visit) error {
	ext := r.check.Extent()
	before := j.last
	j.last = max(ext.Last, before)
	if r.err != nil {
		// Without these bytes the tail is not known either.
		j.tail, j.from, j.last = &repository.EndHasher{}, r.End, ext.Last
		return r.err
	}
	if n := r.check.Reversed(); n > 0 || ext.First != 0 && ext.First <= before {
		j.res.Warnings = append(j.res.Warnings,
			fmt.Sprintf("%s: tids do not increase (%d); FileStorage cannot pack such a file", r.File, max(n, 1)))
	}
	j.tail.Write(r.tail.Tail())
	tails.Put(r.tail)
	if r.Entry == nil {
		return nil
	}
	j.last = r.Entry.Data.LastTID
	if r.End-j.from < min(r.End, repository.EndHashSpan) || !j.due() {
		return nil
	}
	if j.proven = r.End; j.tail.EndHash() != r.Entry.Data.EndHash {
		j.tail, j.from, j.last = &repository.EndHasher{}, r.End, ext.Last
		return r.CorruptError(j.repo.Source().String(),
			errors.New("the end hash in its entry does not match the bytes before its end position"))
	}
	return nil
}

// due reports whether the end hash of an increment is computed. Each covers 64 KiB, a dozen small increments: so as
// many are computed as cover every byte, and the last of the chain. An entry between them is as it was written, since
// the next one has its hash.
func (j *judge) due() bool {
	return len(j.behind) == 0 || j.behind[0].Entry == nil || j.behind[0].End-j.proven > repository.EndHashSpan
}
