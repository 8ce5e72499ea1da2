package coverage

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"zodbrepl/filestorage/patch"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/placement"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// The settings do not show whether cron or another host prunes a copy. Only the traces of a prune do.
const (
	day = 24 * time.Hour
	// firstPruneWithin lets a weekly job remove the first expired chain.
	firstPruneWithin = 8 * day
	// prunedEvery is the longest pause of a job that has run before.
	prunedEvery = 32 * day
)

// unpruned returns a note if a master's copy has had chains to remove for a while, and shows no trace of a prune.
func (s Site) unpruned(ctx context.Context, c Copy) []Note {
	then := s.Now.Add(-firstPruneWithin)
	_, isMaster := hints.Backups.LastSuccess(s.Repository)
	switch {
	case !isMaster, c.HasHolds, c.Since.After(then), c.Count() < 2, c.chains[1].stamp.Time().After(then):
		return nil
	case c.Local == "" && c.OfPrune == nil:
		return nil // a prune there leaves no trace while nothing has expired
	case c.mayBePruned(ctx, s.Now):
		return nil
	}

	message, step := s.describeUnpruned(c)
	if c.OfPrune == nil {
		step = fault.Stepf("choose keep settings, and %s\nto keep everything, set keep-last: -1", step)
		return []Note{newNote(notPruned, c.src, message, step)}
	}
	expired := s.expired(c, then)
	if c.Local == "" && len(expired) > 0 {
		bases := s.neededBases(ctx, c)
		expired = slices.DeleteFunc(expired, func(stamp repository.Stamp) bool { return bases[stamp] })
	}
	if len(expired) == 0 {
		return nil
	}
	message += fmt.Sprintf(": %s expired over a week ago", fault.Count(int64(len(expired)), "chain"))
	return []Note{newNote(notPruned, c.src, message, step)}
}

// expired returns the chains of a copy that had surely expired at a time.
func (s Site) expired(c Copy, at time.Time) (stamps []repository.Stamp) {
	for _, v := range s.decide(c, c.OfPrune, nil, at) {
		if v.Retention == placement.Expired {
			stamps = append(stamps, v.Stamp)
		}
	}
	return stamps
}

// neededBases returns the expired chains on which a retained patch may rest. A prune would keep them too.
func (s Site) neededBases(ctx context.Context, c Copy) map[repository.Stamp]bool {
	records := auditstate.Of{Repository: s.Repository, Copy: c.src.String()}
	known, _ := records.Reaches(ctx) // the audit reports the error
	expired := s.expired(c, s.Now)

	bases := map[repository.Stamp]bool{}
	for i := 1; i < len(c.chains); i++ {
		stamp := c.chains[i].stamp
		if slices.Contains(expired, stamp) || !slices.Contains(expired, c.chains[i-1].stamp) {
			continue
		}
		for _, base := range c.chains[max(i-s.countBases(ctx, known, stamp), 0):i] {
			bases[base.stamp] = true
		}
	}
	return bases
}

// countBases returns on how many chains before it a chain may rest. Only the repository is read, not the copy.
func (s Site) countBases(ctx context.Context, known []auditstate.Reach, stamp repository.Stamp) int {
	if i := slices.IndexFunc(known, func(r auditstate.Reach) bool { return r.Stamp == stamp }); i >= 0 {
		full, err := repository.ReadLog(s.Repository).Read(ctx, known[i].Chain)
		switch {
		case err != nil, full.Data == nil, repository.StampOf(full.Data.File) != stamp:
		case full.Data.Patch == nil:
			return 0
		default:
			return full.Data.Patch.Depth
		}
	}
	if s.HasPatches {
		return patch.MaxDepth
	}
	return 0
}

func (s Site) describeUnpruned(c Copy) (message string, step fault.Step) {
	step = fault.Text("set prune-targets: true in the configuration, or schedule a prune on a host that may " +
		"delete there")
	if c.Local == s.Repository {
		step = fault.Text("set prune: true in the configuration, or schedule a daily prune")
	}
	switch {
	case c.Local == "":
		return "was never pruned", fault.Stepf("%s\nif another host prunes it with a longer policy, put that into "+
			"the target's URL", step)
	case repository.PrunedSince(c.Local, time.Time{}):
		return "is no longer pruned", step
	}
	return "is never pruned", step
}

// mayBePruned reports whether a copy has the trace of a prune. Only in a local directory is the age of a trace known.
func (c Copy) mayBePruned(ctx context.Context, now time.Time) bool {
	if c.Local != "" {
		last, _ := hints.Retentions.LastSuccess(c.Local)
		return now.Sub(last.Began) < prunedEvery || repository.PrunedSince(c.Local, now.Add(-prunedEvery))
	}
	if len(c.pruned.Pruned) > 0 {
		return true
	}
	if !backend.AbilitiesOf(c.src).Has(backend.CanAppend) { // only a plain directory has hints
		return false
	}
	_, err := backend.ReadSmall(ctx, c.src, "hints/prune.done", 1)
	return !errors.Is(err, fs.ErrNotExist)
}

// FormerRepository returns a note if a standby still has the repository into which it backed up as the
// master, and nobody prunes that. src is the directory dir with a timeout, and epochs are those of the standby.
//
// A policy counts from the newest recovery point, so no further chain expires there, and one prune ends the note.
func FormerRepository(ctx context.Context, src backend.Source, dir backend.Dir, epochs history.Zeros,
	now time.Time) []Note {
	log := repository.ReadLog(src)
	sight := log.Sight(ctx, history.Line{}, history.Hint{})
	if !sight.Known || len(sight.Epochs) == 0 {
		return nil
	}
	newest, ok, _ := log.NewestIncrement(ctx, sight.Line().At)
	_, wasOwn := hints.Backups.LastSuccess(dir)
	if !ok || !wasOwn {
		return nil
	}
	// Without a later epoch, the new master backs up or ships there.
	later := slices.IndexFunc(epochs, func(e *history.Entry) bool { return e.Epoch > newest.Epoch })
	if later < 0 || isPrunedWithoutBackups(ctx, dir, epochs[later].Created, now) {
		return nil
	}

	message := "is never pruned: this host is a standby now, and its backups ended at " +
		fault.Time(newest.Created.Truncate(time.Second))
	step := fault.Stepf("once its older chains are in another copy, or no longer needed: %s",
		fault.Run("prune", "-r", src, "--keep-last", "1"))
	return []Note{newNote(notPruned, src, message, step)}
}

// isPrunedWithoutBackups reports whether a former master's repository has been pruned since the host lost its role, or
// recently by another job than the backup.
func isPrunedWithoutBackups(ctx context.Context, dir backend.Dir, promoted, now time.Time) bool {
	last, _ := hints.Retentions.LastSuccess(dir)
	daily := hints.ReadPrune(ctx, dir).Pruned[dir.String()]
	isOfBackup := last.Began.Sub(daily) < time.Hour // an audit may come between the two times
	return last.Began.After(promoted) || !isOfBackup && now.Sub(last.Began) < prunedEvery
}
