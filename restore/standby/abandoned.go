package standby

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/node"
)

// Abandoned transactions are those that a promotion has left in the repository that the node followed.
//
// A promotion that cannot show that it has applied everything calls SuspectAbandoned, before the state records it.
// That mark stays until FindAbandoned can read the repository: then it becomes a finding, or is removed once nothing
// was left and the old master can add nothing.

// SuspectAbandoned records durably that the promotion of a Data.fs may leave transactions in the repository.
func SuspectAbandoned(data string) error {
	return durable.WriteFile(hints.UndrainedMark(data), data, nil)
}

// AbandonedResult is the outcome of Examine. The zero value changes nothing.
type AbandonedResult struct {
	Finding *finding.Finding // nil: no transaction is known to be left

	data     string
	isClosed bool // the followed repository has the promotion
}

// FindAbandoned compares a repository with the last promotion of the Data.fs at the absolute path data. It reads
// nothing there without a mark, and changes nothing. The caller reports a log that cannot be read.
func FindAbandoned(ctx context.Context, data string, st node.State, src backend.Source) (AbandonedResult, error) {
	if _, err := os.Lstat(hints.UndrainedMark(data)); errors.Is(err, fs.ErrNotExist) || st.Role != node.Promoted {
		return AbandonedResult{}, nil
	}
	promoted, log := st.Zeros[len(st.Zeros)-1], repository.ReadLog(src)
	sight := log.Sight(ctx, history.Line{}, history.Hint{})
	if promoted.Kind != history.Promoted || sight.Lineage != st.Lineage {
		return AbandonedResult{}, nil
	}
	s := search{src: src, log: log, promoted: promoted, last: promoted.Promotion.Boundary.LastTID}
	where, err := s.inIncrements(ctx, sight)
	if where == "" && err == nil {
		where, err = s.inJournals(ctx)
	}
	if err != nil {
		return AbandonedResult{}, fault.New(nil,
			"cannot determine whether the promotion has left transactions in %s", src).
			Because(err)
	}
	res := AbandonedResult{data: data, isClosed: src.String() == st.Source && sight.Line().At.Epoch >= promoted.Epoch}
	if where != "" {
		res.Finding = new(finding.New(finding.AbandonedTransactions, finding.Recent, data, fault.New(nil,
			"this host was promoted without transactions of the old master after %s (%s), which were sent to %s: %s",
			s.last, node.TimeText(s.last), src, where).
			Remedy("they cannot be applied any more; to save them in a file, run zodbrepl rejoin on the old master, "+
				"or see \"Transactions left in the repository\" "+
				"in failover.md\nthis loss stays an alert until you acknowledge it: %s",
				fault.Run("retire", finding.AbandonedTransactions, "--discard"))))
	}
	return res, nil
}

// Keep records the finding, and then removes the mark if its question is answered. A failure is only logged: the mark
// stays, and the next Examine gives the same result.
func (r AbandonedResult) Keep(ctx context.Context, log *slog.Logger) {
	var err error
	if r.Finding != nil {
		err = finding.Open(ctx, r.data, nil).Add(ctx, *r.Finding)
	}
	if err == nil && (r.Finding != nil || r.isClosed) {
		err = durable.Remove(hints.UndrainedMark(r.data))
	}
	if err != nil {
		log.Info("cannot record what the promotion has left in the repository", "data", r.data, "err", err)
	}
}

// search looks for transactions after last. Its methods describe where they are; "": there are none.
type search struct {
	src      backend.Source
	log      *history.Log
	promoted *history.Entry
	last     filestorage.TID
}

func (s search) inIncrements(ctx context.Context, sight history.Sight) (string, error) {
	for _, e := range sight.Epochs {
		head := e.Head
		if e.Kind.Closes() {
			head = e.Before
		}
		if !catalog.IsEpochReplaced(e.Head.Epoch, s.promoted) || head.Compare(s.promoted.Previous.Name) <= 0 {
			continue
		}
		switch r, ok, err := s.log.NewestIncrement(ctx, head); {
		case err != nil:
			return "", err
		case !ok:
			return "the entries up to " + head.Path(), nil
		case r.Data.LastTID > s.last:
			return fmt.Sprintf("the increments up to %s (%s)", r.Data.File, node.TimeText(r.Data.LastTID)), nil
		}
	}
	return "", nil
}

func (s search) inJournals(ctx context.Context) (string, error) {
	if file, err := catalog.StaleJournal(ctx, s.src, s.promoted); file != "" || err != nil {
		return file, err
	}
	problems, err := repository.JournalProblems(ctx, s.src, *s.promoted.Previous)
	for _, p := range problems {
		of, err := history.ParseName(path.Base(p.File))
		if err == nil && catalog.IsEpochReplaced(of.Epoch, s.promoted) {
			return p.Err.Error(), nil
		}
	}
	return "", err
}
