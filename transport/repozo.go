package transport

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// findUnlogged returns an error if the newest recovery point of a master's repository has no entry: no target gets it.
// It lists the repository only if its directory has changed since the last backup, and since the last successful
// shipment, at whose end done records that: a shipment may add a lock file.
func findUnlogged(ctx context.Context, o ShipOptions) (done func(), left error) {
	if !o.Findings || !hasBackedUp(ctx, o.Repository) {
		return func() {}, nil
	}
	if _, isChanged := noteModified(ctx, o.Repository); isChanged {
		left = unloggedError(ctx, o.Repository)
	}
	return func() {
		if hint, isChanged := noteModified(ctx, o.Repository); isChanged {
			remember(ctx, o.Repository, o.Log, hint)
		}
	}, left
}

// noteModified returns the hint of the shipments with the present time of the repository's directory. isChanged is
// true if neither the last backup nor the last shipment has left the directory so.
func noteModified(ctx context.Context, repo backend.Dir) (hint hints.Shipped, isChanged bool) {
	hint = hints.ReadShipped(ctx, repo)
	fi, err := os.Stat(repo.String())
	if err != nil || hints.ReadOwn(ctx, repo).Tidy.Unchanged(repo) || hint.Modified.Equal(fi.ModTime()) {
		return hint, false
	}
	hint.Modified = fi.ModTime()
	return hint, true
}

// unloggedError does not count an increment that a backup is publishing. The lock is tried only if there is one, since
// that turns away a backup which starts just then.
func unloggedError(ctx context.Context, repo backend.Dir) error {
	file := newestUnlogged(ctx, repo)
	if file == "" || repository.TryLock(ctx, repo) != nil || newestUnlogged(ctx, repo) != file {
		return nil
	}
	return fault.New(fault.Gap, "the newest increment, %s, has no entry, so it is not shipped: "+
		"it is of repozo, or of a killed backup", file).Keeping("the earlier backups are shipped as usual").
		Remedy("run %s, then ship again", fault.Run("backup"))
}

// newestUnlogged returns the file of the newest increment if that has no entry, or else "".
func newestUnlogged(ctx context.Context, repo backend.Dir) string {
	c, err := catalog.Read(ctx, repo, catalog.Options{Skim: true})
	if err != nil || c.Usable() != nil {
		return ""
	}
	if last := c.Newest().Last(); last.Entry == nil && !catalog.IsJournal(last) {
		return last.File
	}
	return ""
}

// sendRepozo sends the older chains that repozo has made: no entry names them. They come before the log of a new
// target. So if a run dies, the next one still finds no log there, and continues.
func (s *shipment) sendRepozo(ctx context.Context) error {
	c, err := catalog.Open(ctx, s.Repository)
	if err != nil {
		return err
	}
	chains := slices.DeleteFunc(c.Stored, func(c repository.Chain) bool {
		return slices.ContainsFunc(c.Increments, func(inc repository.Increment) bool { return inc.Entry != nil })
	})
	if len(chains) == 0 {
		return nil
	}
	own, err := repository.Sizes(ctx, s.Repository)
	if err != nil {
		return err
	}
	there, err := repository.Sizes(ctx, s.target)
	if err != nil {
		return err
	}
	for _, c := range chains {
		for _, p := range c.Problems {
			s.Log.Warn("an increment of repozo cannot be sent", "target", s.where, "increment", p.File, "err", p.Err)
		}
		if err := s.sendChain(ctx, c, own, there); errors.Is(err, errUnsendable) {
			s.Log.Warn("a chain of repozo cannot be sent completely", "target", s.where, "chain", c.Stamp, "err", err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// sendChain sends a chain of repozo, but for the files that are there with their size. The .dat lists the full before
// it gets its name, and a delta behind that: so it never lists one that is missing.
func (s *shipment) sendChain(ctx context.Context, c repository.Chain, own, there map[string]int64) error {
	var listed []byte
	// Without a log, the .dat in the target is the only record there, and may have more lines than were read here.
	had, err := repository.ReadDat(ctx, s.target, c.Stamp)
	if err != nil && !errors.Is(err, fault.Corrupt) {
		return err
	}
	isLonger := len(had) > 0 && had[len(had)-1].End > c.End()
	for _, inc := range c.Increments {
		line := []byte(datLine(&history.Data{File: inc.File, Start: inc.Start, MD5: inc.MD5,
			Boundary: history.Boundary{Position: inc.End}}))
		list := func() error {
			if isLonger {
				return nil
			}
			err := s.dat.extend(ctx, string(c.Stamp)+".dat", listed, string(line))
			listed = append(listed, line...)
			return err
		}
		if inc.Kind == history.Full {
			if err := list(); err != nil {
				return err
			}
		}
		if size, ok := there[inc.File]; !ok || size != own[inc.File] {
			f := s.files.named(inc.File, history.HashOf(line))
			f.size = own[inc.File]
			f.check = func(ctx context.Context, src backend.Source) error {
				return inc.Copy(ctx, src, io.Discard, 0)
			}
			err := s.files.put(ctx, f, true)
			s.files.count(f)
			if err == nil {
				err = s.publish(ctx, f)
			}
			if err != nil {
				return err
			}
			s.progress.finishUnplanned(f.size)
			s.shipped = append(s.shipped, inc.File)
			s.Log.Info("shipped", "target", s.where, "increment", inc.File, "position", inc.End)
		}
		if inc.Kind == history.Delta {
			if err := list(); err != nil {
				return err
			}
		}
	}
	return nil
}
