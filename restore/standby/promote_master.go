package standby

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// A master applies nothing from the other copies. Their logs show whether another host has replaced it, and whether
// its own promotion has arrived.

// copyLog is a copy with what its log shows.
type copyLog struct {
	Copy
	sight history.Sight
}

type copyLogs []copyLog

// readCopyLogs reads the log of each of Copies, all at once. That of a copy that cannot be read has no epochs.
func (o PromoteOptions) readCopyLogs(ctx context.Context, line history.Line) copyLogs {
	ctx, cancel := context.WithTimeout(ctx, o.DrainLimit)
	defer cancel()

	limits := backend.Limits{Read: min(o.DrainLimit, answerLimit)}
	logs := make(copyLogs, len(o.Copies))
	var wg sync.WaitGroup
	for i, c := range o.Copies {
		if logs[i] = (copyLog{Copy: c, sight: history.Sight{Err: c.Err}}); c.Err != nil {
			continue
		}
		wg.Go(func() {
			src := catalog.ShortLog(backend.Answering(c.Place, limits), catalog.EndsOf(line))
			logs[i].sight = repository.ReadLog(src).Sight(ctx, line, history.Hint{})
		})
	}
	wg.Wait()
	return logs
}

// findRival returns the verdict of a copy in which another host was promoted after this master, or to the same epoch.
// It is nil if no copy that can be read shows that.
func (all copyLogs) findRival(ctx context.Context, st node.State, logger *slog.Logger) (rival *history.Verdict) {
	self := st.View(ctx, "")
	for _, c := range all {
		log := c.sight
		if log.Err != nil {
			logger.Info("cannot determine whether a copy has the promotion of another host", "target", c.Name,
				"err", log.Err)
		}
		if len(log.Epochs) == 0 {
			continue
		}
		newest := log.Epochs[len(log.Epochs)-1]
		isOwn := self.Promotion != "" && newest.Promotion == self.Promotion ||
			hasEpochOf(log, st) && newest.Head.Epoch == self.At.Epoch
		if isOwn || newest.Head.Epoch < self.At.Epoch {
			continue
		}
		switch v := history.Judge(history.Backup, history.View{Node: self, Log: log}); v.Rule {
		case history.Superseded:
			v.Place = c.Name
			return &v
		case history.TwoHistories, history.Parted:
			rival = &v
		}
	}
	return rival
}

// refuseRival returns the refusal for a result of findRival. Its rejoin names the copy, because the repository of this
// command does not have the promotion.
func refuseRival(data string, v history.Verdict) error {
	err := fault.New(nil, "").Because(v.Error()).Keeping("nothing was promoted, and no server was started")
	if v.Rule != history.Superseded {
		return err
	}
	return err.Remedy("stop the ZEO server on this host, then rejoin, which saves and lists the transactions that "+
		"only this host has: %s", fault.Run("rejoin", "--data", data, "--from", v.Place))
}

// hasEpochOf reports whether a log has the entry that began the epoch of a node.
func hasEpochOf(log history.Sight, st node.State) bool {
	turns := st.Line().Turns
	return len(turns) > 0 &&
		slices.ContainsFunc(log.Epochs, func(e history.Epoch) bool { return e.Zero == turns[len(turns)-1].Zero })
}

// repeated returns the result for a master that was promoted before. Its state records why the promotion was not
// delivered at that time; the logs show whether it is now. The node's own repository does not notify the old master.
// source is the log of PromoteOptions.Source.
func (all copyLogs) repeated(data string, st node.State, source history.Sight) PromoteResult {
	res := already(data, st)
	if res.Undelivered == "" {
		return res
	}
	isDelivered, isSourceRead := hasEpochOf(source, st), len(source.Epochs) > 0
	for _, c := range all {
		isDelivered = isDelivered || !c.IsOwn && hasEpochOf(c.sight, st)
	}
	switch {
	case isDelivered && !isSourceRead:
		res.Unknown = []UnknownCopy{{Copy: st.Source, Problem: res.Undelivered}}
		fallthrough
	case isDelivered:
		res.Undelivered = ""
	case isSourceRead:
		res.Undelivered = fmt.Sprintf("%s can be read now, but has not received it", source.Place)
	}
	return res
}
