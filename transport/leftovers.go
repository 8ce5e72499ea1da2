package transport

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"strings"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

// staleAfter is the age after which no process uses a temporary file of another host.
const staleAfter = 7 * 24 * time.Hour

// source returns the part of a temporary name on a target that names this repository of this host. No two hosts write
// to one temporary file, and the next run resumes what this one leaves.
func (s *shipment) source() string { return hashOf(s.host + ":" + s.Repository.String()) }

// sweep removes the temporary files on the target that no run will resume: those of this repository, as everything
// was sent, and those of others that were last written long ago. It lists the target, so it runs only at the first
// contact, after a full, and after a run that died, and not if the target was empty. Its failure is logged; the next
// run sweeps again.
func (s *shipment) sweep(ctx context.Context) {
	if s.storesObjects() { // it has no temporary files
		s.hint.Unswept = false
		return
	}
	for _, dir := range []string{"", history.Dir} {
		entries, err := s.target.List(ctx, dir)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil {
			err = s.removeDead(ctx, dir, entries)
		}
		if err != nil {
			isNew := s.reported().IsNew("sweep", fault.IdentityOf(err))
			s.Log.Log(ctx, warnIf(isNew), "temporary files on the target could not be removed: give this "+
				"account permission to remove them, or remove them yourself", "target", s.where, "err", err)
			s.hint.Unswept = true
			return
		}
	}
	s.reported().IsNew("sweep", fault.Identity{})
	s.hint.Unswept = false
}

func (s *shipment) removeDead(ctx context.Context, dir string, entries []fs.DirEntry) error {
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
		ours := strings.HasSuffix(name, "."+s.source()+durable.TempSuffix)
		age := newest.Sub(written)
		old := strings.HasSuffix(name, durable.TempSuffix) && age > staleAfter &&
			(dir == history.Dir || repository.StampOf(name) != "")
		if !ours && !old && !backend.IsCreateTemp(name) && !backend.IsOldProbe(name, age) {
			continue // perhaps of another host that is shipping
		}
		name = path.Join(dir, name)
		if err := s.target.Remove(ctx, name); err != nil {
			return err
		}
		s.Log.Info("a temporary file that no run will resume was removed", "target", s.where, "file", name)
	}
	return nil
}
