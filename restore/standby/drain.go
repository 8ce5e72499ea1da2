package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/legacy"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// promotion is one run of Promote. It asks the judge and does each step, as a watch does, but what cannot be
// applied or written in time is recorded, and done without. drain_failures.go decides on what cannot be read.
type promotion struct {
	PromoteOptions
	s        *follower
	offering bool  // this node is a master that has offered its role, at a place that may be lost
	barred   error // why this master must not go on as it is; nil: it may, or it is a standby

	copyLogs copyLogs         // read by a master
	rival    *history.Verdict // of a copy in which another host has replaced this master; nil: none

	limited context.Context // of all that needs the source
	cancel  context.CancelFunc
	late    bool                 // the source has used up DrainLimit
	spent   time.Duration        // of DrainLimit, before run
	attempt time.Time            // when the last look began
	waited  time.Duration        // of OutageLimit
	reread  *repository.Boundary // where a failed read was repeated last

	isSurveyed       bool           // the logs of the other copies were read
	areCopiesDrained bool           // or there is nothing to apply
	copies           []surveyedCopy // that are applied, the shortest log first
	unknown          []UnknownCopy
	epochs           map[string]int // the newest of each other copy that was read, by its name

	compared    bool // with the other standbys
	drainedOpen bool
	failures    int           // of writing to the log
	stopped     history.Rule  // the verdict that ended it
	blind       error         // why the log is taken for one that cannot be read; nil: it is asked
	seen        history.Sight // the last that was read

	missing  []node.Missing // why something may be missing
	problems fault.Tracker  // that were logged
}

// maxMissing bounds the increments and the tids that a promotion records.
const maxMissing = 1000

// answerLimit is how long the log may take to take the promotion once DrainLimit is over.
const answerLimit = 10 * time.Second

// run does the steps of the promotion. Its crash points are those of succession.go.
func (p *promotion) run(ctx context.Context) error {
	p.limit(ctx, p.DrainLimit-p.spent)
	defer func() { p.cancel() }()
	for {
		view, v, err := p.next(ctx)
		if err != nil {
			return err
		}
		if v.Step == history.CreateClosed { // before the state has the promotion
			if why := p.s.publisher.cannotDecide(p.limited, !p.compared); why != nil {
				return p.s.publisher.refuseDeciding(why)
			}
		}
		switch v.Step {
		case history.Stop, history.CopyPromoted:
			if p.mustStop(v, view) {
				p.stopped = v.Rule
				return Refusal(v, p.s.state.current)
			}
			p.without(v.Error())
		case history.RecordPromoted:
			if done, err := p.record(ctx, v); done || err != nil {
				return err
			}
		case history.RecordStandby:
			if err := p.s.recordStandby(ctx, v); err != nil || v.Error() != nil {
				return errors.Join(v.Error(), err)
			}
		default:
			if v.Step == history.CreateClosed && !p.compared { // the last moment to leave it to another standby
				if err := p.mayClose(view); err != nil {
					return err
				}
			}
			if err := p.s.step(p.limited, v, view.Log); err != nil {
				if ctx.Err() != nil {
					return ctx.Err()
				}
				if err := p.bear(v, err); err != nil {
					return err
				}
			}
		}
	}
}

// next returns the verdict for the next step, or a refusal. Before the first step that changes the role or a log, it
// applies what the other copies have. A dry run takes the same way.
func (p *promotion) next(ctx context.Context) (view history.View, v history.Verdict, err error) {
	for isChanged := true; isChanged && err == nil; {
		if view, v, err = p.ask(ctx); err != nil {
			break
		}
		if isChanged, err = p.useCopies(ctx, view, v); isChanged {
			p.limit(ctx, p.timeLeft())
		}
	}
	return view, v, cmp.Or(ctx.Err(), err)
}

// ask reads the log of the source, and returns the verdict, or a refusal that the verdict does not have by itself.
func (p *promotion) ask(ctx context.Context) (view history.View, v history.Verdict, err error) {
	for {
		if p.limited.Err() != nil && ctx.Err() == nil && !p.late {
			if p.needsSource() {
				return view, v, p.refuseUnreadable(p.s.src, p.lateError())
			}
			p.late = true
			p.without(p.lateError())
			p.limit(ctx, min(p.DrainLimit, answerLimit))
		}
		view, err = p.look(ctx)
		if ctx.Err() != nil {
			return view, v, ctx.Err()
		}
		if p.limited.Err() == nil || p.late {
			v = p.judge(view)
			return view, v, cmp.Or(err, p.refuse(view, v))
		}
	}
}

func (p *promotion) lateError() error {
	return fmt.Errorf("%s could not be read completely within %s", p.s.src, p.DrainLimit)
}

// useCopies does the next of the two steps with the other copies, and reports whether the judge must be asked again.
func (p *promotion) useCopies(ctx context.Context, view history.View, v history.Verdict) (bool, error) {
	st := p.s.state.current
	if len(p.Copies) == 0 || view.Node.Role != history.Standby || view.Node.Taking || p.areCopiesDrained {
		return false, nil
	}
	if !p.isSurveyed && !p.NoDrain {
		p.isSurveyed = true
		return true, p.chooseCopies(ctx, view.Log)
	}

	isRefused := (v.Step == history.Stop || v.Step == history.CopyPromoted) && p.mustStop(v, view)
	if isRefused || v.Step == history.RecordStandby || st.Applied.Position == 0 {
		return false, nil
	}
	p.areCopiesDrained = true
	if err := p.markCopies(ctx); err != nil || p.NoDrain || st.Promoting != nil && st.Promoting.Entry != nil {
		return err == nil && p.NoDrain, err // with NoDrain, the logs of the copies may have used up the limit
	}
	return true, p.drainCopies(ctx, v.Rule != history.Blind && !p.s.noDrain)
}

// timeLeft returns the rest of DrainLimit. A repository that has used it up leaves the others some time.
func (p *promotion) timeLeft() time.Duration {
	deadline, _ := p.limited.Deadline()
	return max(time.Until(deadline), min(p.DrainLimit, answerLimit))
}

// limit bounds what needs the source from now on.
func (p *promotion) limit(ctx context.Context, d time.Duration) {
	if p.cancel != nil {
		p.cancel()
	}
	p.limited, p.cancel = context.WithTimeout(ctx, d)
}

// refuse returns the refusals that a verdict does not have by itself.
func (p *promotion) refuse(view history.View, v history.Verdict) error {
	// A file of a later format may have arrived since refuseLaterFiles.
	if err := cmp.Or(p.s.refuseLater(view.Log.Err), p.s.publisher.refuseKey(view.Log.Err)); err != nil {
		return err
	}
	if p.rival != nil && v.Rule != history.Superseded && v.Rule != history.LostRace { // else the source shows it, too
		p.stopped = p.rival.Rule
		return refuseRival(p.Data, *p.rival)
	}
	if p.barred != nil && (v.Rule == history.IsMaster || v.Rule == history.Blind) {
		return p.barred
	}
	if v.Rule == history.Blind && !p.isReadable(v) && p.needsSource() {
		return p.refuseUnreadable(p.s.src, p.whyBlind(v))
	}
	if p.MostAdvanced && !p.compared && v.Rule == history.Blind {
		return fault.New(fault.Refused, "cannot read the positions of the other standbys").
			Because(cmp.Or(v.Err, errors.New("no repository can be read"))).Keeping("nothing was promoted").
			Remedy("if no other standby has later transactions, promote without --most-advanced")
	}
	return nil
}

// look returns what the judge is asked with, and the refusal for a log that cannot be read.
func (p *promotion) look(ctx context.Context) (_ history.View, err error) {
	sight := history.Sight{Place: "(none was given)", Err: p.blind}
	if p.s.src != nil {
		sight.Place = p.s.src.String()
	}
	for again := p.s.src != nil && p.blind == nil; again; {
		p.attempt = time.Now()
		if sight = p.s.source.look(p.limited, &p.s.state.current); sight.Err == nil {
			p.seen = sight
			break
		}
		again, err = p.retries(p.limited, sight.Err)
		if !again && failureOf(sight.Err) == outage {
			p.blind = sight.Err // every further look would wait as long
		}
	}
	view := p.s.view(ctx, sight)
	view.Node.Offering = p.offering
	return view, err
}

// record does the next step towards the state of a master. It reports whether that was the last one.
func (p *promotion) record(ctx context.Context, v history.Verdict) (done bool, err error) {
	if v.Rule == history.Blind && p.isReadable(v) && p.isDraining() && !p.drainedOpen {
		if err := p.s.drainOpen(p.limited); err != nil {
			return false, cmp.Or(ctx.Err(), p.bear(v, err))
		}
		p.drainedOpen = true
	}
	err = p.s.recordPromoted(ctx, v, func() node.PromotionReport { return p.report(p.limited, v) })
	return p.s.state.current.Promoting == nil, err
}

// isReadable reports whether the source of a blind promotion can be read: its log is damaged, or cannot be written.
func (p *promotion) isReadable(v history.Verdict) bool {
	return errors.Is(v.Err, fault.Corrupt) || p.failures > 1 && !errors.Is(v.Err, fault.Unreachable)
}

// judge asks the judge.
func (p *promotion) judge(view history.View) history.Verdict {
	v := history.Judge(history.Promote, view)
	switch {
	case v.Rule == history.Superseded && p.s.state.current.Promoting != nil:
		if own := history.Judge(history.Rejoin, view); own.Rule == history.Assumed { // by this very promotion
			return own
		}
	case p.s.noDrain || view.Node.Role != history.Standby:
		return v
	case v.Rule == history.NothingApplied && p.Source != nil:
		return history.Judge(history.Watch, view)
	case v.Step == history.CreateClosed:
		return p.beforeClosing(v, view)
	}
	return v
}

// beforeClosing refuses to end an epoch for a node that is not on the timeline of the log. Where the log can be read
// and not written, it lets the node apply what there is. So it does before a migration, which may use up DrainLimit.
func (p *promotion) beforeClosing(v history.Verdict, view history.View) history.Verdict {
	view.Node.Promotion = ""
	f := history.Judge(history.Watch, view)
	applies := f.Step == history.ApplyNext || f.Step == history.ApplyFull
	if f.Rule == history.Diverged || applies && (p.failures > 0 || legacy.IsContinued(p.s.src)) {
		return f
	}
	return v
}

// mustStop reports whether a refusal is one of the promotion, not only of what is still to be applied. A node that is
// off the timeline of the log is promoted only with NoDrain.
func (p *promotion) mustStop(v history.Verdict, view history.View) bool {
	view.NoDrain = true
	without := history.Judge(history.Promote, view).Step
	return p.s.noDrain || v.Rule == history.Diverged || without == history.Stop || without == history.CopyPromoted
}

// bear returns nil for an error that the promotion does without.
func (p *promotion) bear(v history.Verdict, err error) error {
	var unusable *unusableError
	switch {
	case errors.Is(err, fault.LaterFormat) && !p.IgnoreLaterFormats:
		return p.s.refuseLater(err)
	case p.limited.Err() != nil && !p.late:
		return nil // run says so
	case p.limited.Err() == nil && !errors.As(err, &unusable):
		return err
	}
	isWrite := v.Step == history.CreateClosed || v.Step == history.CreateTaken ||
		v.Step == history.CreatePromoted && !p.isDraining()
	if !isWrite || errors.Is(err, fault.Unreachable) {
		if again, refusal := p.retries(p.limited, err); again || refusal != nil {
			return refusal
		}
	}
	if !isWrite && p.needsSource() && (failureOf(err) == outage || errors.Is(err, fault.Absent)) {
		return p.refuseUnreadable(p.s.src, err)
	}
	if !isWrite {
		p.without(err)
		return nil
	}
	// An answer may have been lost: the next look tells.
	if p.failures++; p.failures > 1 || p.limited.Err() != nil {
		p.blind = err
	}
	return nil
}

// without lets the promotion go on without what is not applied.
func (p *promotion) without(err error) {
	p.s.logger.Warn("the promotion continues without the data that could not be applied", "data", p.s.data, "err", err)
	p.missing = append(p.missing, node.Missing{Why: err.Error()})
	p.s.noDrain = true
}
