package standby

import (
	"context"
	"fmt"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// mayClose returns the refusals that must come before the epoch is closed.
func (p *promotion) mayClose(view history.View) error {
	p.compared = true
	if err := p.compareOthers(); err != nil || p.s.noDrain {
		return err
	}
	return p.leadsOn(p.limited, view.Log)
}

// compareOthers warns when another standby has transactions that this one cannot get, as a journal may have brought it
// more. With MostAdvanced it refuses.
func (p *promotion) compareOthers() error {
	s := p.s
	if !s.noDrain {
		if _, err := s.applyJournal(p.limited); err != nil {
			s.logger.Info("the journal cannot be read", "data", s.data, "err", err)
		}
	}
	statuses, problems, err := repository.ReadStandbyStatuses(p.limited, s.src)
	if later := repository.FirstLater(problems); later != nil {
		if p.MostAdvanced {
			return fault.New(fault.Refused, "cannot read the position of another standby").Because(later).
				Keeping("nothing was promoted").
				Remedy("%s\nif no other standby has later transactions, promote without --most-advanced",
					fault.NextStep(later))
		}
		s.logger.Warn("cannot read the position of another standby", "repository", s.src, "err", later)
	}
	if err != nil {
		if p.MostAdvanced {
			return fault.New(fault.Refused, "cannot read the positions of the other standbys").Because(err).
				Keeping("nothing was promoted").
				Remedy("if no other standby has later transactions, promote without --most-advanced")
		}
		s.logger.Info("cannot read the positions of the other standbys", "repository", s.src, "err", err)
	}
	own, full := s.state.current.Applied.LastTID, appliedFull(p.limited, s.source.log, s.state.current)
	if zeros := s.state.current.Led(); len(zeros) > 0 {
		if z := zeros[len(zeros)-1]; z.Kind == history.Promoted && z.Promotion.Boundary.LastTID > own &&
			!isReplacedBy(full, z.Ref(), z.Promotion.Boundary.LastTID) {
			why := fmt.Sprintf("%s was promoted with transactions up to %s, and no increment or journal here "+
				"contains them", z.Host, node.TimeText(z.Promotion.Boundary.LastTID))
			p.missing = append(p.missing, node.Missing{Why: why})
			statuses = append(statuses, repository.StandbyStatus{Node: z.Node, Host: z.Host, Data: z.Path,
				Lineage: z.Lineage, Boundary: repository.Boundary{Boundary: *z.Promotion.Boundary}})
		}
	}
	for _, o := range statuses {
		if o.Node == s.state.current.Node || o.Lineage != s.state.current.Lineage || o.LastTID <= own ||
			isReplacedBy(full, o.Entry, o.LastTID) {
			continue
		}
		more := fault.New(fault.Refused, "%s on %s has transactions up to %s, and this node up to %s", o.Data, o.Host,
			node.TimeText(o.LastTID), node.TimeText(own)).
			Keeping("nothing was promoted").
			Remedy("promote the node on %s instead\n"+
				"if that node is lost, promote this node without --most-advanced, which gives up the later "+
				"transactions", history.Printable(o.Host))
		if p.MostAdvanced {
			return more
		}
		s.logger.Warn("another node has later transactions", "data", s.data, "standby", o.Host, "err", more,
			"next", "see the last transaction in the result: the promotion may still get them from the repository")
	}
	return nil
}

// appliedFull returns the entry of the full backup that the applied entry continues; nil if that cannot be read.
func appliedFull(ctx context.Context, log *history.Log, st node.State) *history.Entry {
	newest, ok, err := log.NewestIncrement(ctx, st.Applied.Entry)
	if err != nil || !ok {
		return nil
	}
	full, _, _ := log.FullOf(ctx, newest)
	return full.Entry
}

// isReplacedBy reports whether a full backup, which may be nil, came after the entry and the last transaction of a
// node. The full may still end earlier: a pack removes transactions without records. A commit after the full's
// time is not replaced: it may be from the journal of the entry before.
func isReplacedBy(full *history.Entry, entry history.Ref, last filestorage.TID) bool {
	return full != nil && entry != (history.Ref{}) && entry.Compare(full.Name) < 0 &&
		!last.Time().Truncate(time.Second).After(full.Created)
}

// leadsOn reports an error if one of the promotions that are not applied yet left behind what this node has.
func (p *promotion) leadsOn(ctx context.Context, sight history.Sight) error {
	zeros, err := p.s.source.log.Zeros(ctx, sight.Line().At)
	if err != nil {
		return nil // the next step finds out
	}
	for _, z := range zeros {
		if z.Kind == history.Promoted && z.Epoch > p.s.state.current.Applied.Entry.Epoch {
			if err := p.s.local.hasNoMoreThan(z); err != nil {
				return err
			}
		}
	}
	return nil
}
