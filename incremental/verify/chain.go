package verify

import (
	"context"
	"errors"
	"fmt"
	"io"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/finding/extent"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// visit is an increment that was read.
type visit struct {
	repository.Increment
	check  *filestorage.Checker
	tail   *repository.EndHasher
	err    error
	isLost bool  // err is damage in the data file or its base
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
	judge := judge{verifier: v, tail: &repository.EndHasher{}, behind: incs, stamp: c.Stamp}
	if len(incs) > 0 {
		judge.from = incs[0].Start
	}
	for _, r := range streams.Ahead(ctx, v.turn.increments(incs), repository.FetchAhead, read) {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		cr.Increments = append(cr.Increments, judge.increment(ctx, r))
	}
	for _, inc := range c.Increments {
		if n, _ := inc.BlobCount(); n > 0 {
			v.withBlobs = append(v.withBlobs, inc)
		}
	}
	if v.Each != nil {
		v.Each(len(v.res.Chains), cr.Increments)
		cr.Increments = []IncrementResult{}
	}
	v.res.Chains = append(v.res.Chains, cr)
	return nil
}

// read reads the whole increment with the given number of jobs, and makes the checks that do not need the increments
// before it.
func (v *verifier) read(ctx context.Context, r *visit, jobs int) {
	defer func() {
		if r.isLost = fault.IsDamage(r.err); r.err == nil {
			r.err = repository.CheckBlobs(ctx, v.repo.Source(), r.Increment)
		}
	}()
	// The newest patch of a stack applies all those below it. To rebuild each would read the base again and again.
	if v.Quick && r.Entry != nil || r.IsPatch() && v.bases[r.Stamp] != "" {
		if r.err = v.verifyStored(ctx, r.Increment); v.Progress != nil {
			v.advance(r.End - r.Start)
		}
		return
	}
	r.check, r.tail = filestorage.NewChecker(r.File, r.Start), tails.Get()
	r.tail.Reset()
	out := io.Writer(r.tail)
	if v.Progress != nil {
		out = io.MultiWriter(out, v)
	}
	r.header, r.err = heal.Examine(ctx, v.repo.Source(), r.Increment, r.check, out, jobs)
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

	stamp repository.Stamp // of the chain

	behind []repository.Increment // the increments after it
	proven int64                  // position of the last end hash that was computed
}

func (j *judge) increment(ctx context.Context, r *visit) IncrementResult {
	ir := IncrementResult{Stamp: r.Stamp, File: r.File, Start: r.Start, End: r.End}
	j.behind = j.behind[1:]
	if r.err == nil && r.IsPatch() && j.damaged[r.Base()] {
		r.err = r.CorruptError(j.repo.Source().String(), fmt.Errorf("its base, the chain %s, is damaged", r.Base()))
		r.err = extent.Mark(r.err, extent.Extent{}) // the damaged files of the base are known
		r.isLost = true
	}
	j.damaged[j.stamp] = j.damaged[j.stamp] || r.isLost
	err := r.err
	if !j.Quick {
		err = j.continues(r)
	}
	if err == nil && r.header != nil {
		err = j.madeOfDamage(ctx, r)
	}
	if err != nil && r.err == nil { // the file has its hashes
		err = extent.Mark(err, extent.Of(extent.Content, r.File))
	}
	if err != nil {
		j.fail(r.File, err)
		ir.Problem = err.Error()
	}
	return ir
}

// madeOfDamage returns the fault of an increment that is an exact copy of a damaged header. No repair changes that,
// so it is only a warning once a later chain exists.
func (j *judge) madeOfDamage(ctx context.Context, r *visit) error {
	err := fault.New(fault.Corrupt, "%s was made of a damaged Data.fs", r.File).Because(r.header).
		Keeping("the backup is recoverable, with that damage")
	if history, unknown := j.arranged(ctx); unknown == nil && !history.Decisive[j.stamp] {
		j.res.Warnings = append(j.res.Warnings, err.Error())
		return nil
	}
	return err.Remedy("on the master, examine Data.fs: %s\nwhen Data.fs is sound, begin a new chain: %s",
		fault.Run("check-fs"), fault.Run("backup", "--full"))
}

// continues returns nil when an increment that was read is whole and continues those before it. It adds a warning when
// tids do not grow.
func (j *judge) continues(r *visit) error {
	if r.check == nil { // only its stored bytes were read
		j.from, j.last = r.End, r.Entry.Data.LastTID
		return r.err
	}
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
