package handover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"zodbrepl/incremental"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore/node"
)

// withdrawLimit is how long the master tries to withdraw an offer.
const withdrawLimit = 15 * time.Second

// errWithdrawn is the reason for which an offer was withdrawn that is no failure.
var errWithdrawn = errors.New("the offer was withdrawn")

// handOver returns nil when a standby has taken the role. The offer of a run that died is withdrawn, unless it was
// taken: a server may have been started since.
func (h *handover) handOver(ctx context.Context) error {
	if h.offer.Entry != nil {
		if err := h.withdraw(ctx, errWithdrawn); !errors.Is(err, errWithdrawn) {
			return err
		}
	}
	if err := h.makeOffer(ctx); err != nil {
		return err
	}
	return h.await(ctx)
}

// makeOffer creates an offer in the log of the repository, behind the last backup. From then on no backup is made
// there.
func (h *handover) makeOffer(ctx context.Context) error {
	s, err := h.choose(ctx)
	if err != nil {
		return err
	}
	if h.Alone != nil && h.alone == nil {
		if h.alone, err = h.Alone(ctx); err != nil {
			return err
		}
	}
	if err := h.backUp(ctx); err != nil {
		return err
	}
	crashpoint.At(ctx, "backed up")
	if err := h.Ship(ctx); err != nil {
		return err
	}
	crashpoint.At(ctx, "shipped")
	// The standby takes the offer only when it has applied everything before, so it may lack the last backup now.
	at := h.master.Applied.Entry
	v := h.judge(ctx, history.Successor{Node: s.Node, Host: s.Host, Acceptance: s.Acceptance, At: at})
	if v.Step != history.CreateOffer {
		return incremental.Refusal(v)
	}
	e := h.master.NewEntry(history.Offered, at.Next(), at, h.Now(), h.Version)
	e.Offer = &history.Offer{Successor: s.Node, SuccessorHost: history.Printable(s.Host), Acceptance: s.Acceptance,
		Target: h.target()}
	r, won, err := repository.WriteLog(h.Repository, h.Log).Append(ctx, e)
	if err != nil {
		return err
	}
	if !won { // another entry came between
		return h.makeOffer(ctx)
	}
	h.offer = r
	crashpoint.At(ctx, "offered")
	return nil
}

// backUp backs up every committed transaction.
func (h *handover) backUp(ctx context.Context) error {
	res, err := h.BackUp(ctx)
	if err != nil {
		return err
	}
	if res.LeftOut != nil {
		return withoutBlobs(res.LeftOut)
	}
	if errors.Is(res.Damage, repository.ErrLargerBlob) { // the new master would serve only its beginning
		return fault.New(nil, "").Because(res.Damage).Keeping("nothing was handed over")
	}
	if res.Unasked && !res.AfterPack {
		h.Log.Warn("a new full backup was made", "increment", res.File, "reason", res.Reason)
	}
	m, err := node.OfMaster(ctx, h.Data, repository.ReadLog(h.Repository))
	h.master = m.State
	return err
}

// withoutBlobs is the refusal of a master whose blobs are not backed up: the new master would never get them.
func withoutBlobs(leftOut error) error {
	return fault.New(fault.Gap, "").Because(leftOut).Keeping("nothing was handed over").
		Remedy("give handover the blob directory with --blobs\nif another tool copies the blobs, give --no-blobs")
}

// judge asks whether the master may offer its role at the place to one of these standbys.
func (h *handover) judge(ctx context.Context, s ...history.Successor) history.Verdict {
	n := h.master.View(ctx, "")
	return history.Judge(history.Handover, history.View{Node: n, Successors: s,
		Log: repository.ReadLog(h.Place).Sight(ctx, n.Line, history.Hint{})})
}

// stillMaster returns nil when nobody else has become the master, as far as the place shows. What it lacks is still to
// be backed up and shipped.
func (h *handover) stillMaster(ctx context.Context) error {
	switch v := h.judge(ctx); v.Rule {
	case history.NoSuccessor, history.NotShipped, history.Emptied:
		return nil
	default:
		return incremental.Refusal(v)
	}
}

// await returns nil when the offer was taken. On timeout or cancellation it withdraws the offer; its error then
// reports that this node is the master as before, or that this is not known.
func (h *handover) await(ctx context.Context) error {
	var logged fault.Tracker
	for deadline := time.Now().Add(h.Wait); ; {
		r, err := h.outcome(ctx)
		switch {
		case r.Entry != nil:
			return h.settle(ctx, r, h.notTaken("the offer was withdrawn"))
		case ctx.Err() != nil:
			return h.withdraw(ctx, h.notTaken("stopped before the standby has taken over"))
		case !time.Now().Before(deadline):
			return h.withdraw(ctx, h.notTaken(fmt.Sprintf("the standby has not taken over within %v", h.Wait)))
		case err != nil && logged.IsNew("outcome", fault.IdentityOf(err)):
			h.Log.Warn("cannot determine the outcome of the offer; retrying", "target", h.Place, "err", err)
		}
		if err == nil {
			a, err := repository.ReadStandbyStatus(ctx, h.Place, h.offer.Offer.Successor)
			if err == nil && declines(a) {
				return h.withdraw(ctx, h.notTaken("the standby cannot take over: "+a.Message))
			}
		}
		_ = clock.Sleep(ctx, min(h.Poll, time.Until(deadline)))
	}
}

// outcome returns the entry that decides the offer at the place, and the zero Record when there is none yet: the one
// behind the offer, or the end of the epoch in its stead. It ships an offer that has not reached the place.
func (h *handover) outcome(ctx context.Context) (none history.Record, err error) {
	var failed error
	for shipped := false; ; shipped = true {
		log := repository.ReadLog(h.Place)
		for _, at := range []history.Ref{h.offer.Ref(), *h.offer.Previous} {
			r, err := log.Read(ctx, at.Next())
			switch {
			case errors.Is(err, fs.ErrNotExist):
				continue
			case err != nil:
				return none, err
			case *r.Previous != at:
				return none, h.elsewhere(at.Name)
			case r.Ref() == h.offer.Ref():
				return none, nil
			}
			return r, nil
		}
		// The place had everything before the offer. An empty mount point does not, and must not be filled.
		at, err := log.Read(ctx, h.offer.Previous.Name)
		switch {
		case errors.Is(err, fs.ErrNotExist), err == nil && at.Ref() != *h.offer.Previous:
			return none, h.elsewhere(h.offer.Previous.Name)
		case err != nil:
			return none, err
		case shipped:
			return none, cmp.Or(failed, h.elsewhere(h.offer.Name))
		}
		// It also fails when the standby was so fast that it is the master already: the next look finds that.
		if failed = h.Ship(ctx); failed == nil {
			crashpoint.At(ctx, "offer shipped")
		}
	}
}

func (h *handover) elsewhere(name history.Name) error {
	return fault.New(nil, "%s does not have the entry %s of this master", h.Place, name).
		Keeping("nothing was written there").Remedy("check that the target is mounted and is the right one")
}

// withdraw creates the entry behind the offer, unless another host was faster. It returns why when the offer is
// withdrawn then, and nil when it was taken.
func (h *handover) withdraw(ctx context.Context, why error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), withdrawLimit)
	defer cancel()
	r, err := h.outcome(ctx)
	if err == nil && r.Entry == nil {
		offer := h.offer.Ref()
		r, _, err = repository.WriteLog(h.Place, h.Log).Append(ctx,
			h.master.NewEntry(history.Withdrawn, offer.Next(), offer, h.Now(), h.Version))
	}
	if err != nil {
		return h.pending(err)
	}
	crashpoint.At(ctx, "withdrawn")
	return h.settle(ctx, r, why)
}

// settle copies the outcome of the offer into the log of the repository. It returns nil when the offer was taken, and
// withdrawn when it was not.
func (h *handover) settle(ctx context.Context, outcome history.Record, withdrawn error) error {
	if outcome.Kind != history.Taken {
		if err := h.stillMaster(ctx); err != nil { // a standby was promoted by hand
			return err
		}
	}
	// The place may be the repository, or a ship that runs meanwhile have been faster, with the same outcome.
	if _, _, err := repository.WriteLog(h.Repository, h.Log).Append(ctx, outcome.Entry); err != nil {
		return h.pending(err)
	}
	crashpoint.At(ctx, "copied")
	if outcome.Kind == history.Taken {
		return nil
	}
	return withdrawn
}

// pending is the error about an offer whose outcome is unknown.
func (h *handover) pending(err error) error {
	return fault.New(nil, "the handover to %s is under way: the standby may take over at any time",
		h.offer.Offer.SuccessorHost).
		Because(err).
		Keeping("Data.fs is unchanged; nothing is backed up until the handover is finished or withdrawn").
		Remedy("do NOT start ZEO here\n"+
			"to continue when %s is reachable, run zodbrepl handover again with the same options\n"+
			"to withdraw the offer when that target is reachable, add --cancel\n"+
			"if that target is permanently lost: %s", h.Place,
			fault.Run("promote", "--data", h.Data, "-r", h.Repository))
}

func (h *handover) notTaken(what string) error {
	return fault.New(nil, "no handover to %s: %s", h.offer.Offer.SuccessorHost, what).
		Keeping("this host is the master as before; start ZEO again").
		Remedy("on the standby, check zodbrepl status and that watch runs with --accept-handover; then run " +
			"handover again")
}
