package continuity

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// maxSuspects is the most objects of removed transactions that one pass over the file looks for.
var maxSuspects = 1 << 20

// surveyor merges the backed-up transactions, in their order, with those of the file.
type surveyor struct {
	Survey
	c        *Case
	merge    *repository.Survey
	mark     filestorage.TID        // the last transaction that was marked when it was backed up
	suspects repository.RevisionSet // of removed transactions
	index    *filestorage.Index     // of the file; it saves the pass that looks for the suspects

	last    filestorage.Transaction // the last marked one; it is looked for when a transaction is missing
	garbage filestorage.Index       // see noteGarbage; tids in place of positions
}

func (c *Case) newSurveyor() *surveyor { return &surveyor{c: c, merge: repository.NewSurvey(c.File)} }

// transaction reports whether a pack may have removed the next backed-up transaction.
func (s *surveyor) transaction(ctx context.Context, t filestorage.TxnHeader) (bool, error) {
	s.c.Moved()
	isMarked := t.Status == filestorage.StatusPacked
	if isMarked {
		s.mark = t.TID
	}
	fate, err := s.merge.Find(t)
	switch {
	case err != nil:
	case fate == repository.Kept:
		s.IsShared = true
	case fate == repository.Lost:
		s.Lost = t.TID
	default:
		if s.Removed == 0 {
			s.last, err = repository.LastMarked(ctx, s.c.File)
		}
		s.Removed, s.IsRepacked = cmp.Or(s.Removed, t.TID), s.IsRepacked || !isMarked
	}
	return fate == repository.Packable, err
}

// removed notes a record of the transaction that was last found removed.
func (s *surveyor) removed(ctx context.Context, r filestorage.Record) error {
	if r.TID > s.last.TID {
		s.noteGarbage(r)
	}
	if s.index == nil {
		s.suspects.Add(r)
	} else if s.merge.IsOutdated(r.OID, s.index) {
		s.Lost = r.TID
	}
	if s.suspects.Len() < maxSuspects {
		return nil
	}
	return s.findOutdated(ctx)
}

// findOutdated sets Lost if the file has an older revision in place of that of a suspect, and forgets the suspects.
func (s *surveyor) findOutdated(ctx context.Context) (err error) {
	if s.Lost == 0 {
		s.Lost, err = s.suspects.FirstLost(ctx, s.c.File)
		s.suspects = repository.RevisionSet{}
	}
	return err
}

// end returns the result, and the last mark of the file.
func (s *surveyor) end(ctx context.Context) (Survey, filestorage.TID, error) {
	mark, err := s.merge.Mark()
	if err = cmp.Or(err, s.findOutdated(ctx), s.findReachable(ctx)); err != nil {
		return Survey{}, 0, err
	}
	// A file whose marks end earlier than they did was cut off among them.
	s.IsDone, s.IsRepacked = true, s.IsRepacked && mark == s.mark || mark > s.mark
	return s.Survey, mark, nil
}

// endEarly returns the loss that the verified increments have shown, if there is one, when the next cannot be read.
func (s *surveyor) endEarly(ctx context.Context, verified filestorage.TID) (Survey, error) {
	s.Lost = 0
	if err := s.findOutdated(ctx); err != nil || s.Lost == 0 || s.Lost > verified {
		return Survey{}, err
	}
	return Survey{IsDone: true, Lost: s.Lost}, nil
}

// walk surveys the transactions of an earlier file up to a position, 0 for all, and returns where the last one ends.
// It reads headers only, and those of records only with objects, or after the last mark.
func (s *surveyor) walk(ctx context.Context, earlier *filestorage.File, to int64, objects bool) (int64, error) {
	end := int64(filestorage.MagicSize)
	for t, err := range earlier.Transactions(end) {
		if err = cmp.Or(err, ctx.Err()); err != nil || s.Lost != 0 || to > 0 && t.Pos >= to {
			return end, err
		}
		isRemoved, err := s.transaction(ctx, t.TxnHeader)
		if end = t.End(); err != nil {
			return end, err
		}
		if !isRemoved || !objects && t.TID < s.last.TID {
			continue
		}
		for r, err := range t.Records() {
			if err == nil {
				err = s.removed(ctx, r)
			}
			if err != nil {
				return end, err
			}
		}
	}
	return end, nil
}

// surveyEarlier surveys the Data.fs of a standby, which must have only commits up to the End.
func (c *Case) surveyEarlier(ctx context.Context) (Survey, error) {
	s := c.newSurveyor()
	defer s.merge.Close()
	// A rollback loses the last transaction. Then the index is not enough: later commits may hide older revisions.
	if last, err := c.seekAmong(ctx, c.End.LastTID); err != nil {
		return Survey{}, err
	} else if last == Present {
		s.index = c.Index
	}
	end, err := s.walk(ctx, c.Earlier, c.End.Position, true)
	if name := c.Earlier.Name(); err == nil && s.Lost == 0 && end < c.End.Position {
		err = fault.New(fault.Corrupt, "%s cannot be compared with the full backup: its transactions after "+
			"position %d cannot be read", name, end).Keeping("Data.fs is unchanged").
			Remedy("unless the service runs it, stop watch; then: %s",
				fault.Run("repair", "-f", name, "-r", c.Repository))
	}
	if err != nil {
		return Survey{}, err
	}
	result, _, err := s.end(ctx)
	return result, err
}

// openOld opens Data.fs.old if it has the End. Otherwise the closer is nil.
func (c *Case) openOld() (*filestorage.File, io.Closer) {
	old, closer, err := filestorage.Open(c.File.Name() + ".old")
	if err != nil {
		return nil, nil
	}
	if holds, _ := c.End.Holds(old); !holds {
		closer.Close()
		return nil, nil
	}
	return old, closer
}

// surveyOld surveys Data.fs.old, which costs less than the chain. After any failure the result is zero.
func (c *Case) surveyOld(ctx context.Context) Survey {
	old, closer := c.openOld()
	if closer == nil {
		return Survey{}
	}
	defer closer.Close()
	s := c.newSurveyor()
	defer s.merge.Close()
	// A rollback loses the newest transaction, and a person may have given this name to the file that it replaced.
	end, err := s.walk(ctx, old, c.End.Position, c.Newest.Is != Present)
	if err != nil || s.Lost == 0 && end < c.End.Position {
		return Survey{}
	}
	for t, err := range old.Transactions(end) { // the pack may have kept only what was committed after the backup
		if s.IsShared || s.Lost != 0 || err != nil {
			break
		}
		fate, err := s.merge.Find(t.TxnHeader)
		s.IsShared = err == nil && fate == repository.Kept
	}
	result, mark, _ := s.end(ctx)
	// A pack may leave no new mark. But a person may also have given this name to the file that needed a repair.
	if mark == 0 || mark <= s.mark && old.Feed(ctx, filestorage.NewChecker(old.Name(), 0), c.End.Position) != nil {
		return Survey{}
	}
	return result
}

// chain returns the increments up to the End, or none if the log does not have them all.
func (c *Case) chain(ctx context.Context) (chain []repository.Increment) {
	log, missing := repository.ReadLog(c.Repository), ""
	r, err := log.Read(ctx, c.End.Entry.Name)
	var last repository.Increment
	if err == nil {
		last, err = repository.IncrementOf(r)
	}
	if err == nil {
		chain, missing, err = repository.ChainTo(ctx, log, last)
	}
	if err != nil || missing != "" {
		c.Unread = cmp.Or(c.Unread, error(fault.New(fault.Gap, "%s", missing).Because(err)))
	}
	return chain
}

// withJournal adds to a chain what a live backup has sent after it.
func (c *Case) withJournal(ctx context.Context, chain []repository.Increment) []repository.Increment {
	log := repository.ReadLog(c.Repository)
	sight := log.Sight(ctx, history.Line{}, history.Hint{})
	journal, err := repository.JournalAfter(ctx, log, c.Repository, sight.Line().At, chain[len(chain)-1])
	if err = cmp.Or(sight.Err, err); err == nil && !journal.Empty() {
		return append(chain, journal)
	}
	if !errors.Is(err, fault.Diverged) { // such a journal is no part of the history
		c.Unread = cmp.Or(c.Unread, err)
	}
	return chain
}

// surveyChain surveys the stored increments. Only verified ones count.
func (c *Case) surveyChain(ctx context.Context) (Survey, error) {
	chain := c.chain(ctx)
	if chain == nil {
		return Survey{}, nil
	}
	if c.Newest.TID > c.End.LastTID && c.Newest.Is != Present {
		chain = c.withJournal(ctx, chain)
	}
	c.Log.Info("looking for the backed-up transactions in Data.fs", "data", c.File.Name(), "bytes", c.End.Position)
	s := c.newSurveyor()
	defer s.merge.Close()
	var isRemoved bool
	var failed error // of reading the file
	next := func() error {
		if failed != nil || s.Lost != 0 {
			return streams.ErrEnough
		}
		return nil
	}
	visit := func(scan *filestorage.Checker) func() filestorage.TID {
		scan.OnTransaction = func(_ int64, t filestorage.TxnHeader) error {
			isRemoved, failed = s.transaction(ctx, t)
			return next()
		}
		scan.OnRecord = func(r filestorage.Record, _ []byte) error {
			if isRemoved {
				failed = s.removed(ctx, r)
			}
			return next()
		}
		return func() filestorage.TID { return s.Lost }
	}
	var verified filestorage.TID
	for _, inc := range chain {
		lost, err := catalog.Fold(ctx, catalog.From(c.Repository, c.Jobs), inc, visit)
		if failed != nil {
			return Survey{}, failed
		}
		if err != nil {
			c.Unread = cmp.Or(c.Unread, err)
			return s.endEarly(ctx, verified)
		}
		if lost != 0 {
			break
		}
		verified = max(verified, catalog.LoggedSpan([]repository.Increment{inc}).Last)
	}
	result, _, err := s.end(ctx)
	return result, err
}

// FirstLost returns, for a message, the transaction at which a rollback to before lost begins, as far as no mark hides
// that. It reads at most one increment.
func (c *Case) FirstLost(ctx context.Context, lost filestorage.TID) filestorage.TID {
	if lost > c.End.LastTID || c.Newest.Is == Present {
		return lost
	}
	marks, ends, inner := repository.NewSurvey(c.File), repository.NewSurvey(c.File), repository.NewSurvey(c.File)
	defer func() { marks.Close(); ends.Close(); inner.Close() }()
	mark, _ := marks.Mark() // after an error no transaction counts as missing
	isLost := func(s *repository.Survey, tid filestorage.TID) bool {
		fate, _ := s.Find(filestorage.TxnHeader{TID: tid})
		return fate != repository.Kept && tid > mark
	}
	chain := slices.DeleteFunc(c.chain(ctx), repository.Increment.Empty)
	i := slices.IndexFunc(chain, func(inc repository.Increment) bool { return isLost(ends, inc.Entry.Data.LastTID) })
	if i < 0 {
		return lost
	}
	d := chain[i].Entry.Data
	if lost = min(lost, d.LastTID); isLost(inner, d.FirstTID) {
		return min(lost, d.FirstTID)
	}
	_ = catalog.Peek(ctx, catalog.From(c.Repository, c.Jobs), chain[i], func(scan *filestorage.Checker) {
		scan.OnTransaction = func(_ int64, t filestorage.TxnHeader) error {
			if t.TID == d.FirstTID || !isLost(inner, t.TID) {
				return nil
			}
			lost = min(lost, t.TID)
			return streams.ErrEnough
		}
	})
	return lost
}
