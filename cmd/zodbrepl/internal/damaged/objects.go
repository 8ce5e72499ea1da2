package damaged

import (
	"cmp"
	"context"
	"errors"
	"os"
	"sync"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/scrub"
	"zodbrepl/restore/browse"
)

// Objects gathers the damaged objects that a command meets. The zero value has none.
type Objects struct {
	mu     sync.Mutex
	damage browse.Damage
}

// Progress follows the search for paths. ui.StepProgress is one.
type Progress interface {
	// Request returns a request with a logger and the functions that show its steps.
	Request() browse.Request
	End()
}

// Add adds an object. Any goroutine may call it.
func (d *Objects) Add(oid filestorage.OID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.damage.Add(oid)
}

// AddReported adds the objects in the damaged ranges of a comparison, which may be nil, and those of the header in a
// Data.fs that an error reports as damaged.
func (d *Objects) AddReported(r *scrub.Report, data string, err error) {
	if header, ok := errors.AsType[*filestorage.CorruptError](err); ok && site.IsSamePath(header.File, data) {
		d.damage.Pos = header.Pos
	}
	if r == nil {
		return
	}
	for _, damaged := range r.Ranges {
		d.damage.Add(damaged.OIDs...)
	}
}

// Places finds the paths of the objects in a Data.fs, or without one in a repository, which may be nil. Without a
// Progress it finds none.
func (d *Objects) Places(ctx context.Context, p Progress, data string, repo backend.Source) []browse.Place {
	if p == nil || d.damage.OIDs == nil && d.damage.Pos == 0 {
		return nil
	}

	r := p.Request()
	switch {
	case app.IsRegularFile(data):
		r.Data = data
	case repo != nil:
		r.Repository = repo
		r.Scratch = cmp.Or(os.Getenv("TMPDIR"), app.DefaultScratch)
	default:
		return nil
	}
	log := r.Log
	r.Log = nil
	r.Tell = func(line string) { log.Info("looking for the paths of the damaged objects", "reason", line) }

	places, err := browse.Places(ctx, r, d.damage)
	p.End()
	if err != nil {
		log.Info("the paths of the damaged objects are not known", "err", err)
	}
	return places
}
