package audit

import (
	"context"
	"slices"
	"time"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/health/auditstate"
)

// Retains reports for each of several recovery points, the newest first, whether a retention policy selects it.
type Retains func(points []time.Time) []bool

// recoveryPoints are those that a copy has or has had, with its policy.
type recoveryPoints struct {
	retains Retains
	points  []repository.Stamp
	chains  []repository.Stamp // the points that are full backups
	names   []repository.NamedMoment
}

// recoveryPoints returns those of a repository's files under the policy of the copy. ok is false if that is unknown.
func (sc *scope) recoveryPoints(ctx context.Context, repo *repository.Repository) (p recoveryPoints, ok bool) {
	if sc.Policy == nil {
		return p, false
	}
	if p.retains = sc.Policy(); p.retains == nil {
		return p, false
	}
	names, err := repository.ReadNames(ctx, sc.Repository) // it has those of all copies
	if err != nil {
		return p, false
	}

	p.names = names
	for _, f := range repo.Files() {
		p.points = append(p.points, f.Stamp)
		if f.Kind == history.Full {
			p.chains = append(p.chains, f.Stamp)
		}
	}
	return p, true
}

// hasExpired reports whether the policy selects no point of a chain. hasUnknownEnd: the chain had later points than
// the known ones; they are taken to reach until the next chain began.
func (p recoveryPoints) hasExpired(chain repository.Stamp, hasUnknownEnd bool) bool {
	isNamed := func(n repository.NamedMoment) bool { return n.Chain == chain || n.Chain == "" }
	until, hasEnded := p.endOf(chain)
	if !hasEnded || slices.ContainsFunc(p.names, isNamed) {
		return false
	}

	from := chain.Time()
	times := []time.Time{from}
	if hasUnknownEnd {
		times = append(times, until.Add(-time.Second))
	}
	for _, point := range p.points {
		times = append(times, point.Time())
	}
	slices.SortFunc(times, func(a, b time.Time) int { return b.Compare(a) })
	times = slices.CompactFunc(times, time.Time.Equal)

	for i, isRetained := range p.retains(times) {
		if isRetained && !times[i].Before(from) && times[i].Before(until) {
			return false
		}
	}
	return true
}

// expired returns those of the missing chains that the policy of the copy would have removed by now.
func (sc *scope) expired(ctx context.Context, s *survey, missing []auditstate.Reach) (expired []auditstate.Reach) {
	if len(missing) == 0 {
		return nil
	}
	p, ok := sc.recoveryPoints(ctx, s.Repo)
	if !ok {
		return nil
	}
	for _, was := range missing {
		p.points = append(p.points, was.Stamp)
		p.chains = append(p.chains, was.Stamp)
	}
	// The times of their deltas are unknown, and pauses change what a policy selects. So both extremes must agree.
	busy := p.withDailyDeltas(missing)
	for _, was := range missing {
		if p.hasExpired(was.Stamp, hasDeltas(was)) && busy.hasExpired(was.Stamp, hasDeltas(was)) {
			expired = append(expired, was)
		}
	}
	return expired
}

func hasDeltas(was auditstate.Reach) bool {
	return was.Last.Name != was.Chain || was.Chain == history.Name{}
}

// withDailyDeltas adds a point for each day of those of the missing chains that had deltas.
func (p recoveryPoints) withDailyDeltas(missing []auditstate.Reach) recoveryPoints {
	const day = 24 * time.Hour
	p.points = slices.Clone(p.points)
	for _, was := range missing {
		until, hasEnded := p.endOf(was.Stamp)
		if !hasEnded || !hasDeltas(was) {
			continue
		}
		for at := was.Stamp.Time().Add(day); at.Before(until); at = at.Add(day) {
			p.points = append(p.points, repository.StampAt(at))
		}
	}
	return p
}

// endOf returns when the chain after one began.
func (p recoveryPoints) endOf(chain repository.Stamp) (_ time.Time, hasEnded bool) {
	later := slices.DeleteFunc(slices.Clone(p.chains), func(s repository.Stamp) bool { return s <= chain })
	if len(later) == 0 {
		return time.Time{}, false
	}
	return slices.Min(later).Time(), true
}
