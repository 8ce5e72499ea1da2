package transport

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/roster"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
)

// WaitOptions name a transaction and the standbys that must have it.
type WaitOptions struct {
	// Places are the repositories of one database that the standbys follow. The first determines the lineage.
	Places []backend.Place
	TID    filestorage.TID
	// Data is the path of a Data.fs that has the transaction, against which the positions of the standbys are checked.
	// "": they are checked against the history in their place.
	Data     string
	Standbys int           // how many must have the transaction
	Timeout  time.Duration // of the whole wait; there is no default
}

// waitPause is the time between two readings of the statuses.
const waitPause = 200 * time.Millisecond

// Wait returns the statuses of the standbys that have a transaction durably, as soon as there are enough. A greater
// tid alone does not count: the standby may follow another master. After the timeout the error is of the kind Gap.
// Wait changes nothing, and does not close the places.
func Wait(ctx context.Context, o WaitOptions) ([]repository.StandbyStatus, error) {
	if len(o.Places) == 0 {
		return nil, fault.New(fault.Usage, "no repository is given in which to wait for standbys")
	}
	w := &waiting{WaitOptions: o}
	short, cancel := clock.Within(ctx, w.Timeout)
	defer cancel()
	var have []repository.StandbyStatus
	for lineage := ""; ; {
		if lineage == "" { // the first increment may not be there yet
			sight := repository.ReadLog(w.Places[0]).Sight(short, history.Line{}, history.Hint{})
			if errors.Is(sight.Err, fault.LaterFormat) {
				return nil, sight.Err
			}
			if err := repository.RefuseLaterJournals(short, w.Places[0], sight.Hint().Head.Name); err != nil {
				return nil, err
			}
			lineage = sight.Lineage
			w.head = sight.Line().At
		}
		now, err := w.have(short, lineage)
		if err == nil {
			have = now
		}
		switch {
		case err != nil && short.Err() == nil:
			return nil, err
		case len(have) >= w.Standbys:
			return have, nil
		case clock.Sleep(short, waitPause) == nil:
			continue
		case ctx.Err() != nil:
			return nil, ctx.Err()
		}
		advice := "check that it is backed up and shipped, and the condition of the standbys"
		if w.behind != "" {
			advice = "the standby " + w.behind + " has not applied it: see that watch runs there, and check the " +
				"backups and shipments"
		} else if !w.hasSeenAny {
			advice = "no standby has reported to these copies: start watch on the standby, then check"
		}
		return nil, fault.New(fault.Gap, "timed out after %s: transaction %s has reached %d of %s", w.Timeout, w.TID,
			len(have), fault.Count(w.Standbys, "required standby")).Because(w.later).
			Remedy("%s", fault.UnlessLater(w.later, fault.Stepf("%s: %s", advice,
				fault.Run("status", "--data", "DATA.FS", "--target", w.Places[len(w.Places)-1]))))
	}
}

// waiting is the state of a Wait.
type waiting struct {
	WaitOptions
	held  *repository.Held // the transaction, once it was found in the place
	again time.Time        // when to look for it again
	later error            // of a status of a later format, whose standby does not count

	head       history.Ref   // of the first place
	promotions history.Zeros // that have led there, once a status has needed them

	behind     string // the host of a standby that has not reached the transaction
	hasSeenAny bool   // a status, or a place that may have one and cannot be read
}

// have returns the standbys that have the transaction. A place that cannot be read is an error if it is the only one:
// the standbys of the others may be enough.
func (w *waiting) have(ctx context.Context, lineage string) ([]repository.StandbyStatus, error) {
	statuses, err := w.statuses(ctx)
	if err != nil {
		return nil, err
	}

	have := []repository.StandbyStatus{}
	behind := ""
	for i, place := range w.Places {
		for _, s := range statuses[i] {
			again := func(o repository.StandbyStatus) bool { return o.Host == s.Host && o.Data == s.Data }
			if slices.ContainsFunc(have, again) { // it was built anew
				continue
			}
			if lineage == "" || s.Lineage != lineage || s.Role != "standby" {
				continue
			}
			if s.LastTID < w.TID {
				behind = history.Printable(s.Host)
				continue
			}
			if holds, err := w.holds(ctx, place, s); err != nil {
				return nil, err
			} else if holds {
				have = append(have, s)
			}
		}
	}
	w.behind = behind
	return have, nil
}

// statuses returns the statuses that still count, for each place.
func (w *waiting) statuses(ctx context.Context) ([][]repository.StandbyStatus, error) {
	var byPlace [][]repository.StandbyStatus
	var errs []error
	for _, place := range w.Places {
		all, problems, err := repository.ReadStandbyStatuses(ctx, place)
		w.hasSeenAny = w.hasSeenAny || len(problems) > 0 || err != nil && ctx.Err() == nil
		w.later = cmp.Or(repository.FirstLater(problems), w.later)
		if err != nil {
			errs = append(errs, err)
		}
		byPlace = append(byPlace, all)
	}
	if len(errs) == len(w.Places) {
		return nil, errors.Join(errs...)
	}

	all := slices.Concat(byPlace...)
	if w.promotions == nil {
		w.promotions = roster.Promotions(ctx, repository.ReadLog(w.Places[0]), w.head, all)
	}
	facts := roster.Facts{Promotions: w.promotions, Reports: roster.ReportsOf(all...)}
	for i := range byPlace {
		byPlace[i] = facts.Current(byPlace[i])
		w.hasSeenAny = w.hasSeenAny || len(byPlace[i]) > 0
	}
	return byPlace, nil
}

// holds reports whether a standby with a greater tid has the transaction: another master may have gone on.
func (w *waiting) holds(ctx context.Context, place backend.Place, s repository.StandbyStatus) (bool, error) {
	if w.Data == "" {
		if begun := time.Now(); w.held == nil && begun.After(w.again) {
			held, ok, err := repository.FindTransaction(ctx, place, w.TID)
			if err != nil {
				return false, err
			}
			if w.again = time.Now().Add(10 * time.Since(begun)); ok { // a long history takes long
				w.held = &held
			}
		}
		h := w.held
		return h != nil && (s.Epoch == h.Epoch || s.Epoch > h.Epoch && h.Timeline.Has(s.Entry.Name)), nil
	}
	f, closer, err := filestorage.Open(w.Data)
	if err != nil {
		return false, err
	}
	defer closer.Close()
	return s.Holds(f)
}
