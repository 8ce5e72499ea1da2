package standby

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// A master ships to each target on its own, so any copy may have its newest commits. A promotion reads the log of each
// other copy once, and applies what they have before it closes the epoch. Until then the node is a standby that has
// followed another repository for a moment, and a crash leaves what it leaves of a watch. Nothing is written to those
// copies: they get the promotion with the first shipment, and a mark has them examined until then: see abandoned.go.

// Copy is a repository or a target of the database, other than PromoteOptions.Source.
type Copy struct {
	Name  string
	Place backend.Place
	Err   error // why there is no Place
	// IsOwn: this node backs up into it when it is the master. It may be missing, empty or of a former history.
	IsOwn bool
}

// UnknownCopy is a copy that may have transactions which a promotion has not applied.
type UnknownCopy struct {
	Copy    string `json:"copy"`
	Problem string `json:"problem"`
}

// surveyedCopy is a copy with the end of its log.
type surveyedCopy struct {
	Copy
	verdict history.Verdict // of a watch that would follow it
	head    history.Ref
	// isRedundant: its last entries cannot be applied, and the node has their transactions from a journal.
	isRedundant bool
}

// survey reads the logs of the other copies, all at once. It returns those that have the history of this node, the
// shortest log first, and records the others as unknown.
func (p *promotion) survey(ctx context.Context) (found []surveyedCopy) {
	limit := min(p.DrainLimit, answerLimit) // for each answer
	ctx, cancel := context.WithTimeout(ctx, max(limit, p.timeLeft()/2))
	defer cancel()

	st := p.s.state.current
	st.Promoting = nil
	all := make([]surveyedCopy, len(p.Copies))
	var wg sync.WaitGroup
	for i, c := range p.Copies {
		wg.Go(func() { all[i] = surveyCopy(ctx, c, st, limit) })
	}
	wg.Wait()

	for _, c := range all {
		if c.Err != nil {
			p.recordUnknown(c.Name, c.Err)
		} else if c.head != (history.Ref{}) {
			found = append(found, c)
			p.epochs[c.Name] = c.head.Epoch
		}
	}
	slices.SortStableFunc(found, func(a, b surveyedCopy) int { return a.head.Compare(b.head.Name) })
	return found
}

// surveyCopy reads the log of a copy for a node in the state st. Without an error and a head, the copy is of no use.
func surveyCopy(ctx context.Context, c Copy, st node.State, limit time.Duration) surveyedCopy {
	s := surveyedCopy{Copy: c}
	if c.Err != nil {
		return s
	}

	src := catalog.ShortLog(backend.Answering(c.Place, backend.Limits{Read: limit}), catalog.EndsOf(st.Line()))
	var sight history.Sight
	s.verdict, sight = Look(ctx, src, st)
	head, rule := sight.Line().At, s.verdict.Rule
	isOtherHistory := rule == history.Foreign || rule == history.TwoHistories ||
		rule == history.Parted && head.Epoch <= st.Epoch()
	switch {
	case c.IsOwn && (errors.Is(sight.Err, fault.Absent) || sight.Known && len(sight.Epochs) == 0 || isOtherHistory):
	case sight.Err != nil && ctx.Err() != nil:
		s.Err = errors.New("its log could not be read within --drain-limit")
	case sight.Err != nil:
		s.Err = sight.Err
	case len(sight.Epochs) == 0:
		s.Err = errors.New("it has no backups: is it mounted?")
	case isOtherHistory:
		s.Err = s.verdict.Error()
	default:
		s.head = head
	}
	return s
}

func (p *promotion) recordUnknown(name string, why error) {
	p.unknown = append(p.unknown, UnknownCopy{Copy: name, Problem: why.Error()})
	p.Log.Warn("cannot determine whether another copy has later transactions", "target", name, "err", why,
		"next", "make that copy readable: after the promotion, check reports such transactions")
}

// chooseCopies determines the copies that a standby applies, which are those with the latest epoch. seen is the log
// of the source. If only another copy has that epoch, it becomes the source: the old one would begin the epoch again.
func (p *promotion) chooseCopies(ctx context.Context, seen history.Sight) error {
	p.copies = p.survey(ctx)
	if len(p.copies) == 0 {
		return nil
	}

	known := max(p.s.state.current.Epoch(), seen.Line().At.Epoch)
	for _, zero := range p.s.state.current.Zeros { // after a rejoin, the node knows an epoch that it has not applied
		known = max(known, zero.Epoch)
	}
	latest := p.copies[len(p.copies)-1]
	epoch := max(known, latest.head.Epoch)
	p.copies = slices.DeleteFunc(p.copies, func(c surveyedCopy) bool { return c.head.Epoch < epoch })

	p.noteRollbacks(ctx)

	isSourceRead := len(seen.Epochs) > 0
	switch sealed := backend.RequireUnsealed(latest.Place); {
	case len(p.copies) == 0, seen.Line().At.Epoch == epoch, !isSourceRead && epoch == known:
		return nil
	case sealed != nil:
		return fault.New(fault.Refused, "only %s has the promotion to epoch %d", latest.Name, epoch).
			Because(sealed).Keeping("nothing was promoted, and no server was started").
			Remedy("if the master of that epoch is lost, give the path of recovery.key with --key")
	case !isSourceRead && latest.verdict.Step == history.Stop:
		return Refusal(latest.verdict, p.s.state.current)
	case !isSourceRead:
		return nil
	}

	p.Log.Warn("another copy has a later promotion: continuing with that copy", "repository", p.s.src,
		"target", latest.Name)
	p.Source = latest.Place
	p.copies = p.copies[:len(p.copies)-1]
	*p.s = *reading(p.s, latest.Place)
	return nil
}

// noteRollbacks looks for a rollback in each copy that is applied. It works with writer.key, too.
func (p *promotion) noteRollbacks(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, min(p.DrainLimit, answerLimit))
	defer cancel()
	for _, c := range p.copies {
		p.s.state.noteRollback(ctx, repository.ReadLog(backend.Answering(c.Place, backend.Limits{})), c.head)
	}
}

// markCopies records that the other copies may get transactions of the old master until they have the promotion.
func (p *promotion) markCopies(ctx context.Context) error {
	if p.DryRun || !slices.ContainsFunc(p.Copies, func(c Copy) bool { return !c.IsOwn }) {
		return nil
	}
	if !p.isSurveyed {
		for _, c := range p.readCopyLogs(ctx, p.s.state.current.Line()) {
			p.epochs[c.Name] = c.sight.Line().At.Epoch
		}
	}
	err := updateMark(p.Data, func(m *mark) {
		for _, c := range p.Copies {
			if !c.IsOwn {
				m.add(c.Name, p.epochs[c.Name])
			}
		}
	})
	if err != nil {
		return p.s.state.unwritable(err)
	}
	return nil
}

// drainCopies applies what the other copies have. The source comes first if it can be read: it is usually the nearest.
// One copy may have the increment that is damaged in another, so all are asked again after any progress.
func (p *promotion) drainCopies(ctx context.Context, isSourceRead bool) error {
	limited, cancel := context.WithTimeout(ctx, p.timeLeft())
	defer cancel()

	failures := make([]error, len(p.copies))
	for p.isAnyCopyAhead(limited) {
		before := p.s.state.current.Applied
		if isSourceRead { // run deals with a failure of the source when it meets it again
			if err := p.drainCopy(limited, p.Source); isFailureOfNode(limited, err) {
				return err
			}
		}
		for i, c := range p.copies {
			if failures[i] = p.drainCopy(limited, c.Place); isFailureOfNode(limited, failures[i]) {
				return failures[i]
			}
		}
		if p.s.state.current.Applied == before || errors.Join(failures...) == nil {
			break
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return p.recordFailures(ctx, failures)
}

// recordFailures records what the node is missing because of the results of drainCopy.
func (p *promotion) recordFailures(ctx context.Context, failures []error) error {
	ctx, cancel := context.WithTimeout(ctx, min(p.DrainLimit, answerLimit))
	defer cancel()
	for i, c := range p.copies {
		if failures[i] == nil {
			continue
		}
		isAhead, err := p.isAhead(ctx, c)
		isInterrupted := failureOf(failures[i]) == outage || errors.Is(failures[i], context.DeadlineExceeded)
		switch {
		case err != nil:
			p.recordUnknown(c.Name, cmp.Or(failures[i], err))
		case isAhead && p.MustRead && (isInterrupted || errors.Is(failures[i], backend.ErrSealed)):
			return p.refuseUnreadable(c.Name, failures[i])
		case isAhead:
			why := fault.New(nil, "%s has later transactions that cannot be applied", c.Name).Because(failures[i])
			p.Log.Warn("the promotion continues without the data that could not be applied", "data", p.Data,
				"err", why)
			p.missing = append(p.missing, node.Missing{Why: why.Error()})
		default:
			p.copies[i].isRedundant = true
		}
	}
	return nil
}

// isFailureOfNode reports whether an error of drainCopy is about Data.fs, so that no other copy helps.
func isFailureOfNode(ctx context.Context, err error) bool {
	_, isOfCopy := errors.AsType[*unusableError](err)
	return err != nil && !isOfCopy && ctx.Err() == nil
}

// isAnyCopyAhead reports whether another copy may have something to apply.
func (p *promotion) isAnyCopyAhead(ctx context.Context) bool {
	return slices.ContainsFunc(p.copies, func(c surveyedCopy) bool {
		isAhead, err := p.isAhead(ctx, c)
		return isAhead || err != nil || c.head.Compare(p.s.state.current.Applied.Entry.Name) > 0
	})
}

// isAhead reports whether a copy has an entry or a commit after those of this node. It works with writer.key, too.
func (p *promotion) isAhead(ctx context.Context, c surveyedCopy) (bool, error) {
	at, src := p.s.state.current.Applied, backend.Answering(c.Place, backend.Limits{})
	if c.head.Compare(at.Entry.Name) > 0 {
		r, ok, err := repository.ReadLog(src).NewestIncrement(ctx, c.head)
		isHere := ok && r.Data.Boundary == at.Boundary.Boundary && r.Epoch == at.Entry.Epoch // from a journal
		if err != nil || !isHere {
			return true, nil
		}
	}

	// A live backup continues the journal of the entry before, until the next one has begun.
	for _, number := range []int64{c.head.Number, max(0, c.head.Number-1)} {
		last, err := repository.LastInJournal(ctx, src, history.Name{Epoch: c.head.Epoch, Number: number})
		if err != nil || last > at.LastTID {
			return err == nil, err
		}
	}
	return false, nil
}

// drainCopy applies what one repository has, and leaves its epoch open.
func (p *promotion) drainCopy(ctx context.Context, place backend.Place) error {
	if err := backend.RequireUnsealed(place); err != nil {
		return &unusableError{err}
	}
	s := reading(p.s, place)
	err := openDrain{s}.run(ctx)
	p.s.applied = s.applied
	p.s.blobs.lacking = s.blobs.lacking
	if err == nil && s.undrained != nil {
		return &unusableError{s.undrained}
	}
	return err
}

// reading returns a follower of the same Data.fs that has another source.
func reading(s *follower, place backend.Place) *follower {
	other := newFollower(followerOptions{data: s.data, src: place, version: s.version, observer: s.observer,
		logger: s.logger, now: s.now, queueSize: s.queueSize, blobs: s.blobs.options, promoting: s.promoting,
		givesUp: s.givesUp, ignoresLater: s.ignoresLater, patience: s.patience})
	other.state = s.state
	other.local = s.local
	other.index = s.index
	other.applied = s.applied
	other.blobs.lacking = s.blobs.lacking
	return other
}

// openDrain applies a repository whose epoch is not closed for this promotion.
type openDrain struct{ *follower }

// run applies the entries of the source that continue this node's history, and then its journal.
func (s openDrain) run(ctx context.Context) error {
	for {
		sight := s.source.look(ctx, &s.state.current)
		if sight.Err != nil {
			return unreadable(ctx, sight.Err)
		}
		view := s.view(ctx, sight)
		view.Node.Promotion = ""
		v, before := history.Judge(history.Watch, view), s.state.current.Applied.Entry

		switch {
		case v.Step == history.ApplyNext || v.Step == history.ApplyFull:
			if err := s.step(ctx, v, sight); err != nil || s.state.current.Applied.Entry == before {
				return err
			}
		case v.Rule == history.Gap:
			return &unusableError{v.Error()}
		case sight.Line().At == before:
			return s.drainJournal(ctx)
		case v.Rule == history.StaleSource && v.Entry.Epoch == before.Epoch:
			return s.drainEarlierJournal(ctx, sight.Line().At)
		default:
			return nil
		}
	}
}

// drainEarlierJournal applies the journal of a source whose log ends before the applied entry: a live backup continues
// a journal while the next increment is on its way. The journal must have the last transaction of Data.fs, and that
// must not be the end of a full backup, which may be a rollback.
func (s openDrain) drainEarlierJournal(ctx context.Context, head history.Ref) error {
	at := s.state.current.Applied
	inc, err := journalAfter(ctx, s.source.log, s.src, head)
	switch {
	case err != nil || at.Whole || inc.Start >= at.Position || inc.After(at.Boundary.Boundary) == 0:
		return err
	case s.state.isDry:
		return rehearsal(s).journalTo(inc, inc.End)
	}
	return s.applyAgain(ctx, inc)
}

// reportFurthest adds the master's last increment to a report, and those that are not applied, from the copy whose log
// ends last. last is the end of the log of the source, zero if that was not read.
func (p *promotion) reportFurthest(ctx context.Context, last history.Ref, r *node.PromotionReport) {
	furthest := p
	for _, c := range p.copies {
		if !c.isRedundant && c.head.Compare(last.Name) > 0 {
			furthest, last = &promotion{PromoteOptions: p.PromoteOptions, s: reading(p.s, c.Place)}, c.head
			furthest.s.source.log = repository.ReadLog(furthest.s.src)
		}
	}
	if last != (history.Ref{}) {
		furthest.lookBack(ctx, last, r)
	}
}
