package encrypted

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"time"

	"zodbrepl/internal/fault"
)

// markerLasts is how long a place writes without reading the marker again.
const markerLasts = time.Minute

// knowledge is what a place knows of its target. It is replaced, never changed.
type knowledge struct {
	target  string    // the id that all files must have; "": unknown, or the target is empty
	witness string    // the file that the id is from; "" if it is from the marker
	read    time.Time // when the marker was read
	guarded bool
}

func (k *knowledge) hasID() bool    { return k.target != "" }
func (k *knowledge) isMarked() bool { return k.hasID() && k.witness == "" }
func (k *knowledge) isFresh() bool  { return k.isMarked() && time.Since(k.read) < markerLasts }

// learn reads the marker, unless the knowledge is enough. Callers that wait at the same time share one request.
func (p *place) learn(ctx context.Context, enough func(*knowledge) bool) (*knowledge, error) {
	if k := p.known.Load(); enough(k) {
		return k, nil
	}
	asked := time.Now()
	if err := p.learning.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer p.learning.Release(1)
	if k := p.known.Load(); enough(k) || k.read.After(asked) {
		return k, nil
	}
	return p.refresh(ctx)
}

// relearn reads the marker.
func (p *place) relearn(ctx context.Context) (*knowledge, error) {
	return p.learn(ctx, func(*knowledge) bool { return false })
}

// refresh needs p.learning. If the id has changed it fails once, since the caller has read files of another target.
func (p *place) refresh(ctx context.Context) (*knowledge, error) {
	old, now := p.known.Load(), time.Now()
	target, err := p.inspect(ctx)
	if errors.Is(err, fault.Usage) { // the next write must be refused as well
		p.known.Store(&knowledge{target: old.target, witness: markerName})
	}
	if err != nil {
		return nil, err
	}
	k := &knowledge{target: target, read: now}
	p.known.Store(k)
	if !old.hasID() || !k.hasID() || old.target == target {
		return k, nil
	}
	if old.witness != "" {
		if still := p.targetOf(ctx, old.witness); still == old.target {
			return nil, p.foreign(old.witness)
		}
	}
	return nil, fault.New(fault.Busy, "%s was replaced by another target while it was in use", p.inner).
		Keeping("its files are unchanged").Remedy("if the target was started again on purpose, try again")
}

// admit verifies that an authentic file belongs to the same target as all others. The first file needs no marker.
func (p *place) admit(ctx context.Context, name, target string) error {
	if !p.known.Load().hasID() {
		if err := p.learning.Acquire(ctx, 1); err != nil {
			return err
		}
		if k := p.known.Load(); *k == (knowledge{}) {
			p.known.Store(&knowledge{target: target, witness: name})
		}
		p.learning.Release(1)
	}
	k, err := p.learn(ctx, func(k *knowledge) bool { return k.target == target })
	if err == nil && k.target != target {
		return p.foreign(name)
	}
	return err
}

// explainAbsence returns err. But that a file does not exist is believed only of a target with this key.
func (p *place) explainAbsence(ctx context.Context, err error) error {
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	_, refused := p.learn(ctx, (*knowledge).hasID)
	return cmp.Or(refused, err)
}

// mayChange refuses a target that is neither empty nor encrypted with this key.
func (p *place) mayChange(ctx context.Context) error {
	_, err := p.learn(ctx, (*knowledge).isFresh)
	return err
}

// prepare makes the target ready for a new file, and returns its id.
func (p *place) prepare(ctx context.Context) (target string, err error) {
	if err := p.learning.Acquire(ctx, 1); err != nil {
		return "", err
	}
	defer p.learning.Release(1)
	k := p.known.Load()
	if !k.isFresh() {
		if k, err = p.refresh(ctx); err != nil {
			return "", err
		}
	}
	if k.guarded {
		return k.target, nil
	}
	if target = k.target; target == "" {
		if target, err = p.begin(ctx, randomDigits(idDigits)); err != nil {
			return "", err
		}
	}
	if err := p.guard(ctx); err != nil {
		return "", err
	}
	p.known.Store(&knowledge{target: target, read: k.read, guarded: true})
	return target, nil
}
