package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/scrub"
	"zodbrepl/restore/browse"
)

// damagedObjects gathers those that a command meets, from any goroutine.
type damagedObjects struct {
	mu sync.Mutex
	browse.Damage
}

func (d *damagedObjects) add(oid filestorage.OID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.Add(oid)
}

// addReported adds those of a comparison, which may be nil, and of an error about a header of the Data.fs.
func (d *damagedObjects) addReported(r *scrub.Report, data string, err error) {
	if header, ok := errors.AsType[*filestorage.CorruptError](err); ok && site.IsSamePath(header.File, data) {
		d.Pos = header.Pos
	}
	for i := 0; r != nil && i < len(r.Ranges); i++ {
		d.Add(r.Ranges[i].OIDs...)
	}
}

// places finds their paths in a Data.fs, or without one in a repository, which may be nil. A failure costs only the
// paths: the damage is recorded and reported all the same.
func (d *damagedObjects) places(ctx context.Context, p *ui.StepProgress, data string,
	repo backend.Source) []browse.Place {
	r := p.Request()
	if app.IsRegularFile(data) {
		r.Data = data
	} else {
		r.Repository, r.Scratch = repo, cmp.Or(os.Getenv("TMPDIR"), defaultScratch)
	}
	if d.OIDs == nil && d.Pos == 0 || r.Data == "" && repo == nil {
		return nil
	}
	log := r.Log
	r.Log, r.Tell = nil, func(line string) { log.Info("looking for the paths of the damaged objects", "reason", line) }
	places, err := browse.Places(ctx, r, d.Damage)
	if p.End(); err != nil {
		log.Info("the paths of the damaged objects are not known", "err", err)
	}
	return places
}

func printPlaces(w io.Writer, places []browse.Place) {
	var lines []string
	for _, p := range places {
		lines = append(lines, fmt.Sprintf("oid %s is %s", p.OID, p))
	}
	ui.PrintSome(w, "affected:", lines, int64(len(lines)))
}
