package monitor

import (
	"context"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/damagereport"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
	"zodbrepl/restore/standby"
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

// readRecords adds the drills and the findings in a repository. isOwn: this node backs up into it. In any other
// repository, the findings about Data.fs and its blobs are those of another node.
func (s *Status) readRecords(ctx context.Context, c *Copy, p Place, isOwn bool) {
	record := finding.Open(ctx, "", p.Source)
	_, isDamaged := record.Get(finding.DamagedRepository)
	s.readDrills(ctx, c, p.Source, isDamaged || record.Err() != nil)
	if p.Local != "" {
		record.Include(hints.Findings(ctx, backend.Dir(p.Local))...)
	}
	if isOwn && s.Data != "" { // no backup has moved them to Data.fs yet, or its account may not write there
		for _, f := range damagereport.Unclaimed(ctx, record, s.Epoch) {
			s.Findings = append(s.Findings, RecordedFinding{damagereport.Inherited(f, s.Data), p.Source.String()})
		}
	}
	record.For(ctx, s.master())
	s.addFindings(record, p.Source.String(), func(f finding.Finding) bool {
		return isOwn && !damagereport.IsForwarded(f) || !f.Kind.IsOfNode()
	})
	_, c.BlobsOut = record.Get(finding.BlobsLeftOut)
	if f, ok := record.Get(finding.UnsavedBlobs); ok && isOwn && c.Problem == "" {
		c.fail(fault.New(nil, "the last backup has failed").Because(f.Err()))
		c.cause = f.Problem
	}
}

// readDrills adds the evidence of a repository. A fault in one repository is not over because another one was
// recovered since. mayBeDamaged: the repository has, or may have, a finding about its files.
func (s *Status) readDrills(ctx context.Context, c *Copy, src backend.Source, mayBeDamaged bool) {
	last, proven, err := repository.ReadDrills(ctx, src)
	if err != nil {
		s.addUnread(src.String(), fault.New(nil, "cannot read the results of the drills in %s", src).Because(err))
	}
	if last != nil {
		isOver := !last.OK && last.HasFinding && !mayBeDamaged
		isFault := !last.OK && !isOver
		if s.Drill == nil || !s.hasDrillFault() && (isFault || last.Started.After(s.Drill.Started)) {
			s.Drill = last
			s.drillIn = c.Where
			s.isDrillOver = isOver
		}
	}
	if err == nil && backend.AbilitiesOf(src).Has(backend.IsEncrypted) {
		c.keyDrilled = &proven
	}
	if proven.After(s.Drilled) {
		s.Drilled = proven
	}
}

// hasDrillFault reports whether a drill has found a fault that is not known to be over.
func (s Status) hasDrillFault() bool { return s.Drill != nil && !s.Drill.OK && !s.isDrillOver }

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
	record.For(ctx, s.master())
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

// findAbandoned adds the transactions that the promotion of this master has left in the repository that it followed,
// or in another copy. It skips a repository that is reported as unreadable: a second read would wait as long.
func (s *Status) findAbandoned(ctx context.Context, o StatusOptions, st node.State) {
	isReadable := func(src backend.Source) bool {
		return !slices.ContainsFunc(s.Copies, func(c Copy) bool { return c.Unknown && c.Where == src.String() })
	}
	followed := o.Source
	if followed != nil && (s.Condition.Name == node.ConditionNoSource || !isReadable(followed)) {
		followed = nil
	}
	var others []backend.Source
	for _, p := range o.Places {
		if isReadable(p.Source) {
			others = append(others, p.Source)
		}
	}

	data, err := filepath.Abs(s.Data)
	if err != nil {
		s.addUnread(s.Data, err)
		return
	}
	var own backend.Source
	if len(o.Places) > 0 {
		own = o.Places[0].Source
	}
	s.left = standby.FindAbandoned(ctx, data, st, own, followed, others...)
	if f := s.left.Finding; f != nil {
		s.Findings = append(s.Findings, RecordedFinding{Finding: *f})
	}
	for _, where := range slices.Sorted(maps.Keys(s.left.Unread)) {
		s.addUnread(where, s.left.Unread[where])
	}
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

// Uncleared returns the gravest of the problems that commands have recorded about a node and its places, unless that
// is a warning: a finding, a drill that has failed, or a record that cannot be read. It reads nothing else. Without
// Data it leaves out the findings about the node. The first place is the master's own repository if it is Local.
func Uncleared(ctx context.Context, o StatusOptions) error {
	a := assessment{Status: Status{Data: o.Data, blobs: o.Blobs}, List: new(triage.List)}
	if o.Data != "" {
		st, _, _ := node.ReadState(ctx, o.Data) // the role only selects the next step
		a.Role = string(st.Role)
		a.readDataFindings(ctx)
	}
	for i, p := range o.Places {
		isOwn := i == 0 && o.Data != "" && p.Local != ""
		if isOwn {
			a.Epoch = hints.ReadOwn(ctx, p.Source).Log.Head.Epoch
		}
		c := Copy{Where: p.Source.String(), place: p.Source}
		a.readRecords(ctx, &c, p, isOwn)
		a.Copies = append(a.Copies, c)
	}
	a.assessDrill()
	a.assessRecords()
	if all := a.Distinct(); len(all) > 0 && all[0].Level != triage.Warning {
		return fault.New(nil, "%s", all[0].Text).About(all[0].About).Remedy("%s", all[0].Next)
	}
	return nil
}
