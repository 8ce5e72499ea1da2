package monitor

import (
	"context"
	"path/filepath"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/coverage"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/internal/sys/durable"
)

// measure finds what a repository has, and what room there is. If it cannot be read, this is the problem of the copy,
// and also if its mount or that of its blobs is missing: then nothing is written there.
func (s *Status) measure(ctx context.Context, c *Copy, p Place, head history.Ref) error {
	if s.withReach && head != (history.Ref{}) { // while the listing of the log is at hand
		c.inventory = coverage.Begin(ctx, p.Source)
	}
	if err := c.measure(ctx, p, head); err != nil {
		c.setUnreadable(err, c.verifyStep())
	} else if c.hasDamage && c.Problem == "" {
		c.setProblem("its newest full backup was made of a damaged Data.fs",
			fault.Stepf("repair Data.fs, then back up: %s", fault.Run("repair", "-f", s.Data, "-r", c.Where)))
	}
	if p.Local != "" {
		if disk, err := diskspace.At(p.Local); err == nil {
			s.disks.ofCopies = append(s.disks.ofCopies, disk)
		}
		if err := durable.MustBeMounted(filepath.Join(p.Local, "blobs")); err != nil {
			c.fail(err)
		}
	}
	return s.growth.forecast(ctx, c, p)
}

// isLocal reports whether a copy was read as a directory of this host.
func (c Copy) isLocal() bool { return c.Free != nil || c.hasNoSize }

// measure finds what a repository has up to an entry, which is zero without a log, and what room there is.
func (c *Copy) measure(ctx context.Context, p Place, head history.Ref) error {
	if p.Local != "" {
		facts, err := backend.Dir(p.Local).Facts(ctx, "")
		if err != nil {
			return err
		}
		c.hasNoSize = facts.Free < 0
		if !c.hasNoSize {
			c.Free = &facts.Free
		}
		if facts.Files >= 0 {
			c.Inodes = &facts.Files
		}
		c.Verified = hints.ReadVerified(ctx, backend.Dir(p.Local)).Since
	}
	if head == (history.Ref{}) {
		c.setUnlogged(noBackupYet, runBackup())
		return nil
	}
	log := repository.ReadLog(p.Source)
	newest, ok, err := log.NewestIncrement(ctx, head)
	if err != nil {
		return err
	}
	if !ok {
		c.setProblem("the log of the repository has no increment", runBackup())
		c.unlogged = noIncrement
		return nil
	}
	c.LastTID = newest.Data.LastTID
	c.newest = repository.Boundary{Entry: newest.Ref(), Boundary: newest.Data.Boundary}
	if p.Local != "" {
		if size, err := repository.SizeOf(ctx, p.Source); err == nil {
			c.Size = &size
		}
	}
	if full, ok, err := log.FullOf(ctx, newest); err == nil && ok {
		c.Full = full.Data.StoredSize
		c.newestFull = full
		c.measured = p.Source
		if err := c.findFiles(ctx, p.Source, full, newest); err != nil {
			return err
		}
		_, c.hasDamage = full.Data.GoodChain()
		c.readProtection(ctx, p.Source, full, newest)
	}
	if p.Local != "" {
		if err := hints.CheckSample(ctx, backend.Dir(p.Local), newest); err != nil {
			c.fail(err)
		}
	}
	return nil
}
