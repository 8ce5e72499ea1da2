package audit

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/health/auditstate"
	"zodbrepl/internal/health/heal"
	"zodbrepl/internal/repo/layers"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/clock"
)

const (
	filesAtOnce    = 16
	decodersAtOnce = 4
	// maxSurveys is enough for a damaged entry that hides a vanished chain, a list and its blobs. Each needs two.
	maxSurveys = 14
)

// settle surveys the copy until each doubt is resolved, and returns the last survey. A file is in doubt after one
// survey, and is judged if the next one still needs it.
func (r *run) settle(ctx context.Context) (*survey, error) {
	type marked interface {
		MendMarker(context.Context) (string, error)
	}
	if bucket, ok := layers.Storage(r.Place).(marked); ok && r.MayWrite {
		if name, err := bucket.MendMarker(ctx); err != nil {
			return nil, err
		} else if name != "" {
			r.restored(name)
		}
	}
	for round := range maxSurveys {
		var needed []heal.File
		doubts, progress := len(r.doubts), r.progress
		take := func(s *survey, f heal.File) {
			if _, isJudged := r.verdicts[f.Name]; s.doubts[f.Name] && !isJudged && !isEntry(f.Name) {
				needed = append(needed, r.withEntry(ctx, s, f))
			}
		}
		s, err := r.survey(ctx, func(s *survey, f heal.File) {
			if size := s.size(f.Name); size < 0 || f.Size >= 0 && size != f.As(size).Size {
				r.doubts[f.Name] = true
			}
			take(s, f)
		})
		if err != nil {
			return nil, err
		}
		r.doubtProblems(s)
		if len(r.doubts)+len(s.vanished)+len(s.postponed) > 0 && r.wasPrunedSince(ctx, s) {
			continue
		}
		if doubts > 0 {
			for b, err := range s.blobs() {
				if err != nil {
					return nil, err
				}
				take(s, heal.BlobOf(b))
			}
			for _, f := range r.unloggedSuspects(ctx, s) {
				take(s, f)
			}
		}
		if doubts > 0 || len(s.vanished) > 0 || round == 0 && len(r.doubts) == 0 {
			if err := r.mend(ctx, s, needed); err != nil {
				return nil, err
			}
		}
		if len(r.doubts) == doubts && r.progress == progress {
			if err := r.unstack(ctx, s); err != nil {
				return nil, err
			} else if r.progress > progress {
				continue
			}
			if r.problem = nil; len(s.problems) > 0 {
				r.problem = s.problems[0]
			}
			if r.vanished = r.unrestored(s); len(s.postponed) > 0 {
				r.record.IsPostponed = r.depth == auditstate.Present
			}
			r.endLosses(ctx, s)
			r.heir = r.findHeir(s)
			r.unnoted = r.noteChanges(ctx, s)
			r.last = s
			return s, nil
		}
	}
	return nil, fault.New(nil, "%s keeps changing while it is examined", r.Place).
		Remedy("find out which other program writes there")
}

// doubtProblems doubts the files that the catalog complains of. An entry that does not fit may be the one before it.
func (r *run) doubtProblems(s *survey) {
	for _, p := range s.problems {
		if _, isData := repository.ParseFileName(p.File); isData && s.size(p.File) >= 0 {
			r.doubts[""] = true // it lies after a gap, or its .dat is wrong: the next survey shows whether that lasts
			continue
		}
		r.doubts[p.File] = true
		if name, err := history.ParseName(path.Base(p.File)); err == nil && name.Number > 0 {
			name.Number--
			r.doubts[name.Path()] = true
		}
	}
}

// lockHealing waits a while for another run that heals the copy.
func (r *run) lockHealing(ctx context.Context) (lock *backend.Lock, err error) {
	_ = clock.Poll(ctx, time.Minute, 100*time.Millisecond, func() bool {
		lock, err = r.of.Lock(ctx, "heal")
		return !errors.Is(err, fault.Busy)
	})
	return lock, err
}

// mend judges the needed files, and puts back what is lost. The log comes first, since it describes the others.
func (r *run) mend(ctx context.Context, s *survey, needed []heal.File) error {
	lock, err := r.lockHealing(ctx)
	if err != nil {
		return err
	}
	defer lock.Close()
	mayWrite := r.MayWrite && !s.hasOtherEnd
	if before := r.progress; r.isFollowed {
		r.hinderFollower()
	} else if !mayWrite {
		r.hinder(fault.New(nil, "this host has not written its newest entry"))
	} else if r.mendLog(ctx, s); r.progress > before {
		clear(r.verdicts)
		return ctx.Err()
	}
	if mayWrite {
		if err := r.planSpace(ctx, s, needed); err != nil {
			return err
		}
	}
	type outcome struct{ damage, obstacle error }
	isBare := slices.ContainsFunc(needed, isBlob) && r.hasBareStore(ctx, s)
	judge := func(ctx context.Context, f heal.File) (o outcome) {
		switch o.damage = f.Check(ctx, r.Place); {
		case !heal.IsLost(o.damage):
		case !mayWrite:
			o.obstacle = errNoCopy
		case isBare && isBlob(f):
			o.obstacle = fault.New(nil, "blobs/ is nearly empty, and may be a mount point").
				Remedy("if a file system belongs there, mount it")
		default:
			o.obstacle = r.restore(ctx, f)
		}
		return o
	}
	atOnce := filesAtOnce
	if r.IsOwn { // each takes the lock of the repository
		atOnce = 1
	}
	for f, o := range streams.Ahead(ctx, slices.Values(needed), atOnce, judge) {
		switch {
		case ctx.Err() != nil, o.damage != nil && !heal.IsLost(o.damage):
			return cmp.Or(ctx.Err(), o.damage)
		case errors.Is(o.obstacle, fault.Busy):
			return o.obstacle
		case o.damage != nil && o.obstacle == nil:
			o.damage = nil
			r.restored(f.Name)
		case r.putsOff(f, o.obstacle):
		case o.obstacle != errNoCopy:
			r.hinder(o.obstacle)
		}
		r.verdicts[f.Name] = o.damage
	}
	return nil
}

func isBlob(f heal.File) bool { return strings.HasPrefix(f.Name, "blobs/") }

// hasBareStore reports whether blobs/ exists without the directories of most blobs, unless it is being refilled. New
// blobs may have been written below a mount point, so it need not be empty.
func (r *run) hasBareStore(ctx context.Context, s *survey) bool {
	past := r.of.Healings(ctx, r.now)
	if n := len(past) - 1; backend.AbilitiesOf(r.Place).Has(backend.StoresObjects) || r.of.WasEmptied(ctx) ||
		n >= 0 && strings.HasPrefix(past[n].First, "blobs/") && r.now.Sub(past[n].At) < oneIncident {
		return false
	}
	dirs, err := r.Place.List(ctx, "blobs")
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	has, balance := map[string]bool{}, 0
	for _, dir := range dirs {
		has["blobs/"+dir.Name()] = true
	}
	for b := range s.blobs() {
		if balance++; !has[dirOf(heal.BlobOf(b).Name)] {
			balance -= 2
		}
	}
	return balance < 0
}

// restored counts a file. A .dat may be written twice, as its entries come back. A file that needs more stays damaged.
func (r *run) restored(name string) {
	if r.written[name]++; r.written[name] <= 2 {
		r.progress++
	}
	r.Healed, r.firstFile = len(r.written), cmp.Or(r.firstFile, name)
}

// hinder notes why something may not have been put back.
func (r *run) hinder(err error) {
	if err == nil || r.obstacle != nil {
		return
	}
	repair := fault.Run("repair", "-r", r.Place)
	if r.isSealed() || errors.Is(err, backend.ErrSealed) {
		repair = repair.With("--key", "RECOVERY.KEY")
	}
	next := fault.Stepf("restore it from another copy: %s", repair)
	switch advice := fault.Advice(err); {
	case r.isAlone():
		next = advice
	case errors.Is(err, backend.ErrSealed):
	case errors.Is(err, fs.ErrPermission):
		next = fault.Stepf("with an account that may read the other copies and overwrite files here: %s", repair)
	case advice != fault.Step{}:
		next = fault.Stepf("%s\nthen %s", advice, next)
	}
	r.obstacle = fault.New(nil, "").Because(err).Remedy("%s", next)
}
