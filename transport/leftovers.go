package transport

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"strings"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/durable"
)

// staleAfter is the age after which no process uses a temporary file of another host.
const staleAfter = 7 * 24 * time.Hour

// sweeper removes abandoned temporary files from a target.
type sweeper struct {
	route route
}

// sweep removes the temporary files on the target that no run will resume: those of this repository, as everything
// was sent, and those of others that were last written long ago. It lists the target, so it runs only at the first
// contact, after a full, and after a run that died, and not if the target was empty. Its failure is logged; the next
// run sweeps again.
func (w sweeper) sweep(ctx context.Context, hint *hints.Target) {
	if w.route.storesObjects() { // it has no temporary files
		hint.Unswept = false
		return
	}
	for _, dir := range []string{"", history.Dir} {
		entries, err := w.route.target.List(ctx, dir)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil {
			err = w.removeDead(ctx, dir, entries)
		}
		if err != nil {
			isNew := hint.Warnings.IsNew("sweep", fault.IdentityOf(err))
			w.route.logger.Log(ctx, warnIf(isNew), "temporary files on the target could not be removed: give this "+
				"account permission to remove them, or remove them yourself", "target", w.route.where, "err", err)
			hint.Unswept = true
			return
		}
	}
	hint.Warnings.IsNew("sweep", fault.Identity{})
	hint.Unswept = false
}

func (w sweeper) removeDead(ctx context.Context, dir string, entries []fs.DirEntry) error {
	files := make(map[string]time.Time)
	var newest time.Time // by the target's clock
	for _, e := range entries {
		fi, err := e.Info()
		if err != nil || !fi.Mode().IsRegular() {
			continue
		}
		if fi.ModTime().After(newest) {
			newest = fi.ModTime()
		}
		files[e.Name()] = fi.ModTime()
	}
	for name, written := range files {
		ours := strings.HasSuffix(name, "."+w.route.source()+durable.TempSuffix)
		age := clock.FileAge(ctx, written, newest)
		old := strings.HasSuffix(name, durable.TempSuffix) && age > staleAfter &&
			(dir == history.Dir || repository.StampOf(name) != "")
		if !ours && !old && !backend.IsCreateTemp(name) && !backend.IsOldProbe(name, age) {
			continue // perhaps of another host that is shipping
		}
		name = path.Join(dir, name)
		if err := w.route.target.Remove(ctx, name); err != nil {
			return err
		}
		w.route.logger.Info("a temporary file that no run will resume was removed",
			"target", w.route.where, "file", name)
	}
	return nil
}
