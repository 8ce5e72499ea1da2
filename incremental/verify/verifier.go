package verify

import (
	"cmp"
	"errors"
	"io/fs"
	"log/slog"
	"sync"

	"golang.org/x/sync/semaphore"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// verifier is the state of one verification, with the faults so far.
type verifier struct {
	Options
	repo      *repository.Repository
	past      *repository.Past // of repo
	res       *Result
	turn      turn
	found     found
	first     error
	firstStep fault.Step // of any fault
	count     int
	jobs      int                 // number of jobs that the increments share
	free      *semaphore.Weighted // the jobs that are not in use

	chains      []repository.Chain        // to verify; some may be abridged
	history     *catalog.Catalog          // see arranged
	bases       catalog.Needs             // of the chains
	damaged     map[repository.Stamp]bool // the chains so far with a data file that has failed
	withBlobs   []repository.Increment    // of the chains so far
	families    map[codec.Family]string   // the last file of each
	sealedFiles []fs.DirEntry             // see listSealed

	lacksEntries bool // also in an abridged chain, of which past does not know

	mu    sync.Mutex // guards done
	done  int64
	total int64
}

func newVerifier(repo *repository.Repository, past *repository.Past, chains []repository.Chain, o Options,
	res *Result) *verifier {
	jobs := codec.Jobs(o.Jobs, maxJobs)
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	v := &verifier{Options: o, repo: repo, past: past, res: res, jobs: jobs, free: semaphore.NewWeighted(int64(jobs)),
		chains: chains, families: map[codec.Family]string{}, bases: catalog.Needs{},
		damaged: map[repository.Stamp]bool{}}
	bases := catalog.BasesOf(past)
	for _, c := range chains {
		if c.Increments[0].IsPatch() {
			v.bases.Add(bases, c.Stamp)
		}
		v.total += c.End()
	}
	return v
}

// fail counts a fault of the repository.
func (v *verifier) fail(name string, err error) {
	if v.Faulty != nil {
		v.Faulty(name)
	}
	v.found.incomplete = true
	if fault.IsDamage(err) || errors.Is(err, backend.ErrFrozen) {
		v.found.repository = cmp.Or(v.found.repository, err)
		v.found.addFile(name, err)
	} else {
		v.found.hasUnread = true
	}
	v.note(err)
}

// failBlobs counts a fault of the blob directory.
func (v *verifier) failBlobs(err error) {
	p := repository.Problem{File: v.Blobs, Err: err}
	if v.note(p); v.Live != nil {
		v.Live.Damage = cmp.Or(v.Live.Damage, err)
	}
	v.res.Problems = append(v.res.Problems, p.Error())
}

func (v *verifier) note(err error) {
	v.first, v.firstStep = cmp.Or(v.first, err), cmp.Or(v.firstStep, fault.NextStep(err))
	v.count++
}

func (v *verifier) problems(ps []repository.Problem) {
	for _, p := range ps {
		if v.fail(p.File, p); p.IsBlocked() && v.Blocked != nil {
			v.count--
			v.Blocked(p.Error())
		}
		v.res.Problems = append(v.res.Problems, p.Error())
	}
}
