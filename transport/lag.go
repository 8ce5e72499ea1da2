package transport

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"slices"
	"time"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/repo/hintfacts"
	"zodbrepl/internal/repo/patchstate"
)

const (
	// lagLimit is how long an increment may wait on the target before ship warns. A standby polls every few seconds,
	// but the replay of a full takes minutes.
	lagLimit = 10 * time.Minute
	// seenEvery is how often ship looks at the standbys of a target that gets nothing new.
	seenEvery = 10 * time.Minute
)

// Lag counts the entries that were on the target before this run and that a standby had not applied. Nearly all
// entries are increments.
type Lag struct {
	Host       string `json:"host"`
	Data       string `json:"data"`
	Increments int    `json:"behind_count"`
	// Since is when the oldest of them was made. If the clock was ahead then, it is when the first was made of those
	// after it whose time can be right; zero: there is none yet.
	Since time.Time `json:"behind_since,omitzero"`
}

// readStatuses reads the statuses of the standbys that follow the target, and warns of those that do not.
func (s *shipment) readStatuses(ctx context.Context) error {
	isRecent := s.isQuiet || !s.storesObjects() && time.Since(s.hint.Seen).Abs() < seenEvery
	isDue := s.Statuses || len(s.res.Increments) > 0 || !isRecent
	if !isDue && (!s.Findings || s.isQuiet) {
		return nil
	}
	statuses, problems, err := s.statuses(ctx)
	if err != nil && !isDue { // the run at which they are due reports it
		return ctx.Err()
	} else if err != nil {
		return err
	}
	if isDue { // otherwise an idle shipment writes nothing
		s.hint.Seen = time.Now().UTC().Truncate(time.Second)
	}
	for _, p := range problems {
		isNew := s.reported().IsNew(p.File, fault.IdentityOf(p))
		s.Log.Log(ctx, warnIf(isNew), "a standby status cannot be read", "target", s.where, "err", p)
	}
	s.res.Standbys = append(s.res.Standbys, statuses...)
	s.hint.Older = slices.ContainsFunc(statuses, func(a repository.StandbyStatus) bool {
		return a.IsOlder() && (a.IsStandby() || a.Epoch > s.hint.Log.Head.Epoch)
	})
	var master history.Epoch
	if n := len(s.from.Epochs); n > 0 {
		master = s.from.Epochs[n-1]
	}
	isMaster := func(a repository.StandbyStatus) bool { // its status from when it was a standby
		return a.Node == master.Node || a.Host == master.Host && a.Data == master.Path
	}
	hintfacts.SetPatchObstacle(&s.hint, patchstate.Obstacle(s.target, statuses, problems, isMaster))
	for _, a := range statuses {
		if isMaster(a) {
			continue
		}
		var lag Lag
		if a.Lineage == s.from.Lineage && a.Role == "standby" {
			if lag, err = s.lag(ctx, a); err != nil {
				return err
			}
		}
		if lag.Increments > 0 {
			s.res.Lags = append(s.res.Lags, lag)
		}
		s.warnOf(ctx, a, lag)
	}
	return nil
}

// warnOf warns of a standby that does not follow, or lags too long: once, as it may never come back.
func (s *shipment) warnOf(ctx context.Context, a repository.StandbyStatus, l Lag) {
	file := "standby/" + a.Node
	over := "if this standby no longer exists, remove " + file + " from the target"
	waits := time.Since(l.Since).Abs() // the standby's clock may be ahead
	level := func(reason string) slog.Level { return warnIf(s.reported().IsNewReason(file, reason)) }
	switch {
	case a.Role == "promoted" && !a.IsOlder() && a.Lineage == s.from.Lineage && a.Epoch > s.from.Line().At.Epoch:
		s.Log.Warn("another host was promoted after the master of this repository: on the old master, stop ZEO and "+
			"the backups, and run zodbrepl rejoin after the first backup of the new master", "target", s.where,
			"host", a.Host, "epoch", a.Epoch)
	case a.Role == "promoted" && !a.IsOlder():
		s.Log.Log(ctx, level(a.Role), "the former master does not follow yet: run zodbrepl watch there (after a "+
			"failover, run zodbrepl rejoin first)", "target", s.where, "host", a.Host)
	case a.Condition != "" && a.Condition != "current" && a.Condition != "behind":
		s.Log.Log(ctx, level(a.Condition), "a standby does not follow; "+over, "target", s.where, "standby", a.Host,
			"condition", a.Condition, "reason", a.Message,
			"next", "on the standby, zodbrepl status shows what to do")
	case !l.Since.IsZero() && waits > lagLimit:
		s.Log.Log(ctx, level("lags"), "a standby lags: is watch running there? "+over, "target", s.where, "standby",
			a.Host, "increments", l.Increments, "waiting", waits.Round(time.Second), "applied", a.Entry.Name, "tid",
			a.LastTID)
	case a.Condition == "behind": // a rejoin has made it a standby, and watch has not followed since
	default:
		if s.reported().Has(file) { // whoever got that warning gets its end
			s.Log.Warn("a standby follows again", "target", s.where, "standby", a.Host)
		}
		s.reported().IsNewReason(file, "")
	}
}

// lag compares a standby status with the target as it was when the run began. A standby that has applied nothing
// lacks the newest chain.
func (s *shipment) lag(ctx context.Context, a repository.StandbyStatus) (Lag, error) {
	l := Lag{Host: a.Host, Data: a.Data}
	if s.before == (history.Ref{}) || s.before == a.Entry {
		return l, nil
	}
	timeline, err := s.own.Timeline(ctx, s.before)
	if err != nil {
		return l, err
	}
	applied := a.Entry.Name
	if applied == (history.Name{}) && s.from.Chain.Number > 0 {
		applied = history.Name{Epoch: s.from.Chain.Epoch, Number: s.from.Chain.Number - 1}
	}
	for _, end := range timeline {
		last := end.Name
		first := last.Zero().Next()
		if last.Epoch == applied.Epoch {
			first = applied.Next()
		}
		if last.Epoch < applied.Epoch || first.Compare(last) > 0 {
			continue
		}
		for name := first; l.Since.IsZero() && name.Compare(last) <= 0; name = name.Next() {
			r, err := s.own.Read(ctx, name)
			switch {
			case errors.Is(err, fs.ErrNotExist): // retention has removed it
				l.Since = a.Applied
			case err != nil:
				return l, err
			case !r.Created.After(time.Now()):
				l.Since = r.Created
			}
		}
		l.Increments += int(s.own.Count(ctx, history.Range{First: first, Last: last}))
	}
	return l, nil
}
