package monitor

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/unrepaired"
	"zodbrepl/restore/internal/abandoned"
	"zodbrepl/restore/node"
)

// RecordedFinding is a fault that a command has found, and that no examination has cleared since.
type RecordedFinding struct {
	finding.Finding
	// Repository has the record of the finding; "": it is beside Data.fs.
	Repository string `json:"repository,omitempty"`
}

// unreadRecord is a record of findings or drills that could not be read completely.
type unreadRecord struct {
	where string // the repository; "": it is beside Data.fs
	err   error
}

// readEvidence adds the drills and the findings in the repository that is the last of the Copies. isOwn: this node
// backs up into it. In any other repository, the findings about Data.fs and its blobs are those of another node.
func (s *Status) readEvidence(ctx context.Context, p Place, isOwn bool) {
	s.readDrills(ctx, p.Source)
	record := finding.Open(ctx, "", p.Source)
	if p.Local != "" {
		record.Include(hints.Findings(ctx, backend.Dir(p.Local))...)
	}
	record.For(s.master())
	s.addFindings(record, p.Source.String(), func(f finding.Finding) bool {
		return isOwn && !unrepaired.IsForwarded(f) || !f.Kind.IsOfNode()
	})
	c := &s.Copies[len(s.Copies)-1]
	_, c.BlobsOut = record.Get(finding.BlobsLeftOut)
	if f, ok := record.Get(finding.UnsavedBlobs); ok && isOwn && c.Problem == "" {
		c.fail(fault.New(nil, "the last backup has failed").Because(f.Err()))
	}
}

// master identifies this node in the findings of a repository.
func (s Status) master() finding.Master {
	m := finding.Master{Epoch: s.Epoch}
	if s.Data != "" {
		path, _ := incremental.ResolveData(s.Data) // a path that differs leaves the decision to the epoch
		m.Data = history.Printable(path)
	}
	return m
}

// KeepFindings records in the master's own repository what the next reading may not see although it is not repaired: a
// server that commits into another file than Data.fs leaves no trace when it stops, and a pack hides a rollback. It
// clears a rollback that is repaired. It also records the transactions that a promotion has left behind.
func (s Status) KeepFindings(ctx context.Context, log *slog.Logger, repo backend.Dir) {
	s.left.Keep(ctx, log)
	var own Copy
	if i := slices.IndexFunc(s.Copies, func(c Copy) bool { return c.Where == repo.String() }); i >= 0 {
		own = s.Copies[i]
	}
	data, err := filepath.Abs(s.Data)
	if err != nil || !s.server.Astray && own.lost == 0 && own.regained == 0 {
		return
	}
	if len(repository.ReadLog(repo).Sight(ctx, history.Line{}, history.Hint{}).Epochs) == 0 {
		return // it may be an empty mount point
	}
	record := finding.Open(ctx, "", repo)
	record.For(s.master())
	if s.server.Astray {
		record.KeepAstray(ctx, log, data, s.server)
		return
	}
	switch recorded, _ := record.Get(finding.LostTransactions); {
	case own.lost != 0 && recorded.TID == 0:
		f := finding.New(finding.LostTransactions, finding.Recent, data,
			repository.WentBack(data, own.Where, s.blobs, own.lost))
		f.TID = own.lost
		record.Keep(ctx, log, f)
	case own.regained != 0 && recorded.TID == own.regained:
		record.Settle(ctx, log, finding.LostTransactions, finding.Recent, data, nil)
	}
}

// findAbandoned adds the transactions that the promotion of this master has left in the repository that it followed.
// It skips a repository that is reported as unreadable: a second read would wait as long.
func (s *Status) findAbandoned(ctx context.Context, src backend.Source, st node.State) {
	isUnreadable := func(c Copy) bool { return c.Unknown && c.Where == src.String() }
	if src == nil || s.Condition.Name == node.ConditionNoSource || slices.ContainsFunc(s.Copies, isUnreadable) {
		return
	}
	data, err := filepath.Abs(s.Data)
	if err == nil {
		s.left, err = abandoned.Examine(ctx, data, st, src)
	}
	if f := s.left.Finding; f != nil {
		s.Findings = append(s.Findings, RecordedFinding{Finding: *f})
	}
	s.addUnread(src.String(), err)
}

// readDataFindings adds the findings that are stored beside Data.fs.
func (s *Status) readDataFindings(ctx context.Context) {
	s.addFindings(finding.Open(ctx, s.Data, nil), "", func(finding.Finding) bool { return true })
}

// explainDamage makes the recorded damage the condition of a Data.fs that cannot be read, and reports whether there is
// such a finding.
func (s *Status) explainDamage(ctx context.Context) bool {
	record := finding.Open(ctx, s.Data, nil)
	f, ok := record.Get(finding.AlteredData)
	if !ok {
		f, ok = record.Get(finding.DamagedData)
	}
	if ok {
		*s = Status{Data: s.Data, Role: s.Role, Size: s.Size, Findings: []RecordedFinding{{Finding: f}}}
		s.set(newCondition(node.ConditionFailed, f.Problem, fault.NextStep(f.Err())))
	}
	return ok
}

func (s *Status) addFindings(record *finding.Record, where string, concerns func(finding.Finding) bool) {
	for _, f := range record.All() {
		if concerns(f) {
			s.Findings = append(s.Findings, RecordedFinding{f, where})
		}
	}
	s.addUnread(where, record.Err())
}

func (s *Status) addUnread(where string, err error) {
	if err != nil {
		s.Unread = append(s.Unread, err.Error())
		s.unread = append(s.unread, unreadRecord{where, err})
	}
}

// recorded returns the deepest finding of a kind, the zero value if there is none.
func (s Status) recorded(kind finding.Kind) RecordedFinding {
	if i := slices.IndexFunc(s.Findings, func(f RecordedFinding) bool { return f.Kind == kind }); i >= 0 {
		return s.Findings[i]
	}
	return RecordedFinding{}
}

// checkFindings reports the recorded findings, except those that the verdict has found again by itself.
func (s Status) checkFindings(v *Verdict) {
	for _, u := range s.unread {
		v.about(u.where, func() { v.advise(Unknown, fault.Advice(u.err), "%s", u.err) })
	}
	for i, f := range s.Findings {
		if i > 0 && f.Kind == finding.DamagedData && s.Findings[i-1].Kind == f.Kind {
			continue // a deeper examination has found the first damage
		}
		isShown := slices.ContainsFunc(v.Findings, func(o Finding) bool { return strings.Contains(o.Text, f.Problem) })
		if isShown || f.Kind == finding.LostTransactions && s.Condition.Name == node.ConditionDiverged {
			continue
		}
		level, text := Critical, f.Problem
		if f.Kind.IsWarning() {
			level = Warning
		}
		if f.Kind == finding.DamagedRepository {
			text = fmt.Sprintf("%s is damaged: %s", f.Repository, f.Problem)
		}
		if f.Depth > finding.Recent && !f.Found.IsZero() {
			text += fmt.Sprintf(" (found at %s)", fault.Time(f.Found))
		}
		v.about(f.about(), func() { v.advise(level, f.nextStep(s), "%s", text) })
	}
}

// about returns the copy that a finding concerns, or "".
func (f RecordedFinding) about() string {
	if f.Kind == finding.DamagedRepository || f.Kind == finding.BlobsLeftOut {
		return f.Repository
	}
	return ""
}

// nextStep returns the repair, and the examination that clears the finding unless every backup makes it.
func (f RecordedFinding) nextStep(s Status) fault.Step {
	repair := fault.InRepository(f.Err(), f.Repository)
	var clears fault.Command
	if f.Kind == finding.DamagedBlobs && f.Repository == "" { // of a standby
		if f.Repository = "REPOSITORY"; len(s.Copies) > 0 {
			f.Repository = s.Copies[0].Where
		}
	}
	switch isStandby := s.Role == string(node.Standby); {
	case f.Kind == finding.DamagedRepository && f.Depth > finding.Recent:
		clears = fault.Run("verify", "-r", f.Repository)
	case f.Kind == finding.DamagedBlobs && f.Depth == finding.Thorough:
		clears = fault.Run("verify", "-r", f.Repository, "--blobs", f.Subject)
	case f.Kind == finding.DamagedBlobs:
		clears = fault.Run("verify", "-r", f.Repository, "--blobs", f.Subject, "--quick")
	case f.Kind == finding.AlteredData: // the repair clears it
		return repair
	case f.Kind == finding.DamagedObjects && f.Depth == finding.Thorough:
		clears = fault.Run("check-fs", "-f", s.Data, "--objects", "--blobs", cmp.Or(s.blobs, "DIR"))
	case f.Kind == finding.DamagedObjects || f.Kind == finding.DanglingReferences:
		clears = fault.Run("check-fs", "-f", s.Data, "--objects")
	case f.Kind.IsOfData() && f.Repository == "" && (isStandby || f.Depth > finding.Recent):
		clears = fault.Run("check-fs", "-f", s.Data)
	case f.Kind == finding.DamagedData && f.Depth > finding.Recent:
		clears = fault.Run("backup", "--deep")
	default:
		return repair
	}
	isSealed := func(c Copy) bool {
		return c.Where == f.Repository && backend.AbilitiesOf(c.place).Has(backend.IsSealed)
	}
	if clears.Name == "verify" && slices.ContainsFunc(s.Copies, isSealed) {
		clears = clears.With("--key", "recovery.key")
	}
	step := fault.Stepf("%s\nafter the repair, clear this finding: %s",
		cmp.Or(repair, fault.Stepf("repair %s", f.Subject)), clears)
	switch {
	case f.Kind == finding.DamagedData && f.Depth > finding.Recent && s.Role != string(node.Standby):
		return fault.Stepf("do not restart the ZEO server: it may cut Data.fs off at the damage\n%s", step)
	case f.Kind == finding.DamagedRepository:
		accept := "remove the files " + string(f.Kind) + ".* from " + fault.Path(f.Repository, "findings")
		if filepath.IsAbs(f.Repository) {
			accept = "rm " + fault.Quote(filepath.Join(f.Repository, "findings", string(f.Kind))) + ".*"
		}
		return fault.Stepf("%s\nif no copy has the file, verify finds the damage until prune has removed that chain; "+
			"to accept it until then, after each verify: %s", step, accept)
	}
	return step
}
