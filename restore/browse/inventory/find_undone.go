package inventory

import (
	"context"
	"errors"
	"math"
	"path"
	"slices"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/catalog/branch"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/timeline"
)

// undoneSearch finds the matches that rollbacks have undone. For each rollback, those are the matches of the state
// before it, without those of the state to which it went back, and without those that are listed already.
type undoneSearch struct {
	request   browse.Request
	history   *finder                // the search of the history, which has the answer
	fulls     []repository.Increment // of its repository; nil: it has not read them
	rollbacks []branch.Rollback
	isRead    bool // rollbacks is set
	// isCopyUnread reports that a copy which was not read may have an undone state.
	isCopyUnread bool
}

// run reports the undone matches, those of the newest rollback first.
func (u *undoneSearch) run(ctx context.Context) error {
	u.readRollbacks(ctx)
	for i := range u.rollbacks {
		r := &u.rollbacks[i]
		if r.Undone == 0 {
			u.noteMissing(*r)
			continue
		}

		found, err := u.matchesOf(ctx, r)
		if err != nil {
			u.history.Answer.AddProblem("", fault.New(nil, "the work that %s has undone cannot be searched",
				rollbackName(*r)).Because(err))
		}
		if err := u.history.publish(found); err != nil {
			return err
		}
		if ctx.Err() != nil {
			break
		}
	}
	u.history.Answer.AddProblem("", ctx.Err())
	return nil
}

func rollbackName(r branch.Rollback) string {
	if r.At.IsZero() {
		return "a rollback before " + r.Full.Created.Local().Format(time.DateTime+" MST")
	}
	return "the rollback of " + r.At.Local().Format(time.DateTime+" MST")
}

// noteMissing reports a rollback whose undone state was not found.
func (u *undoneSearch) noteMissing(r branch.Rollback) {
	if !u.isCopyUnread {
		u.history.Answer.Warn("the work that %s has undone was not searched: no backup has the state before it any "+
			"more", rollbackName(r))
		return
	}
	u.history.Answer.AddProblem("", fault.New(nil, "the work that %s has undone was not searched: only a copy that "+
		"cannot be read may have it", rollbackName(r)))
}

// readRollbacks reads the rollbacks of the period once. It contacts the other copies only if the repository cannot be
// read, or is missing an undone state.
func (u *undoneSearch) readRollbacks(ctx context.Context) {
	if u.isRead || timeline.SavedAt(u.request.Data) != nil { // the backups do not have the history of a saved file
		return
	}
	u.isRead = true

	own, others := u.history.Repository, u.request.Others
	isComplete := own != nil && u.addRollbacks(ctx, own, u.fulls)
	isMissing := func(r branch.Rollback) bool { return r.Undone == 0 }
	if others != nil && (!isComplete || slices.ContainsFunc(u.rollbacks, isMissing)) {
		for _, src := range others.Open(ctx, own) {
			u.addRollbacks(ctx, src, nil)
		}
		for _, unsearched := range others.Unsearched() {
			u.isCopyUnread = true
			u.history.Answer.Warn("%v", unsearched)
		}
	}
	slices.SortFunc(u.rollbacks, func(a, b branch.Rollback) int { return b.Entry.Compare(a.Entry) })
}

// addRollbacks merges those of a copy into the list. It returns false if the log of that copy cannot be read.
func (u *undoneSearch) addRollbacks(ctx context.Context, src backend.Source, fulls []repository.Increment) bool {
	all, err := rollbacksOf(ctx, src, fulls)
	if err != nil {
		u.isCopyUnread = true
		u.history.Answer.Warn("it is not known whether %s has work that a rollback has undone: %v", src, err)
	}

	for _, r := range all {
		i := slices.IndexFunc(u.rollbacks, func(known branch.Rollback) bool { return known.Entry == r.Entry })
		switch {
		case !u.isInPeriod(r):
		case i < 0:
			u.rollbacks = append(u.rollbacks, r)
		case r.Undone > u.rollbacks[i].Undone:
			u.rollbacks[i] = r
		}
	}
	return err == nil
}

// rollbacksOf returns the rollbacks that a repository records. fulls are its full backups; if nil, it lists them.
func rollbacksOf(ctx context.Context, src backend.Source, fulls []repository.Increment) ([]branch.Rollback, error) {
	if fulls == nil {
		c, err := catalog.Read(ctx, src, catalog.Options{Skim: true})
		if err != nil {
			return nil, err
		}
		fulls = c.Fulls()
	}
	return branch.Rollbacks(ctx, src, fulls)
}

// isInPeriod reports whether a rollback may be after Since, and before the moment of the request.
func (u *undoneSearch) isInPeriod(r branch.Rollback) bool {
	at := u.request.At.TID
	recorded := filestorage.TIDFromTime(r.Full.Created.Add(time.Second)) // an entry has whole seconds
	return u.request.Since < max(recorded, r.Undone) && (at == 0 || at > r.Undone)
}

// mark sets the rollback of the deleted matches that have only undone records. The search of the history meets those
// if its path exists only in an undone state.
func (u *undoneSearch) mark(ctx context.Context, deleted []Match) {
	for i, m := range deleted {
		if m.Chain == "" {
			continue
		}
		u.readRollbacks(ctx)
		for j := range u.rollbacks {
			r := &u.rollbacks[j]
			if m.LastTID <= r.Undone && u.findTo(ctx, r) == nil && m.identity.First > r.To {
				deleted[i].UndoneBy = r
			}
		}
	}
}

func (u *undoneSearch) findTo(ctx context.Context, r *branch.Rollback) error {
	return r.FindTo(ctx, u.request.Data, math.MaxInt64)
}

// matchesOf returns the matches that a rollback has undone.
func (u *undoneSearch) matchesOf(ctx context.Context, r *branch.Rollback) ([]Match, error) {
	if err := u.findTo(ctx, r); err != nil || r.To == r.Undone {
		return nil, err
	}
	found, err := u.searchAt(ctx, r, r.Undone)
	if err != nil {
		return nil, err
	}

	listed := map[matchKey]bool{}
	for _, m := range u.history.reported {
		listed[m.key()] = true
	}
	found = slices.DeleteFunc(found, func(m Match) bool {
		isInHistory := m.Data != "" // a later rollback has returned to that state
		return isInHistory || listed[m.key()]
	})

	mayBeKept := func(m Match) bool { return !m.identity.IsCreation || m.identity.First <= r.To }
	if r.To == 0 || !slices.ContainsFunc(found, mayBeKept) {
		return found, nil
	}
	kept, err := u.searchAt(ctx, r, r.To)
	if err != nil {
		return nil, err
	}
	keptUIDs := map[filestorage.OID]string{}
	for _, m := range kept {
		keptUIDs[m.OID] = m.uid
	}
	return slices.DeleteFunc(found, func(m Match) bool {
		uid, wasMatch := keptUIDs[m.OID]
		return wasMatch && uid == m.uid && mayBeKept(m)
	}), nil
}

// searchAt returns the matches of the state after a transaction, and those that were deleted between r.To and then.
// It adds the problems and the notes of that search to the answer.
func (u *undoneSearch) searchAt(ctx context.Context, r *branch.Rollback, tid filestorage.TID) ([]Match, error) {
	source, err := r.UndoneSource(ctx)
	if err != nil {
		return nil, err
	}
	request := u.request
	request.Repository = source
	request.At = catalog.MomentAt(tid)
	request.At.Exact = true
	request.IsExact = true
	request.Since = r.To
	answer := u.history.Answer
	if answer.Path != "" { // an oid may have been given out again
		request.Path = graph.Typable(answer.Path)
		request.OID = nil
	}

	var own browse.Answer
	s := newFinder(request, &own, u.history.query, func(*browse.Answer, []Match) error { return nil })
	s.AcceptsRemoved = true
	s.rollback = r
	s.present = &u.history.uids
	err = s.run(ctx)
	if errors.Is(err, timeline.ErrNotFound) { // the folder of the request is newer
		return nil, nil
	}
	s.end(ctx)

	for _, text := range own.Warnings {
		if !slices.Contains(answer.Warnings, text) {
			answer.Warn("in the state before %s: %s", rollbackName(*r), text)
		}
	}
	answer.AddProblem("in the state before "+rollbackName(*r), own.Err())
	for _, login := range own.Logins {
		if !slices.Contains(answer.Logins, login) {
			answer.Logins = append(answer.Logins, login)
		}
	}
	return s.reported, err
}

// matchKey identifies an item on both sides of a rollback, which gives the oids of undone objects out again.
type matchKey struct {
	uid   string
	oid   filestorage.OID
	first filestorage.TID
}

func (m Match) key() matchKey {
	if m.uid != "" {
		return matchKey{uid: m.uid}
	}
	return matchKey{oid: m.OID, first: m.identity.First}
}

// markUndone turns the row of an item in an undone state into that of an item which the site does not have.
func (s *finder) markUndone(ctx context.Context, m *Match, item sighting) {
	m.UndoneBy = s.rollback
	m.IsDeleted = true
	if !s.isMissing(item.view, item.state) { // it has another name now
		m.ScriptName = ""
		return
	}
	if item.departure != nil && !m.HadPath {
		return
	}

	// The script restores the outermost folder that the site is missing.
	m.ScriptName = browse.ScriptName(m.Path, m.OID, m.HadPath)
	for dir := path.Dir(m.Path); m.HadPath && dir != "/"; dir = path.Dir(dir) {
		folder, _ := item.view.Locate(ctx, graph.QuietPath(graph.Typable(dir)))
		if folder == nil {
			return
		}
		state, err := item.view.Walk(ctx).Object(folder.OID)
		if err != nil || !s.isMissing(item.view, state) {
			return
		}
		m.ScriptName = graph.Typable(dir)
		if item.departure == nil {
			m.Folder = dir
		}
	}
}

// isMissing reports whether an item of an undone state is content of Plone whose UID the site does not have.
func (s *finder) isMissing(v graph.View, x graph.Value) bool {
	_, isPresent := s.present.holder(x.UID())
	return !isPresent && browse.IsRestorable(v, x)
}
