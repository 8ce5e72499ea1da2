package monitor

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore/node"
	"zodbrepl/restore/standby"
)

// checkHistory finds out whether the repositories have the history of this Data.fs.
func (p *preflight) checkHistory(ctx context.Context, v *triage.List) {
	if p.follows {
		p.checkFollowed(ctx, v)
		p.checkLater(ctx, v)
		return
	}
	var places []Place
	for _, s := range p.sites {
		if s.works && s.later == "" {
			places = append(places, Place{Source: s.place})
		} else if s.where == p.Repository {
			return // there is nothing to compare the targets with
		}
	}
	s, err := ReadStatus(ctx, StatusOptions{Data: p.Data, Blobs: p.Blobs, Places: places})
	if err != nil {
		fail(v, err)
		return
	}
	if !p.known && p.couldFollow() && s.Condition.Name == node.ConditionRefused {
		v.Note(triage.OK, "", "%s: this host is checked as a standby with a copy of Data.fs; if the master has moved "+
			"here instead, its first backup needs --adopt", s.Condition.Message)
		p.follows = true
		p.checkServer(v)
		p.checkFollowed(ctx, v)
		return
	}
	another := map[string]bool{}
	for _, c := range s.Copies { // what went back shares its beginning
		if !c.apart || c.Standby {
			continue
		}
		if shares, err := p.Shares(ctx, c.Where); err == nil && !shares {
			another[c.Where] = true
			if s.isCondition(c) {
				s.Condition = node.Condition{}
			}
		}
	}
	if err := p.otherMaster(ctx, s); err != nil { // its next steps replace those of a former master
		fail(v, err)
		s.Copies = slices.DeleteFunc(s.Copies[:1], s.isCondition)
		s.Condition = node.Condition{}
	}
	a := assessment{Status: s, List: v}
	a.assessCondition()
	for i, c := range s.Copies {
		switch {
		case another[c.Where]:
			p.checkShared(ctx, v, c.Where)
		case c.unlogged == onlyRepozo:
			v.Note(triage.OK, "", "%s has repozo backups, which the next backup continues", c.Where)
		case c.unlogged == noBackupYet:
			v.Note(triage.OK, "", "%s is empty, and will get a full backup", c.Where)
		case c.unlogged == noIncrement && i > 0:
			v.Note(triage.OK, "", "%s has no complete backup yet, and will get one", c.Where)
		case c.Problem != "":
			a.assessProblem(c)
		case c.Standby:
			v.Note(triage.OK, "", "%s follows as a standby", c.Where)
		case i == 0 || s.Copies[0].unlogged == noBackupYet: // nothing has compared it
			p.checkShared(ctx, v, c.Where)
		default:
			v.Note(triage.OK, "", "%s has the same history", c.Where)
		}
	}
	if _, err := os.ReadDir(p.Blobs); err != nil && p.Blobs != "" { // checkBlobs has reported it
		a.disks.blobs = nil
	}
	a.assessDisks()
	a.assessRecords()
}

// couldFollow reports whether this host has a repository to follow, and the key for it.
func (p *preflight) couldFollow() bool {
	return p.From != "" && !slices.ContainsFunc(p.sites, func(s *site) bool {
		return s.where == p.From && s.works && backend.AbilitiesOf(s.place).Has(backend.IsSealed)
	})
}

// otherMaster returns the refusal of a first backup that can take over from the master of a target; nil for any other.
func (p *preflight) otherMaster(ctx context.Context, s Status) error {
	for i, c := range s.Copies {
		isFirst := s.Copies[0].unlogged == noBackupYet || s.Condition.Name == node.ConditionRefused
		if i == 0 || c.Standby || !isFirst || p.Shares == nil {
			continue
		}
		if _, err := p.Shares(ctx, c.Where); errors.Is(err, continuity.ErrOtherMaster) {
			return err
		}
	}
	return nil
}

// checkShared compares the history in a repository with Data.fs.
func (p *preflight) checkShared(ctx context.Context, v *triage.List, where string) {
	shares, err := p.Shares(ctx, where)
	switch {
	case err != nil && !(shares && p.follows): // a standby only reads there
		fail(v, err)
	case shares:
		v.Note(triage.OK, "", "%s has the history of %s", where, p.Data)
	default:
		unused := "an empty directory"
		if strings.HasPrefix(where, "s3://") {
			unused = "an unused prefix"
		}
		v.Note(triage.Critical, "give the repository of this database, or "+unused,
			"%s has the history of another database than %s", where, p.Data)
	}
}

// checkFollowed finds out whether a standby can follow its repository.
func (p *preflight) checkFollowed(ctx context.Context, v *triage.List) {
	i := slices.IndexFunc(p.sites, func(s *site) bool { return s.where == p.From })
	if i < 0 {
		v.Note(triage.Critical, "give the repository with --from, or in the configuration",
			"no repository is configured for this standby to follow")
		return
	}
	if !p.sites[i].works {
		return
	}
	from := p.sites[i].place
	if backend.AbilitiesOf(from).Has(backend.IsSealed) {
		v.Note(triage.Critical, "give this host recovery.key", "%s cannot be followed: %s", from, backend.ErrSealed)
		return
	}
	if backend.AbilitiesOf(from).Has(backend.IsArchive) {
		v.Note(triage.Warning, "for a failover, follow a target that creates files exclusively",
			"%s is an archive: no promotion is decided there", from)
	}
	verdict, sight := standby.Look(ctx, from, p.state)
	err := standby.Refusal(verdict, p.state)
	if sight.Known && len(sight.Epochs) == 0 && p.state.Applied.Position == 0 {
		v.Add(triage.Failure.Early().With(fault.NextStep(err)), "",
			"%s is empty: there is nothing to follow yet", from)
		return
	}
	if err == nil && p.known {
		var s Status
		s, err = ReadStatus(ctx, StatusOptions{Data: p.Data, Source: from})
		if s.Condition.Name == node.ConditionDiverged {
			err = fault.New(fault.Diverged, "%s", s.Condition.Message).Remedy("%s", s.condition().step)
		}
	}
	switch {
	case err != nil:
		fail(v, err)
		return
	case p.exists && !p.known:
		p.checkShared(ctx, v, from.String())
	default:
		v.Note(triage.OK, "", "%s can be followed", from)
	}
	p.checkRoom(ctx, v, repository.ReadLog(from), sight.Line().At)
}

// checkLater finds out whether a standby could write to its own repositories if it were promoted.
func (p *preflight) checkLater(ctx context.Context, v *triage.List) {
	n := p.state.View(ctx, "")
	n.Role = history.Master
	for _, s := range p.sites {
		if !s.works || s.later == "" {
			continue
		}
		if s.where == p.Repository {
			if err := p.state.FirstBackupRefusal(ctx, s.place); err != nil {
				v.Add(triage.Failure.Early().With(fault.NextStep(err)), "", "%s", err)
			}
			continue
		}
		log := repository.ReadLog(s.place).Sight(ctx, n.Line, history.Hint{})
		d := history.Judge(history.Backup, history.View{Node: n, Log: log})
		if errors.Is(d.Error(), fault.Diverged) {
			v.Add(triage.Failure.Early().With(d.NextStep()), "",
				"%s (this host needs it when it is %s)", d.Text(), s.later)
		}
	}
}

// checkRoom finds out whether a full has room beside the Data.fs of a standby.
func (p *preflight) checkRoom(ctx context.Context, v *triage.List, log *history.Log, head history.Ref) {
	newest, ok, err := log.NewestIncrement(ctx, head)
	if err != nil || !ok {
		return // Look has found out why
	}
	facts, err := backend.Dir(filepath.Dir(p.Data)).Facts(ctx, ".")
	if err != nil {
		fail(v, err)
	} else if facts.Free >= 0 && facts.Free < newest.Data.Position {
		free, full := units.CompareBytes(facts.Free, newest.Data.Position)
		v.Note(triage.Critical, "free some space on that disk",
			"the disk of %s has %s free, but a full backup needs %s", p.Data, free, full)
	}
}
