package monitor

import (
	"context"
	"errors"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
)

// examinations are this host's records about a copy.
type examinations struct {
	present, intact auditstate.Record
	healings        []auditstate.Healing
	isOwn           bool // the copy is the repository
}

// The consequence of Copy.IsUnrecorded, and its remedy.
const (
	unrecorded     = "an emptied repository may go unnoticed"
	unrecordedNext = "if the user of the backup sees this too, set XDG_STATE_HOME to a persistent directory"
)

// readEvidence adds this host's records to the repositories. They are in the first of them.
func (s *Status) readEvidence(ctx context.Context, places []Place) {
	if len(places) == 0 || places[0].Local == "" || s.Copies[0].Unknown { // it may be unresponsive
		return
	}
	now := clock.Now(ctx)
	for i := range s.Copies {
		c := &s.Copies[i]
		if c.Standby {
			continue
		}
		of := auditstate.Of{Repository: backend.Dir(places[0].Local), Copy: c.Where}
		e := &examinations{present: of.Read(ctx, auditstate.Present), intact: of.Read(ctx, auditstate.Intact),
			healings: of.Healings(ctx, now), isOwn: i == 0}
		c.examined = e
		if !e.isOwn && !c.Unknown {
			noteMissingMount(ctx, c, of, places, s.Copies[0].LastTID)
		}
		c.IsUnrecorded = e.isOwn && s.Data != "" && !s.isStandby() &&
			auditstate.Used{Data: s.Data}.Lacks(ctx, of.Repository, !e.present.Tried.IsZero())
		c.Complete = e.present.Since.UTC()
		switch since := e.intact.Since.UTC(); {
		case i == 0, !since.After(c.Verified): // measure has read the hints of a local repository
		case e.intact.IsPartial:
			c.PartlyVerified = since
		default:
			c.Verified = since
		}
		if n := len(e.healings); n > 0 && e.healings[n-1].Lost == "" && !(e.isOwn && e.healings[n-1].WasEmpty) {
			c.Healed = e.healings[n-1].At.UTC()
		}
	}
}

// noteMissingMount makes it the problem of a target that its path shows the disk below its mount point. It does not
// ask another host whose copy has the last transaction of the repository.
func noteMissingMount(ctx context.Context, c *Copy, of auditstate.Of, places []Place, last filestorage.TID) {
	i := slices.IndexFunc(places, func(p Place) bool { return p.Source.String() == c.Where })
	if i < 0 || c.LastTID >= last && repository.DirectoryOf(places[i].Source) == "" {
		return
	}

	target := places[i].Source
	if listed, ok := target.(listedOnce); ok {
		target = listed.Source
	}
	if err := of.MustBeMounted(ctx, target); errors.Is(err, auditstate.ErrUnmounted) {
		c.fail(err)
	}
}

// explainEmptied keeps a person from beginning a new history in a repository that has had one.
func (s *Status) explainEmptied(ctx context.Context, c *Copy, places []Place) {
	own := backend.Dir(places[0].Local)
	if own == "" || s.Data == "" || !(auditstate.Used{Data: s.Data}).Had(ctx, auditstate.OfOwn(own)) {
		return
	}
	backup := fault.Run("backup")
	if len(places) > 1 {
		backup = backup.With("--target", "TARGET")
	}
	problem := c.Problem + "; it had a log before"
	if c.unlogged == noBackupYet {
		problem = "the repository had backups, and is empty now"
	}
	c.setProblem(problem, fault.Stepf("check its mount, and see \"The repository is lost\" in the manual\n"+
		"to go on without refilling it: %s", backup))
}

// readMasterSince finds when the epoch of a master began. No examination was its duty before.
func (s *Status) readMasterSince(ctx context.Context) {
	if s.Promotion != nil {
		s.masterSince = s.Promotion.Time
	} else if len(s.Copies) > 0 && s.Copies[0].examined != nil {
		if first, err := repository.ReadLog(s.Copies[0].place).Read(ctx, history.Name{Epoch: s.Epoch}); err == nil {
			s.masterSince = first.Created
		}
	}
}

// isNeverVerified reports whether this host would have the record of a verification, and has none.
func (c Copy) isNeverVerified() bool {
	return c.examined != nil && c.Verified.IsZero() && c.PartlyVerified.IsZero()
}
