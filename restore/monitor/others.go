package monitor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
	"zodbrepl/restore/standby"
)

// OtherMaster is a master other than this node, found in the source.
type OtherMaster struct {
	Host  string `json:"host"`
	Epoch int    `json:"epoch"`
	// Relation is "split-brain": both were promoted, and neither follows the other; or "superseded": it was promoted
	// after this node.
	Relation string `json:"relation"`
	// CommonTID and CommonPosition are the end of the history that both share, as far as the promotions record it. A
	// pack moves positions.
	CommonTID      filestorage.TID `json:"common_tid"`
	CommonPosition int64           `json:"common_position"`
	// OnlyHere counts the transactions of Data.fs behind the common ones. Absent: it is not known.
	OnlyHere *int64 `json:"only_here_count,omitempty"`
}

// Conditions of a Status only. The first is also a relation of two masters.
const (
	conditionSplit     = "split-brain"
	conditionPromoting = "promoting"
	// conditionUndelivered: the source lacks the promotion of this master.
	conditionUndelivered = "undelivered"
)

// judgeLog asks a log whether this master may still back up there. It returns the state, what it has seen of the log,
// and what keeps it from that. So does an unreadable log: it may hold the promotion of another host. The state of a
// master that has none of its own is in the log. adopt: the log may be that of another host.
func (s *Status) judgeLog(ctx context.Context, src backend.Source, st node.State, adopt bool) (node.State,
	history.Sight, condition) {
	log := repository.ReadLog(src)
	vouches, err := st.Vouches(ctx, s.Data, adopt)
	if err == nil && !vouches { // as for a backup, the log shows what it has written
		var m node.Master
		m, err = node.OfMaster(ctx, s.Data, log)
		st = m.State
		st.Role = node.Promoted
	}
	self := st.View(ctx, "")
	sight := log.Sight(ctx, self.Line, history.Hint{})
	if err != nil {
		sight.Err = err
	}
	v := history.Judge(history.Backup, history.View{Node: self, Log: sight, Adopt: adopt})
	return st, sight, s.explain(ctx, src, log, v, st)
}

// explain returns a verdict on what this master may write to a log as a condition, the zero one if it may. It adds the
// host that has taken its place to the others.
func (s *Status) explain(ctx context.Context, src backend.Source, log *history.Log, v history.Verdict,
	st node.State) condition {
	relation, next := "", v.NextStep()
	if can := backend.AbilitiesOf(src); can.Has(backend.IsEncrypted) || !can.Has(backend.CanRename) {
		next = v.NextStepWithoutQuarantine()
	}
	switch v.Rule {
	case history.Superseded:
		relation = node.ConditionSuperseded
	case history.TwoHistories:
		relation = conditionSplit
	case history.HandedOver:
		return newCondition(node.ConditionHanded, v.Text(),
			fault.Stepf("to make this host a standby, run %s again", fault.Run("handover")))
	case history.MustClose, history.MustPromote:
		c := newCondition(conditionUndelivered, fmt.Sprintf("the promotion of this host is not yet recorded in %s: "+
			"a host that uses only that copy cannot know of it", log),
			fault.Text("the next backup or ship on this host records the promotion there"))
		c.about = log.String()
		return c
	default:
		err := standby.Refusal(v, st)
		if err == nil {
			return condition{}
		}
		c := conditionOf(err)
		if v.Rule == history.Unreadable {
			if fault.IsDamage(v.Err) || errors.Is(v.Err, fault.Diverged) { // one changed digit makes another lineage
				c.step = cmp.Or(fault.InRepository(v.Err, src.String()), fault.FromCopy(src.String()))
			}
			next = fault.Stepf("%s\nif that repository is lost, give the repository that this host backs up to "+
				"with --from", c.step)
		} else if next == v.NextStep() {
			return c
		}
		return newCondition(c.Name, c.Message, next)
	}
	o := OtherMaster{Host: cmp.Or(v.Host, history.Unrecorded), Epoch: v.Entry.Epoch, Relation: relation}
	if zero, err := log.Read(ctx, v.Entry.Zero()); err == nil && zero.Kind == history.Promoted {
		o.Host = zero.Host
		common := *zero.Promotion.Boundary
		for _, own := range st.Zeros { // of the same epoch: one of the two had applied less
			if own.Epoch == zero.Epoch && own.Promotion.Boundary.LastTID < common.LastTID {
				common = *own.Promotion.Boundary
			}
		}
		o.CommonTID, o.CommonPosition = common.LastTID, common.Position
	}
	if !slices.Contains(s.Others, o) {
		s.Others = append(s.Others, o)
	}
	text := v.Text()
	if o.CommonTID != 0 {
		text += fmt.Sprintf("; both hosts have the same history up to transaction %s", o.CommonTID)
	}
	rival := newCondition(relation, text, next)
	s.rival = cmp.Or(s.rival, rival)
	return rival
}

// countOnlyHere counts what only this host has, for each other master. It costs as much as there is. If a pack has
// removed the last common transaction, it tells nothing: rejoin and diff then compare whole histories.
func (s *Status) countOnlyHere(f *filestorage.File, last filestorage.Transaction) error {
	if last.TID == 0 {
		return nil
	}
	for i := range s.Others {
		o, n := &s.Others[i], int64(0)
		for t, err := range f.Backwards(last.End()) {
			switch {
			case err != nil:
				return err
			case t.TID > o.CommonTID && o.CommonTID != 0:
				if !t.IsEmpty() {
					n++
				}
				continue
			case t.TID == o.CommonTID:
				o.OnlyHere = &n
			}
			break
		}
	}
	return nil
}

// onlyHere returns what the condition of a former master does not tell: how much only this host has.
func (s Status) onlyHere() string {
	i := slices.IndexFunc(s.Others, func(o OtherMaster) bool { return o.Relation == s.Condition.Name })
	switch {
	case i < 0:
		return ""
	case s.Others[i].OnlyHere == nil:
		return "; zodbrepl rejoin --dry-run counts the transactions that only this host has"
	case *s.Others[i].OnlyHere == 0:
		return "; this host has no later transaction"
	}
	return fmt.Sprintf("; only this host has %s after that", fault.Count(*s.Others[i].OnlyHere, "transaction"))
}

// lastShared returns the last entry of a log's line that is on the line of this node as well. It is the head of the
// log if they share no epoch.
func lastShared(log, own history.Line) history.Ref {
	for _, t := range slices.Backward(log.Turns) {
		if slices.ContainsFunc(own.Turns, func(o history.Turn) bool { return o.Zero == t.Zero }) {
			there, here := log.Anchor(t.Zero.Epoch), own.Anchor(t.Zero.Epoch)
			if here.Compare(there.Name) < 0 {
				return here
			}
			return there
		}
	}
	return log.At
}

// isOfAnother reports whether another host or path has written the last backup in a log.
func (s *Status) isOfAnother(host string, log history.Sight) bool {
	path, err := incremental.ResolveData(s.Data)
	self := history.Node{Role: history.Master, Host: history.Printable(host), Path: history.Printable(path)}
	v := history.Judge(history.Backup, history.View{Node: self, Log: log})
	return err == nil && v.Rule == history.OtherWriter
}

// explainNewServer gives an empty repository the next step of a move, if a target has the backups of another writer. A
// plain backup would be refused.
func (s *Status) explainNewServer(host string, target history.Sight, st node.State) {
	own := &s.Copies[0]
	if own.unlogged != noBackupYet || !s.isOfAnother(host, target) || target.Line().At.Epoch < st.Epoch() {
		return
	}
	own.Next = fault.Stepf("if the master has moved here, or is lost for good, run once: %s\n"+
		"otherwise correct the targets: another host or path writes to %s", fault.Run("backup", "--adopt"),
		target.Place)
}
