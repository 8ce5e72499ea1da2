package standby

import (
	"context"
	"errors"
	"io/fs"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// plan is the dry run of a promotion: it takes the steps of the real run up to the first write to the log, and then
// rehearses the drain. It takes no lock, so a watch keeps running, and waits for no outage.
func (o PromoteOptions) plan(ctx context.Context) (res PromoteResult, err error) {
	p := o.newPromotion()
	s := p.s
	s.state.isDry = true
	p.OutageLimit = outagePause
	before, there, master, err := p.begin(ctx)
	if err != nil {
		return res, err
	}
	if !master {
		if err := p.refuseData(ctx, before); err != nil {
			return res, err
		}
		f, closer, err := filestorage.Open(p.Data)
		if err != nil {
			return res, err
		}
		defer closer.Close()
		s.local.file = f
	}

	p.limit(ctx, p.DrainLimit)
	defer func() { p.cancel() }()
	view, v, err := p.next(ctx)
	switch {
	case err != nil:
		return res, err
	case there && v.Rule == history.IsMaster && (p.seen.Known || before.Condition.Name != node.ConditionSuperseded):
		return p.copyLogs.repeated(o.Data, before, p.seen), nil
	case v.Step == history.RecordStandby && v.Error() != nil,
		(v.Step == history.Stop || v.Step == history.CopyPromoted) && p.mustStop(v, view):
		return res, Refusal(v, s.state.current)
	case !master && v.Rule != history.Assumed:
		if err := p.rehearseDrain(ctx, view, v); err != nil {
			return res, err
		}
		if err := (undoing{s}).mustHaveRollback(); err != nil {
			return res, err
		}
	}

	st, report := s.state.current, p.report(p.limited, v)
	report.Host, report.Boundary = st.Host, st.Applied.Boundary
	st.Promotion = &report
	res = promoted(o.Data, st)
	res.Applied, res.Unknown = s.applied, p.unknown
	res.Epoch = max(res.Epoch, view.Log.Line().At.Epoch) + 1
	if v.Rule == history.Assumed {
		res.Epoch = v.Entry.Epoch
	}
	return res, ctx.Err()
}

// rehearseDrain reads and verifies what the promotion would apply from the source after the verdict v.
func (p *promotion) rehearseDrain(ctx context.Context, view history.View, v history.Verdict) error {
	drain := openDrain{p.s}.run
	if v.Rule == history.Blind {
		if !p.isReadable(v) {
			return nil
		}
		drain = p.s.drainOpen
	} else if err := p.mayClose(view); err != nil {
		return err
	}

	for p.isDraining() {
		err := drain(p.limited)
		switch {
		case err == nil || ctx.Err() != nil:
			return ctx.Err()
		case p.limited.Err() != nil && p.needsSource():
			return p.refuseUnreadable(p.s.src, p.lateError())
		case p.limited.Err() != nil:
			p.without(p.lateError())
		default:
			if err := p.bear(history.Verdict{Step: history.ApplyNext}, err); err != nil {
				return err
			}
		}
	}
	return nil
}

// refuseData returns what the promotion would find wrong with the Data.fs of a standby.
func (p *promotion) refuseData(ctx context.Context, st node.State) error {
	if st.Applied.Position == 0 {
		return fault.New(fault.Gap, "a dry run needs a standby, and watch has applied nothing to %s", p.Data).
			Keeping("nothing was changed").
			Remedy("on a new host, make it a standby first: %s\nif this host is or was the master, see its role: %s",
				fault.Run("watch", "--once", "--data", p.Data, "--from", "REPOSITORY"),
				fault.Run("status", "--data", p.Data))
	}
	if err := st.Rejoin.Unfinished(p.Data); err != nil {
		return err
	}
	f, closer, err := filestorage.Open(p.Data)
	if err == nil {
		defer closer.Close()
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	_, err = comparison{data: p.Data, state: st, file: f, ownTail: p.NoDrain || p.s.hasBegun(ctx)}.sound(ctx)
	now, _, serr := node.ReadState(ctx, p.Data)
	if errors.Is(err, errUnproven) || now.Applied != st.Applied || st.Next == nil && now.Next != nil {
		return serr // a watch is writing
	}
	return err
}
