package standby

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/restore/node"
)

// A master applies nothing from the other copies. Their logs show whether another host has replaced it, and whether
// its own promotion has arrived.

// readCopyLogs reads the log of each of Copies, all at once. That of a copy that cannot be read has no epochs.
func (p *promotion) readCopyLogs(ctx context.Context) []history.Sight {
	ctx, cancel := context.WithTimeout(ctx, p.DrainLimit)
	defer cancel()

	line, limits := p.s.state.current.Line(), backend.Limits{Read: min(p.DrainLimit, answerLimit)}
	logs := make([]history.Sight, len(p.Copies))
	var wg sync.WaitGroup
	for i, c := range p.Copies {
		if logs[i].Err = c.Err; c.Err != nil {
			continue
		}
		wg.Go(func() {
			src := catalog.ShortLog(backend.Answering(c.Place, limits), catalog.EndsOf(line))
			logs[i] = repository.ReadLog(src).Sight(ctx, line, history.Hint{})
		})
	}
	wg.Wait()
	return logs
}

// findRival returns the verdict of a copy in which another host was promoted after this master, or to the same epoch.
// It is nil if no copy that can be read shows that.
func (p *promotion) findRival(ctx context.Context) (rival *history.Verdict) {
	self := p.s.state.current.View(ctx, "")
	for i, log := range p.copyLogs {
		if log.Err != nil {
			p.Log.Info("cannot determine whether a copy has the promotion of another host",
				"target", p.Copies[i].Name, "err", log.Err)
		}
		if len(log.Epochs) == 0 {
			continue
		}
		newest := log.Epochs[len(log.Epochs)-1]
		isOwn := self.Promotion != "" && newest.Promotion == self.Promotion || hasEpochOf(log, p.s.state.current) &&
			newest.Head.Epoch == self.At.Epoch
		if isOwn || newest.Head.Epoch < self.At.Epoch {
			continue
		}
		switch v := history.Judge(history.Backup, history.View{Node: self, Log: log}); v.Rule {
		case history.Superseded:
			return &v
		case history.TwoHistories, history.Parted:
			rival = &v
		}
	}
	return rival
}

// hasEpochOf reports whether a log has the entry that began the epoch of a node.
func hasEpochOf(log history.Sight, st node.State) bool {
	turns := st.Line().Turns
	return len(turns) > 0 &&
		slices.ContainsFunc(log.Epochs, func(e history.Epoch) bool { return e.Zero == turns[len(turns)-1].Zero })
}

// repeated returns the result for a master that was promoted before. Its state records why the promotion was not
// delivered at that time; the logs show whether it is now. The node's own repository does not notify the old master.
func (p *promotion) repeated(st node.State) PromoteResult {
	res := already(p.Data, st)
	if res.Undelivered == "" {
		return res
	}
	isDelivered, isSourceRead := hasEpochOf(p.seen, st), len(p.seen.Epochs) > 0
	for i, log := range p.copyLogs {
		isDelivered = isDelivered || !p.Copies[i].IsOwn && hasEpochOf(log, st)
	}
	switch {
	case isDelivered && !isSourceRead:
		res.Unknown = []UnknownCopy{{Copy: st.Source, Problem: res.Undelivered}}
		fallthrough
	case isDelivered:
		res.Undelivered = ""
	case isSourceRead:
		res.Undelivered = fmt.Sprintf("%s can be read now, but has not received it", p.Source)
	}
	return res
}
