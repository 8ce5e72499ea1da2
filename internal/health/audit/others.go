package audit

import (
	"errors"
	"io/fs"
	"slices"
	"sync"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/health/auditstate"
	"zodbrepl/internal/health/heal"
)

// Others are the targets that other jobs of this host fill. They are only read, and only for what a copy has lost.
type Others struct {
	Open func() []Copy // is called at most once

	once   sync.Once
	copies []Copy
}

func (o *Others) all() []Copy {
	if o == nil {
		return nil
	}
	o.once.Do(func() { o.copies = o.Open() })
	return o.copies
}

// opened keeps them from being opened later.
func (o *Others) opened() []Copy {
	if o == nil {
		return nil
	}
	o.once.Do(func() {})
	return o.copies
}

// donors returns the copies that may have what this one has lost. A sound one needs none of the Others.
func (r *run) donors(isSound bool) []Copy {
	all := slices.Clone(r.Copies)
	if !isSound {
		all = append(all, r.Others.all()...)
	}
	return slices.DeleteFunc(all, func(c Copy) bool { return c.Place.String() == r.Place.String() })
}

func (r *run) isAlone() bool { return len(r.Copies)+len(r.Others.all()) < 2 }

// sources returns the donors that have not failed.
func (r *run) sources(isSound bool) (all []backend.Source) {
	for _, c := range r.donors(isSound) {
		if _, hasFailed := r.unreadable.Load(c.Place.String()); c.Err != nil {
			r.failed(c.Place, c.Err)
		} else if !hasFailed {
			all = append(all, c.Place)
		}
	}
	return all
}

// isOther reports whether a source is one of the Others.
func (r *run) isOther(src backend.Source) bool {
	return !slices.ContainsFunc(r.Copies, func(c Copy) bool { return c.Place.String() == src.String() })
}

// failed notes the error of a donor, so that one which is down costs only one timeout.
func (r *run) failed(src backend.Source, err error) {
	if errors.Is(err, fault.Unreachable) {
		r.unreadable.Store(src.String(), true)
	}
	if err == nil || heal.IsLost(err) {
		return
	}
	if r.isOther(src) {
		r.unasked.Store(&err)
	}
	if !errors.Is(err, backend.ErrSealed) && !errors.Is(err, fs.ErrPermission) {
		r.isDonorAway.Store(true)
	}
}

// handOver returns the failure of a turn that leaves damage because one of the Others could not be read. Its job may
// have the credentials, and repeats a failed turn at once.
func (r *run) handOver() error {
	unasked := r.unasked.Load()
	if unasked == nil || r.Damage == nil || r.isRetry || r.depth != auditstate.Present || !r.IsOwn {
		return nil
	}
	r.record.Round, r.record.Due, r.IsComplete = auditstate.Round{}, r.now.Add(-Spread), false
	return fault.New(nil, "a target that may have the lost files cannot be read").Because(*unasked)
}
