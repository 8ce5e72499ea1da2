package standby

import (
	"context"
	"fmt"
	"log/slog"
	"path"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/catalog/branch"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// Abandoned transactions are those that a promotion has left in a copy of the database.
//
// Before the state records a promotion, a mark names the repositories that may have or get such transactions: the
// followed one, unless the promotion can show that it has applied everything, and all other copies, which the old
// master can still write. Each stays in the mark until FindAbandoned can read it: then it causes a finding, or is
// removed once nothing was left and the old master can add nothing.

// SuspectAbandoned records durably that the promotion of a Data.fs may leave transactions in the followed repository.
func SuspectAbandoned(data string) error {
	return updateMark(data, func(m *mark) { m.Followed = true })
}

// AbandonedResult is the outcome of FindAbandoned. The zero value changes nothing.
type AbandonedResult struct {
	Finding *finding.Finding // nil: no transaction is known to be left
	// Unread has the error of each repository whose log was read, but not its increments or its journals.
	Unread map[string]error

	data     string
	last     filestorage.TID // of the finding; 0: not known
	settled  []string        // the repositories that need no further examination
	followed string          // the name of the followed repository
}

// FindAbandoned compares repositories with the promotions that led to the Data.fs at the absolute path data. own is
// the repository that this host ships; it and followed may be nil. FindAbandoned reads only those in the mark, and
// changes nothing. The caller reports a log that cannot be read.
func FindAbandoned(ctx context.Context, data string, st node.State, own, followed backend.Source,
	others ...backend.Source) (res AbandonedResult) {
	m := readMark(data)
	if m.isEmpty() || st.Role != node.Promoted || st.Zeros[len(st.Zeros)-1].Kind != history.Promoted {
		return res
	}
	res = AbandonedResult{data: data, followed: nameInMark(st.Source), Unread: map[string]error{}}
	promoted := st.Zeros[len(st.Zeros)-1]

	var examined []string
	for i, src := range append([]backend.Source{followed}, others...) {
		if src == nil {
			continue
		}
		name := nameInMark(src.String())
		isMarked := m.has(name) || m.Followed && (i == 0 || name == res.followed)
		if !isMarked || slices.Contains(examined, name) {
			continue
		}
		examined = append(examined, name)

		had := m.Epochs[name]
		if !m.has(name) { // this node has got the earlier promotions from it
			had = promoted.Previous.Epoch
		} else if had == 0 && own != nil { // the promotion could not read it
			had = hints.OfTarget(ctx, own, src.String()).Takeover.FoundBy(promoted.Epoch)
		}
		if err := res.examine(ctx, src, st, had, m.Reported); err != nil {
			res.Unread[src.String()] = fault.New(nil,
				"cannot determine whether the promotion has left transactions in %s", src).Because(err)
		}
	}
	return res
}

// examine searches a repository with the last promotion, and with each earlier one that it did not have when it was
// marked: no other host could report what those have left there. had is its newest epoch at that time, 0 if unknown.
func (r *AbandonedResult) examine(ctx context.Context, src backend.Source, st node.State, had int,
	reported filestorage.TID) error {
	log := repository.ReadLog(src)
	sight := log.Sight(ctx, history.Line{}, history.Hint{})
	if sight.Lineage != st.Lineage {
		return nil
	}
	own, epoch := st.Zeros[len(st.Zeros)-1], sight.Line().At.Epoch
	isSettled := epoch >= own.Epoch
	if had == 0 && !isSettled { // afterwards, a shipment of this host may have delivered the earlier promotions
		had = epoch
	}

	for i, promoted := range slices.Backward(st.Zeros) {
		if promoted != own && (promoted.Kind != history.Promoted || promoted.Epoch <= had) {
			continue
		}
		if promoted != own && reported > st.Zeros[i+1].Promotion.Boundary.LastTID {
			reported = 0 // it is of a later loss, which does not include this one
		}
		s := search{src: src, log: log, promoted: promoted, isOwn: promoted == own,
			last: promoted.Promotion.Boundary.LastTID}
		left, err := s.run(ctx, sight)
		if err != nil {
			return err
		}

		isNew := left.where != "" && (left.last == 0 || left.last > reported)
		if isNew && (r.Finding == nil || left.last > r.last) {
			r.Finding, r.last = s.finding(r.data, left), left.last
		}
		isSettled = isSettled || isNew
	}
	if isSettled {
		r.settled = append(r.settled, nameInMark(src.String()))
	}
	return nil
}

// Keep records the finding, and then removes from the mark the repositories whose question is answered. A failure is
// only logged: the mark stays, and the next FindAbandoned gives the same result.
func (r AbandonedResult) Keep(ctx context.Context, log *slog.Logger) {
	var err error
	if r.Finding != nil {
		err = finding.Open(ctx, r.data, nil).Add(ctx, *r.Finding)
	}
	if err == nil && len(r.settled) > 0 {
		err = updateMark(r.data, func(m *mark) {
			m.Reported = max(m.Reported, r.last)
			m.Followed = m.Followed && !slices.Contains(r.settled, r.followed)
			for _, name := range r.settled {
				m.remove(name)
			}
		})
	}
	if err != nil {
		log.Info("cannot record what the promotion has left in the repository", "data", r.data, "err", err)
	}
}

// leftovers are the transactions that a promotion has left in one repository.
type leftovers struct {
	where string          // "": there are none
	last  filestorage.TID // 0: not known
}

// search looks for transactions after last. inIncrements and inJournals describe where they are; "": there are none.
type search struct {
	src      backend.Source
	log      *history.Log
	promoted *history.Entry
	isOwn    bool // it is the last promotion
	last     filestorage.TID
}

func (s search) run(ctx context.Context, sight history.Sight) (left leftovers, err error) {
	isClosed := sight.Line().At.Epoch >= s.promoted.Epoch

	if left.where, err = s.inIncrements(ctx, sight); left.where == "" && err == nil {
		left.where, err = s.inJournals(ctx)
	}
	if err != nil || left.where == "" && !isClosed {
		return left, err
	}

	// Only its branch shows the transactions of a journal that was set aside.
	ends, err := branch.Ends(ctx, s.src)
	for _, b := range ends {
		if catalog.IsEpochReplaced(b.Head.Epoch, s.promoted) && b.Last > max(s.last, left.last) && !s.isUndone(b) {
			left.last = b.Last
		}
	}
	if left.where != "" {
		return left, nil // the advice does without the tid
	}
	if left.last != 0 {
		left.where = fmt.Sprintf("a journal up to %s", node.TimeText(left.last))
	}
	return left, err
}

// isUndone reports whether the old master itself has gone on without a branch, before the promotion.
func (s search) isUndone(b branch.Branch) bool {
	return b.IsJournalAside && b.Head.Next().Compare(s.promoted.Previous.Name) < 0
}

func (s search) finding(data string, left leftovers) *finding.Finding {
	read := fault.Text("run zodbrepl rejoin on the old master")
	if left.last != 0 {
		read = fault.Stepf("%s, or else: %s", read,
			fault.Run("recover", "-r", s.src, "--at", left.last, "-o", "old.fs", "--blobs", "old-blobs"))
	}
	who := "this host"
	if !s.isOwn {
		who = fmt.Sprintf("%s, the master of epoch %d,", s.promoted.Host, s.promoted.Epoch)
	}
	return new(finding.New(finding.AbandonedTransactions, finding.Recent, data, fault.New(nil,
		"%s was promoted without transactions of the old master after %s (%s), which were sent to %s: %s",
		who, s.last, node.TimeText(s.last), s.src, left.where).
		Remedy("they cannot be applied any more; to save them in a file, %s\n"+
			"this loss stays an alert until you acknowledge it: %s",
			read, fault.Run("retire", finding.AbandonedTransactions, "--discard"))))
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
