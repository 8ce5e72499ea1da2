package standby

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// plan is the dry run of a promotion. It takes no lock, so a watch keeps running, and waits for no outage.
func (o PromoteOptions) plan(ctx context.Context) (res PromoteResult, err error) {
	p := o.newPromotion()
	s := p.s
	p.OutageLimit = outagePause
	before, there, master, err := p.begin(ctx)
	if err != nil {
		return res, err
	}
	if !master {
		if err := p.refuseData(ctx, before); err != nil {
			return res, err
		}
	}
	p.limit(ctx, p.DrainLimit)
	defer p.cancel()
	view, err := p.look(ctx)
	v := p.judge(view)
	if err := cmp.Or(ctx.Err(), err, p.refuse(view, v)); err != nil {
		return res, err
	}
	switch {
	case there && v.Rule == history.IsMaster && (p.seen.Known || before.Condition.Name != node.ConditionSuperseded):
		return already(o.Data, before), nil
	case v.Step == history.RecordStandby && v.Error() != nil,
		(v.Step == history.Stop || v.Step == history.CopyPromoted) && p.mustStop(v, view):
		return res, Refusal(v, s.state.current)
	}
	res = promoted(o.Data, s.state.current)
	res.PromotionReport = node.PromotionReport{Host: s.state.current.Host}
	res.Epoch = max(res.Epoch, view.Log.Line().At.Epoch) + 1
	if v.Rule == history.Assumed {
		res.Epoch = v.Entry.Epoch
	}
	if v.Rule == history.Blind {
		res.Undelivered = p.whyBlind(v).Error()
	} else if !master && v.Rule != history.Assumed {
		if err := p.planDrain(p.limited, &res); err != nil {
			return PromoteResult{}, err
		}
	}
	return res, ctx.Err()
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

// planDrain reads and verifies what the promotion would apply, and moves the result to its end.
func (p *promotion) planDrain(ctx context.Context, res *PromoteResult) error {
	s, last := p.s, end(p.seen, "")
	if !p.NoDrain {
		if err := p.leadsOn(ctx, p.seen); err != nil {
			return err
		}
	}
	p.lookBack(ctx, last, &res.PromotionReport)
	var err error
	for !p.NoDrain && len(res.Missing) > 0 {
		next := res.Missing[0]
		if err = p.verifyPending(ctx, next); err != nil {
			break
		}
		if next.LastTID >= res.LastTID {
			res.Boundary = next.Boundary
		}
		res.Missing = res.Missing[1:]
		res.Unapplied--
		res.Applied++
	}
	if err == nil && !p.NoDrain {
		var inc repository.Increment
		if inc, err = journalAfter(ctx, s.source.log, s.src, last); !inc.Empty() && inc.End > res.Position {
			res.Boundary.Boundary = history.Boundary{Position: inc.End, LastTID: inc.LastJournalTID()}
		}
		s.state.current.Applied.Entry = last
		err = cmp.Or(err, s.journals.lostInJournal(ctx, s.state.current.Applied))
	}
	if err != nil {
		if ctx.Err() == nil && failureOf(err) == rejected {
			return p.refuseUnread(err)
		}
		res.Missing = slices.Insert(res.Missing, 0, node.Missing{Why: err.Error()})
	}
	res.LastTime = res.LastTID.Time()
	if res.Applied == 0 { // the promotion compares before it applies increments
		s.state.current.Applied.LastTID = res.LastTID
	}
	return p.compareOthers()
}

// verifyPending reads an increment that lookBack has listed.
func (p *promotion) verifyPending(ctx context.Context, m node.Missing) error {
	if m.Entry == (history.Ref{}) { // Increment is the entry that could not be read
		_, err := backend.ReadSmall(ctx, p.s.src, m.Increment, history.MaxEntry)
		return cmp.Or(err, error(fault.New(fault.Corrupt, "%s", m.Why)))
	}
	r, err := p.s.source.read(ctx, m.Entry.Name)
	if err != nil {
		return err
	}
	inc, err := repository.IncrementOf(r)
	if err != nil {
		return err
	}
	return segmentOf(ctx, p.s.src, inc).checkAlone(ctx, filestorage.NewChecker(inc.File, inc.Start), io.Discard)
}
