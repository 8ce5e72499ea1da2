package audit

import (
	"errors"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/internal/fault"
)

// donorPool has the other copies that a turn reads, and remembers their failures. Several goroutines may use it at
// once.
type donorPool struct {
	*scope
	unreadable sync.Map              // the copies that are not asked again
	unasked    atomic.Pointer[error] // the failure of one of the Others: see run.handOver
	// isAway: a donor has failed in a way that may pass, such as a directory that is not mounted.
	isAway atomic.Bool
}

// sources returns the donors that have not failed.
func (d *donorPool) sources(isSound bool) (all []backend.Source) {
	for _, c := range d.donors(isSound) {
		if _, hasFailed := d.unreadable.Load(c.Place.String()); c.Err != nil {
			d.failed(c.Place, c.Err)
		} else if !hasFailed {
			all = append(all, c.Place)
		}
	}
	return all
}

// isOther reports whether a source is one of the Others.
func (d *donorPool) isOther(src backend.Source) bool {
	return !slices.ContainsFunc(d.Copies, func(c Copy) bool { return c.Place.String() == src.String() })
}

// failed notes the error of a donor, so that one which is down costs only one timeout.
func (d *donorPool) failed(src backend.Source, err error) {
	if errors.Is(err, fault.Unreachable) {
		d.unreadable.Store(src.String(), true)
	}
	if err == nil || heal.IsLost(err) {
		return
	}
	if d.isOther(src) {
		d.unasked.Store(&err)
	}
	if !errors.Is(err, backend.ErrSealed) && !errors.Is(err, fs.ErrPermission) {
		d.isAway.Store(true)
	}
}
