package rejoin

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/restore/clientcache"
	"zodbrepl/restore/diff"
	"zodbrepl/restore/node"
)

// plan asks the judge, and finds the last position that Data.fs has in common with the new history, and what that asks
// for. It changes nothing.
func (r *rejoin) plan(ctx context.Context) error {
	r.log = repository.ReadLog(r.Source)
	r.state.Locate(ctx, r.Source)
	head, must, err := r.judge(ctx)
	if err != nil {
		return err
	}
	newest, found, err := r.log.NewestIncrement(ctx, head)
	if err != nil {
		return node.Unreadable(err)
	}
	if found {
		r.newest = newest
		r.res.Newest = repository.Boundary{Entry: newest.Ref(), Boundary: newest.Data.Boundary}
	}
	if !must {
		follows, err := r.follows(ctx)
		if err != nil {
			return err
		}
		if follows {
			r.res.Way, r.res.Common, r.res.Applied = Nothing, r.state.Applied.Boundary, &r.state.Applied
			return nil
		}
	}
	if r.watched != nil {
		return r.watched
	}
	if !found {
		return r.lacks("an increment that leads to " + head.Path())
	}
	inc, _ := repository.IncrementOf(newest) // it has data
	if r.journal, err = repository.JournalAfter(ctx, r.log, r.Source, head, inc); err != nil {
		if !errors.Is(err, fault.Diverged) && !errors.Is(err, fault.Corrupt) {
			return err
		}
		r.Log.Info("a journal is not part of the new history", "repository", r.Source, "err", err)
	}
	lease := repository.NewLease(ctx, r.Source, inc)
	defer lease.Release()
	if err := r.compare(ctx); err != nil {
		return lease.Explain(ctx, err)
	}
	at := newest.Ref()
	if applied := r.res.Applied; applied != nil {
		r.advance(ctx, head, applied)
		at = applied.Entry
	}
	r.zeros, err = r.log.Zeros(ctx, at)
	if err == nil && len(r.zeros) == 0 {
		err = r.lacks(at.Zero().Path())
	}
	if err == nil && at.Epoch < head.Epoch {
		err = r.addLaterEpochs(ctx, head)
	}
	return errors.Join(err, r.space())
}

// addLaterEpochs makes the state list the epochs up to head, so that the node follows no source that ends before.
func (r *rejoin) addLaterEpochs(ctx context.Context, head history.Ref) error {
	all, err := r.log.Zeros(ctx, head)
	if err == nil && all.Find(r.zeros[0].Ref()) != nil {
		r.zeros = all
	}
	return err
}

// advance lets applied name the newest entry that this node had and that led to head, instead of the increment before
// it: some entries carry no data, such as a promotion. So no node goes back to an earlier epoch without need.
func (r *rejoin) advance(ctx context.Context, head history.Ref, applied *node.Applied) {
	had := []repository.Boundary{r.state.Applied.Boundary}
	for _, zero := range slices.Backward(r.state.Zeros) {
		if zero.Kind == history.Promoted {
			had = append(had, repository.Boundary{Entry: zero.Ref(), Boundary: *zero.Promotion.Boundary})
		}
	}
	for _, own := range had {
		if r.has(ctx, head, own.Entry) && (own.Boundary == applied.Boundary.Boundary ||
			r.addsNothing(ctx, own.Entry, applied.Entry)) {
			applied.Entry = own.Entry
			return
		}
	}
}

// addsNothing reports whether an entry and those before it add no data to an increment. What a journal had brought is
// no part of an entry.
func (r *rejoin) addsNothing(ctx context.Context, e, increment history.Ref) bool {
	last, ok, err := r.log.NewestIncrement(ctx, e)
	return err == nil && ok && last.Ref() == increment
}

// has reports whether an entry is one of those that led to head.
func (r *rejoin) has(ctx context.Context, head, e history.Ref) bool {
	timeline, err := r.log.Timeline(ctx, head)
	there, rerr := r.log.Read(ctx, e.Name)
	return err == nil && rerr == nil && timeline.Has(e.Name) && there.Ref() == e
}

// judge returns the last entry of the new history. must is false when the node follows it as a standby already: then
// only its Data.fs may have left it. The error is Refused only when this node itself is the newest master: a script
// lets its server start then.
func (r *rejoin) judge(ctx context.Context) (head history.Ref, must bool, err error) {
	n, log := r.state.View(ctx, ""), r.log.Sight(ctx, r.state.Line(), history.Hint{})
	if r.stateless && log.Err == nil {
		if n, err = r.master(ctx); err != nil {
			return head, false, node.Unreadable(err)
		}
	}
	if log.Here == history.Absent && n.Role == history.Standby {
		if lags, err := r.lags(ctx, log.Line().At); err != nil {
			return head, false, node.Unreadable(err)
		} else if !lags {
			log.Here = history.Other
		}
	}
	view := history.View{Node: n, Log: log, Yield: r.YieldPromotion}
	if history.Judge(history.Rejoin, view).Rule == history.IsMaster {
		if view.HasLeft, err = r.hasMasterLeft(ctx, log); err != nil {
			return head, false, node.Unreadable(err)
		}
	}
	v := history.Judge(history.Rejoin, view)
	if last := len(log.Epochs) - 1; v.Rule == history.IsMaster && log.Epochs[last].Kind == history.Offered {
		v.Rule, v.Entry = history.OfferOpen, log.Epochs[last].Head // the successor may be the master by now
	}
	switch {
	case v.Step == history.CutBack, v.Step == history.RecordStandby, v.Rule == history.NothingToDo:
		e := log.Epochs[len(log.Epochs)-1]
		r.res.Lineage, r.res.Epoch, r.res.Host = log.Lineage, e.Head.Epoch, e.Host
		return e.Head, v.Rule != history.NothingToDo, nil
	case v.Rule == history.Assumed:
		err = fault.New(fault.Refused, "%s: this node is the master", v.Text()).Keeping("nothing was changed").
			Remedy("complete the promotion: %s", fault.Run("promote", "--data", r.Data, "--from", r.Source))
	case v.Rule == history.StaleSource && n.Role == history.Master:
		err = fault.New(fault.Gap, "the promotion of this host is not yet recorded in %s: cannot determine "+
			"whether another host was promoted too", r.Source).Keeping("nothing was changed").
			Remedy("if this host is to stay the master, record its promotion with a backup that reaches %s: %s",
				r.Source, fault.Run("backup"))
	case v.Rule == history.StaleSource && v.Entry.Epoch < n.Joined:
		err = r.refuseEarlierEpoch(v.Entry.Epoch)
	case v.Rule == history.NoMaster, v.Rule == history.OfferOpen:
		err = fault.New(fault.Gap, "%s", v.Text()).Keeping("nothing was changed").Remedy("%s", v.NextStep())
	case v.Rule == history.IsMaster && r.stateless && n.Lineage == "": // the log does not name this node
		err = cmp.Or(r.mustHaveNewest(ctx, log.Epochs[len(log.Epochs)-1]), incremental.Refusal(v))
	default:
		err = incremental.Refusal(v)
	}
	return head, false, err
}

// refuseEarlierEpoch returns the gap of a source that ends with an earlier epoch than the one that this standby knows.
func (r *rejoin) refuseEarlierEpoch(epoch int) error {
	joined := r.state.Zeros[len(r.state.Zeros)-1]
	from := r.state.Source
	if from == "" || from == r.Source.String() {
		from = "OTHER"
	}
	next := fault.Run("rejoin", "--data", r.Data, "--from", from)
	if backend.AbilitiesOf(r.Source).Has(backend.IsEncrypted) { // the key of this run may not open the other target
		next = next.With("--key", "RECOVERY.KEY")
	}
	return fault.New(fault.Gap, "%s is out of date: it ends with epoch %d, and %s was promoted to epoch %d", r.Source,
		epoch, joined.Host, joined.Epoch).Keeping("nothing was changed").
		Remedy("rejoin from a target of %s: %s\n"+
			"only if every copy of that epoch is lost: move %s, %s and the blobs away, and let watch build them again",
			joined.Host, next, r.Data, node.StatePath(r.Data))
}

// hasMasterLeft reports whether the master has moved from this host and path to another.
func (r *rejoin) hasMasterLeft(ctx context.Context, log history.Sight) (bool, error) {
	var here node.State
	if err := here.Identify(ctx, r.Data); err != nil {
		return false, err
	}
	return continuity.HasMovedFrom(ctx, r.log, log, here.Host, here.Data)
}

// lags reports whether a log that ends before the entry that this node has applied is its past: Data.fs has the last
// transaction of the log, and others behind it. Otherwise the numbers there were given anew.
func (r *rejoin) lags(ctx context.Context, head history.Ref) (bool, error) {
	newest, ok, err := r.log.NewestIncrement(ctx, head)
	if err != nil || !ok || r.file == nil {
		return true, err
	}
	for t, err := range r.file.Backwards(r.ext.End) {
		if err != nil || t.TID <= newest.Data.LastTID {
			return t.TID == newest.Data.LastTID && t.End() < r.ext.End, err
		}
	}
	return false, nil
}

// mustHaveNewest tells the master under another name from a Data.fs whose server must not start.
func (r *rejoin) mustHaveNewest(ctx context.Context, e history.Epoch) error {
	newest, found, err := r.log.NewestIncrement(ctx, e.Head)
	if !found || err != nil || e.Host == history.Unrecorded {
		return err
	}
	for _, path := range []string{r.Data, r.Data + ".old"} { // it may have been packed since
		if f, closer, err := filestorage.Open(path); err == nil {
			has, err := repository.Boundary{Boundary: newest.Data.Boundary}.Holds(f)
			if closer.Close(); has || err != nil {
				return err
			}
		}
	}
	return fault.New(fault.Diverged, "%s is not that of the master: %s has the backups of %s on %s, and they differ "+
		"from this file", r.Data, r.Source, e.Path, e.Host).Keeping("nothing was changed").
		Remedy("if this host is that master, give that path, and its name with --node-name\n" +
			"otherwise do not start ZEO here; to become a standby, move Data.fs and its blobs away, and run watch")
}

// master returns the node of a Data.fs without a state: a master that never was a standby, and so wrote epoch 1,
// unless the log names it as the writer of the newest. Its last entry in epoch 1 is not known: without a hash it
// cannot be taken for another entry than the log has.
func (r *rejoin) master(ctx context.Context) (history.Node, error) {
	m, err := node.OfMaster(ctx, r.Data, r.log)
	if m.Owns {
		return m.View(ctx, ""), err
	}
	n := history.Node{Role: history.Master}
	n.At.Epoch = 1
	return n, err
}

// lacks returns the gap of a source that does not have what a standby needs to follow it.
func (r *rejoin) lacks(what string) error {
	return fault.New(fault.Gap, "%s is missing %s", r.Source, what).Keeping("nothing was changed").
		Remedy("on the new master, back up into that repository or ship to it; then run rejoin again")
}

// compare finds what Data.fs has in common with the newest chain, and what that asks for.
func (r *rejoin) compare(ctx context.Context) (err error) {
	res, own := &r.res, int64(0) // where that begins which only this node has
	res.Way, res.Needed = Full, r.newest.Data.Position
	if r.file != nil { // else a former run has moved it away, or something else stands in its place
		if own, err = r.findCommon(ctx); err != nil {
			return err
		}
	}
	if res.Way == Deltas && res.Only.Transactions == 0 && res.Only.InFlight == 0 &&
		clientcache.HasOnlyEmptyEnd(ctx, r.Data, own) {
		own = r.size // a second read has confirmed that no work is cut off
	}
	r.extra = r.size > own
	switch p := r.state.Rejoin; {
	case r.extra && res.Way == Deltas:
		res.Saved = diff.DivergedPath(r.Data, res.Common.LastTID, 1)
	case r.extra:
		res.Saved, err = r.wholeName(res.Common.LastTID)
	case p.IsPending(): // it had been cut or moved away already
		res.Common, res.Saved = p.Common, p.Saved
	}
	if res.Way == Deltas {
		res.Needed = r.size - own
	}
	return err
}

// epoch is the node's own: the epoch of its increments.
func (r *rejoin) epoch() int {
	if r.state.Rejoin.IsPending() {
		return r.state.Rejoin.Epoch
	}
	return max(r.state.Epoch(), 1)
}

// findCommon sets the last boundary that Data.fs has in common with the newest chain. It returns the position behind
// which Data.fs has bytes of its own.
func (r *rejoin) findCommon(ctx context.Context) (own int64, err error) {
	if err := r.findChain(ctx); err != nil {
		return 0, err
	}
	agreed, err := r.agree(ctx)
	if err != nil {
		return 0, err
	}
	res, at := &r.res, agreed.Held
	own = agreed.Same
	switch {
	case at != repository.Boundary{}: // the end of an increment; the last common commit may be behind it
		held, lerr := r.increment(ctx, slices.Index(r.chain, at.Entry.Name))
		if lerr != nil {
			return 0, lerr
		}
		last, lerr := r.lastCommit(ctx, at.Boundary, own)
		res.Way, res.Common = Deltas, at
		res.Applied = &node.Applied{Boundary: at, Stamp: max(held.Stamp, r.state.Applied.Stamp)}
		if err = lerr; last.Position > at.Position {
			res.Common = repository.Boundary{Boundary: last}
		}
		own, res.Again = last.Position, last.Position-at.Position
	case own == r.ext.End:
		// All that was committed here is in the full. It stays until the full replaces it, unless something hangs
		// behind.
		res.Common.Boundary, err = r.lastCommit(ctx, history.Boundary{Position: filestorage.MagicSize}, own)
	default:
		err = r.merge(ctx)
	}
	if err == nil && res.Common.EndHash == (history.Hash{}) {
		res.Common.EndHash, err = repository.HashEnd(streams.ReadTwice(r.file, r.file.Name()), res.Common.Position)
	}
	if err != nil {
		return 0, err
	}
	if res.Way == Full && res.Common.LastTID == 0 && r.stateless && r.ext.End > filestorage.MagicSize {
		return 0, fault.New(fault.Diverged, "%s shares no transaction with %s, which holds %s of host %s: these are "+
			"different databases, unless packs have removed all that they shared", r.Data, r.Source,
			r.newest.Entry.Path, r.newest.Host).
			Keeping("nothing was changed").
			Remedy("if these are different databases, point --from at the repository of this one\n"+
				"if they are the same, rename %s and %s, and keep both; then start %s", r.Data,
				cmp.Or(r.Blobs, "its blob directory, if it has one"),
				fault.Run("watch", "--from", r.Source, "--data", r.Data))
	}
	return own, r.count(ctx)
}

// wholeName finds a name for the whole Data.fs: one that is free, and whose listing is, or that a former run has
// chosen.
func (r *rejoin) wholeName(last filestorage.TID) (string, error) {
	for n := 1; ; n++ {
		path := diff.DivergedPath(r.Data, last, n)
		free, err := absent(path)
		if p := r.state.Rejoin; err == nil && free && !(p.IsPending() && p.Saved == path) {
			free, err = absent(path + diff.ListingExt)
		}
		if err != nil || free {
			return path, err
		}
	}
}

func absent(path string) (bool, error) {
	_, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	return false, err
}
