package audit

import (
	"context"
	"maps"
	"slices"

	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

const (
	filesAtOnce    = 16
	decodersAtOnce = 4
	// maxSurveys is enough for a damaged entry that hides a vanished chain, a list and its blobs. Each needs two.
	maxSurveys = 14
)

// settler lets the examiner and the restorer alternate until no doubt is left. They do not know each other.
type settler struct {
	*scope
	conclusion
	examiner *examiner
	restorer *restorer
	// isPostponed: chains have vanished with the mount of the copy, and wait for it.
	isPostponed bool
}

// conclusion is the state in which settle has left the copy.
type conclusion struct {
	last     *survey          // nil: the turn has made none
	problem  error            // of the log or a chain, as the last survey has it
	vanished error            // see unrestored; the round goes on
	heir     repository.Stamp // see findHeir
	unnoted  error            // see noteChanges
}

func newSettler(sc *scope, pool *donorPool) *settler {
	return &settler{scope: sc, examiner: newExaminer(sc), restorer: newRestorer(sc, pool)}
}

// settle surveys the copy until each doubt is resolved, and returns the last survey. A file is in doubt after one
// survey, and is judged if the next one still needs it.
func (st *settler) settle(ctx context.Context) (*survey, error) {
	ex, r := st.examiner, st.restorer
	if err := r.mendMarker(ctx); err != nil {
		return nil, err
	}

	for round := range maxSurveys {
		doubts, progress := len(ex.doubts), r.progress
		s, needed, err := ex.examine(ctx)
		if err != nil {
			return nil, err
		}
		if len(ex.doubts)+len(s.vanished)+len(s.postponed) > 0 && st.wasPrunedSince(ctx, s) {
			continue
		}
		if doubts > 0 {
			doubted, err := ex.doubtedBlobs(ctx, s)
			if err != nil {
				return nil, err
			}
			needed = append(needed, doubted...)
		}

		if doubts > 0 || len(s.vanished) > 0 || round == 0 && len(ex.doubts) == 0 {
			if err := st.mend(ctx, s, needed); err != nil {
				return nil, err
			}
		}
		if len(ex.doubts) != doubts || r.progress != progress {
			continue
		}

		if err := r.unstack(ctx, s, ex.verdicts); err != nil {
			return nil, err
		}
		if r.progress == progress {
			st.conclude(ctx, s)
			return s, nil
		}
	}
	return nil, fault.New(nil, "%s keeps changing while it is examined", st.Place).
		Remedy("find out which other program writes there")
}

// settleSuspects is settle that also judges, and heals, the files that findings name. It reads no other file for them.
func (st *settler) settleSuspects(ctx context.Context, findings []finding.Finding) (*survey, error) {
	hasJournal := st.examiner.suspect(findings)
	s, err := st.settle(ctx)
	if err == nil && hasJournal {
		err = st.examiner.checkJournals(ctx, s)
	}
	return s, err
}

// mend judges the needed files, and puts back what is lost. The log comes first, since it describes the others.
func (st *settler) mend(ctx context.Context, s *survey, needed []heal.File) error {
	lock, err := st.lockHealing(ctx)
	if err != nil {
		return err
	}
	defer lock.Close()

	r := st.restorer
	before := r.progress
	switch {
	case st.isFollowed:
		r.hinderFollower()
	case !r.mayMend(s):
		r.hinder(fault.New(nil, "this host has not written its newest entry"))
	default:
		r.mendLog(ctx, s)
	}
	if r.progress > before {
		clear(st.examiner.verdicts)
		return ctx.Err()
	}

	verdicts, err := r.restoreFiles(ctx, s, needed)
	maps.Copy(st.examiner.verdicts, verdicts)
	return err
}

// conclude follows a survey after which nothing more could be learned or restored.
func (st *settler) conclude(ctx context.Context, s *survey) {
	c := conclusion{last: s, vanished: st.restorer.unrestored(s)}
	if len(s.problems) > 0 {
		c.problem = s.problems[0]
	}
	st.isPostponed = st.isPostponed || len(s.postponed) > 0

	st.endLosses(ctx, s)
	c.heir = st.assess().findHeir(s)
	c.unnoted = st.noteChanges(ctx, s)
	st.conclusion = c
}

// noteChanges tells other commands what only this host's records show. The note stays while the log has any problem.
func (st *settler) noteChanges(ctx context.Context, s *survey) error {
	changes := slices.Concat(s.changes, s.unlike)
	for _, was := range s.vanished {
		changes = append(changes, was.Vanished())
	}
	if st.isFollowed || len(changes) == 0 && len(s.problems) > 0 {
		return nil
	}
	if err := changes.Replace(ctx, st.Place, s.noted); err != nil && len(changes) > 0 {
		return fault.New(nil, "%s is lost or changed, and that cannot be recorded",
			fault.Path(st.Place, changes[0].Path())).Because(err)
	}
	return nil
}

// assess returns the assessment of the work so far.
func (st *settler) assess() assessment {
	r := st.restorer
	return assessment{scope: st.scope, facts: st.examiner.facts, conclusion: st.conclusion,
		spacePlan: r.space.spacePlan, written: r.written, obstacle: r.obstacle}
}

// damage returns the damage that the work so far has left, or nil.
func (st *settler) damage() error { return st.assess().damage() }

// hasPutOff reports whether a file of an older chain was not restored for lack of space.
func (st *settler) hasPutOff() bool { return st.restorer.space.shortage != nil }
