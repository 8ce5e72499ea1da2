package handover

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// choose finds the standby that takes over.
func (h *handover) choose(ctx context.Context) (repository.StandbyStatus, error) {
	if err := h.stillMaster(ctx); err != nil {
		return repository.StandbyStatus{}, err
	}
	for _, src := range []backend.Source{h.Repository, h.Place} {
		if err := repository.RefuseLaterJournals(ctx, src, h.master.Applied.Entry.Name); err != nil {
			return repository.StandbyStatus{}, err
		}
	}
	statuses, problems, err := repository.ReadStandbyStatuses(ctx, h.Place)
	if err != nil {
		return repository.StandbyStatus{}, err
	}
	var willing []repository.StandbyStatus
	var ready, others []string
	for _, p := range problems {
		others = append(others, p.Error())
	}
	next := "check on the standby that it is current, and that watch --accept-handover runs: zodbrepl status"
	for _, a := range statuses {
		why := ""
		switch {
		case a.Lineage != h.master.Lineage:
			why = "follows another database"
		case a.Role != string(node.Standby):
			why = "is not a standby (role " + a.Role + ")"
		case a.Condition != node.ConditionCurrent:
			why = "is not current (condition " + a.Condition + ")"
		case declines(a):
			why = "cannot take over: " + a.Message
		case a.Acceptance == "":
			why = "does not accept a handover (its watch was not started with --accept-handover)"
			next = "on that standby, set accept-handover: true (or --accept-handover); without the service, " +
				"also restart watch"
		case h.Standby != "" && a.Host != h.Standby && a.Host+":"+a.Data != h.Standby:
			why = "is not the host given with --standby"
			next = "to hand over to the ready standby, give --standby " + fault.Quote(history.Printable(a.Host))
		default:
			willing, ready = append(willing, a), append(ready, a.Host+":"+a.Data)
			continue
		}
		others = append(others, fmt.Sprintf("%s on %s %s", a.Data, a.Host, why))
	}
	if len(willing) == 1 {
		return willing[0], nil
	}
	if len(willing) > 1 {
		return repository.StandbyStatus{}, fault.New(fault.Gap, "%d standbys at %s are ready to take over",
			len(willing), h.Place).Because(errors.New(strings.Join(ready, ", "))).Keeping("nothing was handed over").
			Remedy("choose one with --standby HOST, or HOST:DATA.FS")
	}
	which := ""
	if h.Standby != "" {
		which = fmt.Sprintf(" named %q", h.Standby)
	}
	e := fault.New(fault.Gap, "no standby%s at %s is ready to take over", which, h.Place).
		Keeping("nothing was handed over")
	if len(others) > 0 {
		e = e.Because(errors.New(strings.Join(others, "; ")))
	}
	return repository.StandbyStatus{},
		e.Remedy("%s", fault.UnlessLater(repository.FirstLater(problems), fault.Text(next)))
}

// declines reports whether a standby would accept a handover, but for a fault. Its Message has that fault.
func declines(a repository.StandbyStatus) bool {
	return a.Acceptance == "" && a.Condition == node.ConditionCurrent && a.Message != ""
}

// refuseLocked returns the refusal while another process has the lock of Data.fs. That of a dry run also reports
// whether a standby is ready, so that this is known before the server is stopped.
func (h *handover) refuseLocked(ctx context.Context, busy error) error {
	what, next := "", fault.Text("stop the ZEO server of this host and keep it stopped, then run handover again")
	if h.DryRun {
		res, err := h.rehearse(ctx)
		if what = res.Successor + " would take over, but the server still runs"; err != nil {
			what = fmt.Sprintf("the handover would FAIL: %v; also", err)
			next = fault.Stepf("leave the ZEO server running until this is corrected\n%s", fault.Advice(err))
		} else {
			next = fault.Stepf("%s\na dry run cannot see whether watch is still running on %s: check that first",
				next, res.Successor)
		}
	}
	return fault.New(nil, "%s", what).Because(node.LockRefusal(ctx, h.Data, busy)).Remedy("%s", next)
}

// rehearse reports the plan of a handover.
func (h *handover) rehearse(ctx context.Context) (Result, error) {
	if h.offer.Entry != nil {
		return h.result(Possible), nil
	}
	f, isLeftOut := finding.Open(ctx, "", h.Repository).Get(finding.BlobsLeftOut)
	if isLeftOut && h.Blobs.Directory == "" && !h.Blobs.None {
		return Result{}, withoutBlobs(f.Err())
	}
	a, err := h.choose(ctx)
	if err != nil {
		return Result{}, err
	}
	ext, _, err := h.committed(ctx)
	if err != nil {
		return Result{}, err
	}
	res := h.result(Possible)
	res.Successor = a.Host
	res.Boundary = repository.Boundary{}
	res.Position, res.LastTID, res.LastTime = ext.End, ext.Last, ext.Last.Time()
	return res, nil
}
