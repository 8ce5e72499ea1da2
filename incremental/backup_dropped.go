package incremental

import (
	"cmp"
	"context"
	"errors"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// findDropped returns the first backed-up transaction that is missing from Data.fs although no pack explains it, 0 for
// none. A repair with fsrecover leaves such a file: it has the last transaction, but at another position.
//
// After a pack the backed-up transactions are taken from the headers of Data.fs.old. Without it, the chain is read.
func (b *backup) findDropped(ctx context.Context) (filestorage.TID, error) {
	if holds, err := b.last.Boundary().Holds(b.data); holds || err != nil {
		return 0, b.unreadable(err)
	}
	if refused, _ := b.findings.Get(finding.LostTransactions); refused.TID != 0 { // a pack since explains nothing
		if has, _, err := repository.Keeps(ctx, b.data, refused.TID); !has || err != nil {
			return refused.TID, b.unreadable(err)
		}
	}
	if lost, ok := b.droppedSinceOld(ctx); ok {
		return lost, nil
	}
	return b.droppedSinceChain(ctx)
}

// losses collects the fates of the backed-up transactions.
type losses struct {
	*repository.Survey
	lost     filestorage.TID
	packable filestorage.TID // the first one
	mark     filestorage.TID // the last transaction that was marked when it was backed up
	newer    bool            // a later one is Packable
}

// add reports whether the transaction is Packable. It returns streams.ErrEnough for one that is Lost.
func (l *losses) add(t filestorage.TxnHeader) (bool, error) {
	marked := t.Status == filestorage.StatusPacked
	if marked {
		l.mark = t.TID
	}
	fate, err := l.Find(t)
	switch fate {
	case repository.Lost:
		l.lost, err = t.TID, streams.ErrEnough
	case repository.Packable:
		l.packable, l.newer = cmp.Or(l.packable, t.TID), l.newer || !marked
	}
	return fate == repository.Packable, err
}

// isMarkedAnew reports whether Data.fs has the marks of a pack since the backup.
func (l *losses) isMarkedAnew() (bool, error) {
	mark, err := l.Mark()
	return mark > l.mark, err
}

// droppedSinceOld is findDropped if ok is true: Data.fs.old is the backed-up file, and a pack has read it.
func (b *backup) droppedSinceOld(ctx context.Context) (lost filestorage.TID, ok bool) {
	old, closer, err := filestorage.Open(b.live + ".old")
	if err != nil {
		return 0, false
	}
	defer closer.Close()
	if holds, err := b.last.Boundary().Holds(old); !holds || err != nil {
		return 0, false
	}
	l := losses{Survey: repository.NewSurvey(b.data)}
	defer l.Close()
	for t, err := range old.Transactions(filestorage.MagicSize) {
		if err == nil && t.Pos >= b.last.End {
			break
		}
		if err == nil {
			b.Moved()
			_, err = l.add(t.TxnHeader)
		}
		if err != nil || ctx.Err() != nil {
			return 0, false // the chain has the last word: Data.fs.old may be damaged
		}
	}
	if anew, err := l.isMarkedAnew(); anew || err != nil {
		return 0, err == nil
	}
	// A pack may leave no new mark. But a person may also have given this name to the file that needed the repair.
	return 0, old.ExtendIndex(ctx, &filestorage.Index{}, filestorage.MagicSize, b.last.End) == nil
}

// droppedSinceChain is findDropped by the stored increments. Damage there must not keep Data.fs from being backed up.
func (b *backup) droppedSinceChain(ctx context.Context) (filestorage.TID, error) {
	chain, missing, err := repository.ChainTo(ctx, b.log, *b.last)
	if err != nil || missing != "" {
		b.warnUncompared(cmp.Or(err, errors.New(missing)))
		return 0, ctx.Err()
	}
	b.Log.Info("looking for the backed-up transactions in Data.fs", "data", b.Data, "bytes", b.last.End)
	l := losses{Survey: repository.NewSurvey(b.data)}
	defer l.Close()
	var index *filestorage.Index
	var packable bool
	var failed error // of reading Data.fs
	firstLost := func(scan *filestorage.Checker) func() filestorage.TID {
		scan.OnTransaction = func(_ int64, t filestorage.TxnHeader) error {
			b.Moved()
			if packable, failed = l.add(t); packable && index == nil {
				index, failed = b.index(ctx)
			}
			return failed
		}
		scan.OnRecord = func(r filestorage.Record, _ []byte) error {
			if packable && l.IsOutdated(r.OID, index) {
				l.lost = r.TID
				return streams.ErrEnough
			}
			return nil
		}
		return func() filestorage.TID { return l.lost }
	}
	for _, inc := range chain {
		switch lost, err := catalog.Fold(ctx, catalog.From(b.Repository, b.Jobs), inc, firstLost); {
		case failed != nil && !errors.Is(failed, streams.ErrEnough):
			return 0, b.unreadable(failed)
		case errors.Is(err, fault.Corrupt), errors.Is(err, fault.Gap):
			b.warnUncompared(err)
			return 0, nil
		case err != nil, lost != 0:
			return lost, err
		}
	}
	if anew, err := l.isMarkedAnew(); anew || l.newer || err != nil {
		return 0, b.unreadable(err)
	}
	return l.packable, nil // only the marks of an earlier pack are there
}

// index returns the index of Data.fs.
func (b *backup) index(ctx context.Context) (*filestorage.Index, error) {
	ext, err := b.data.LastCommit(ctx)
	if err != nil {
		return nil, err
	}
	index := &filestorage.Index{}
	return index, b.data.ExtendIndex(ctx, index, filestorage.MagicSize, ext.End)
}

func (b *backup) warnUncompared(err error) {
	b.isUncompared = true
	b.Log.Warn("cannot determine whether Data.fs still has every backed-up transaction", "data", b.Data, "err", err)
}
