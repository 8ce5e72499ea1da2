package monitor

import (
	"context"
	"fmt"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// findAstray reports whether the server commits into another file than Data.fs, and makes that the condition. Data.fs
// is not compared with the copies then: the next step of a difference is to stop the server.
func (s *Status) findAstray(ctx context.Context) (bool, error) {
	var known filestorage.KnownFile
	if len(s.Copies) > 0 && s.Copies[0].newest.Position != 0 {
		c := s.Copies[0]
		if r, err := repository.ReadLog(c.place).Read(ctx, c.newest.Entry.Name); err == nil {
			path, _ := incremental.ResolveData(s.Data)
			known = repository.SourceOf(r, path)
		}
	}
	server, err := filestorage.FindServer(ctx, s.Data, known)
	s.server, s.ServerUnexamined = server, server.Unexamined
	if astray := server.Err(s.Data); astray != nil {
		s.set(newCondition(node.ConditionFailed, astray.Error(), fault.NextStep(astray)))
	}
	return server.Astray, err
}

// findRewritten finds a Data.fs that differs from the newest increment of its repository, although it has no sign of a
// pack since then. Only a backup reads enough to know whether a transaction is missing. last is its last transaction.
func (s *Status) findRewritten(ctx context.Context, f *filestorage.File, last filestorage.Transaction) error {
	if len(s.Copies) == 0 || s.Copies[0].Problem != "" || !s.Copies[0].isCounted() || last.TID == 0 {
		return nil
	}
	c := &s.Copies[0]
	if holds, err := c.newest.Holds(f); holds || err != nil {
		return err
	}
	if packed, err := isPackedSince(ctx, f, last, c); packed || err != nil {
		return err
	}
	c.setProblem(fmt.Sprintf("%s differs from the last backup, and no pack explains it: transactions may be missing",
		s.Data), fault.Stepf("to compare the two, run %s", fault.Run("backup")))
	return nil
}

// isPackedSince reports whether Data.fs has a later mark of a pack than the chain of a copy, or a pack has left the
// backed-up file as Data.fs.old.
func isPackedSince(ctx context.Context, f *filestorage.File, last filestorage.Transaction, c *Copy) (bool, error) {
	first, err := f.TransactionAt(filestorage.MagicSize)
	if err != nil || first.Status != filestorage.StatusPacked {
		return false, err
	}
	if old, closer, err := filestorage.Open(f.Name() + ".old"); err == nil {
		defer closer.Close()
		if holds, _ := c.newest.Holds(old); holds {
			return true, nil
		}
	}
	log := repository.ReadLog(c.place)
	newest, err := log.Read(ctx, c.newest.Entry.Name)
	if err != nil {
		return false, err
	}
	full, ok, err := log.FullOf(ctx, newest)
	if err != nil || !ok {
		return true, ctx.Err() // the chain is broken, so a full follows anyway
	}
	for t, err := range f.Backwards(last.End()) {
		if err != nil || t.Status == filestorage.StatusPacked {
			return t.TID > full.Data.PackedTo, err
		}
	}
	return false, nil
}
