package retire

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/copies/damagereport"
	"zodbrepl/incremental/copies/holds"
	"zodbrepl/incremental/copies/roster"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
)

// report is what one copy knows of a standby.
type report struct {
	repository.StandbyStatus
	in  *Copy
	err error // why the status cannot be read; it then has only Node
	// isHold: the status is gone, and a recorded hold still has Node, Host and Data.
	isHold bool
}

// name returns the standby as status shows it.
func (r report) name() string {
	if r.err != nil {
		return r.Node
	}
	return r.Host + ":" + r.Data
}

func (r report) isNamed(name string) bool {
	return strings.EqualFold(name, r.Node) || r.err == nil && (strings.EqualFold(name, r.Host) || name == r.name())
}

// readReports has no limit on the number of statuses, because retiring some is the remedy for that limit.
func readReports(ctx context.Context, c *Copy, now time.Time) (all []report, _ error) {
	files, err := dirlimit.ListIfAny(ctx, c.Place, repository.StandbyFileDir)
	if err != nil {
		return nil, err
	}
	if len(files) == 0 && !backend.AbilitiesOf(c.Place).Has(backend.StoresObjects) { // the copy may be missing
		if _, err := c.Place.List(ctx, ""); err != nil {
			return nil, err
		}
	}

	for _, f := range files {
		if uuid.Validate(f.Name()) != nil {
			continue
		}
		status, err := repository.ReadStandbyStatus(ctx, c.Place, f.Name())
		if errors.Is(err, fault.Unreachable) {
			return nil, err
		}
		if !errors.Is(err, repository.ErrRetired) {
			status.Node = f.Name()
			all = append(all, report{StandbyStatus: status, in: c, err: err})
		}
	}

	record, _ := holds.Read(ctx, c.Place, now) // status reports that
	for _, h := range record.Holds {
		hasStatus := slices.ContainsFunc(all, func(r report) bool { return r.Node == h.Node })
		if uuid.Validate(h.Node) == nil && !hasStatus {
			host, data, _ := strings.Cut(h.Subject, ":")
			status := repository.StandbyStatus{Node: h.Node, Host: host, Data: data}
			all = append(all, report{StandbyStatus: status, in: c, isHold: true})
		}
	}
	return all, ctx.Err()
}

// follows reports whether a report is the status of a standby that still follows that copy.
func (s Survey) follows(r report) bool { return r.IsStandby() && !s.roster.HasEnded(r.StandbyStatus) }

// Standbys describes the known standbys.
func (s Survey) Standbys() (all []string) {
	for _, r := range s.reports {
		if r.err != nil {
			all = append(all, r.Node+" (its status is unreadable)")
		} else if s.follows(r) || r.isHold {
			all = append(all, fmt.Sprintf("%s (%s, node %s)", r.Host, r.Data, r.Node))
		}
	}
	return all
}

// HasStandby reports whether a name is the host name, the HOST:DATA or the id of a known node.
func (s Survey) HasStandby(name string) bool {
	return slices.ContainsFunc(s.reports, func(r report) bool { return r.isNamed(name) })
}

// Standby plans the retirement of a standby for which HasStandby is true.
func (s Survey) Standby(ctx context.Context, name string) (Plan, error) {
	log := s.newestLog(ctx)
	reports, err := s.reportsOf(name, log)
	if err != nil {
		return Plan{}, err
	}
	last := slices.MaxFunc(reports, func(a, b report) int { return a.Updated.Compare(b.Updated) })

	p := newPlan(last.name())
	p.IsStandby = true
	p.Apply = func(ctx context.Context) error { return s.forgetStandby(ctx, reports) }
	if doubt := log.doubt(last); doubt != "" {
		p.Problems = append(p.Problems, doubt)
		p.IsUnknown = true
		p.NeedsDiscard = true
		p.Save = fault.Text("if that host still exists, run zodbrepl status there; " +
			"zodbrepl rejoin saves the transactions that only it has")
	}

	p.Afterwards = fault.Text("if that host still runs, stop and disable zodbrepl watch there, and remove the " +
		"database from its configuration: a standby that reports again is back in service")
	isOtherFollower := func(r report) bool { return r.in == last.in && s.follows(r) && r.name() != last.name() }
	if last.in != s.Copies[0] && !slices.ContainsFunc(s.reports, isOtherFollower) {
		p.Afterwards = Lines(p.Afterwards, fault.Stepf("if the target that it followed goes with it: %s",
			fault.Run("retire", last.in.Name())))
	}
	for _, c := range s.Unreadable() {
		p.Problems = append(p.Problems, unreadable(c, c.Err))
		p.Afterwards = Lines(p.Afterwards,
			fault.Stepf("if it has also followed %s, repeat this command when that copy is readable", c.Name()))
	}
	return p, ctx.Err()
}

// reportsOf returns the reports of one standby. The status of a promoted node stays until a later epoch has begun,
// because it may be all that tells an old master of the promotion.
func (s Survey) reportsOf(name string, log timeline) (found []report, _ error) {
	nodes := map[string]bool{}
	for _, r := range s.reports {
		nodes[r.Node] = nodes[r.Node] || r.isNamed(name)
	}

	var names []string
	for _, r := range s.reports {
		isMaster := r.err == nil && !r.isHold && !r.IsStandby() && r.Epoch >= log.head.Epoch ||
			log.isOfMaster(r)
		if !nodes[r.Node] || isMaster {
			continue
		}
		found = append(found, r)
		if strings.EqualFold(name, r.Host) && !slices.Contains(names, r.name()) {
			names = append(names, r.name())
		}
	}

	switch {
	case len(found) == 0:
		return nil, fault.New(fault.Refused, "%s was promoted, and is the master", name).
			Keeping("nothing was retired").Remedy("first make another host the master, by a handover or a promotion")
	case len(names) > 1:
		return nil, Ambiguous(name, names)
	}
	return found, nil
}

// Ambiguous returns the refusal of a name that several copies have.
func Ambiguous(name string, copies []string) error {
	return fault.New(fault.Usage, "%q names several copies: %s", name, strings.Join(copies, ", ")).
		Keeping("nothing was retired").Remedy("give one of these names in full")
}

// timeline is the history in the log of a copy.
type timeline struct {
	lineage string
	head    history.Ref
	zeros   history.Zeros
}

// isOfMaster reports whether the node that was promoted last has left a status from its time as a standby.
func (t timeline) isOfMaster(r report) bool {
	last := roster.Facts{Promotions: t.zeros[max(len(t.zeros)-1, 0):]}
	return r.IsStandby() && last.WasPromoted(r.StandbyStatus)
}

// rosterOf returns the facts that can end some reports.
func (s Survey) rosterOf(ctx context.Context, reports []report) (facts roster.Facts) {
	for _, r := range reports {
		facts.Reports = append(facts.Reports, roster.ReportsOf(r.StandbyStatus)...)
	}
	if len(reports) > 0 {
		facts.Promotions = s.newestLog(ctx).zeros
	}
	return facts
}

// newestLog returns the timeline that reaches furthest, or the zero value if no log can be read.
func (s Survey) newestLog(ctx context.Context) (newest timeline) {
	for _, c := range s.readable() {
		log := repository.ReadLog(c.Place)
		sight := log.Sight(ctx, history.Line{}, history.Hint{})
		head := sight.Line().At
		isForeign := newest.lineage != "" && sight.Lineage != newest.lineage
		if sight.Err != nil || isForeign || head.Compare(newest.head.Name) <= 0 {
			continue
		}
		if zeros, err := log.Zeros(ctx, head); err == nil {
			newest = timeline{sight.Lineage, head, zeros}
		}
	}
	return newest
}

// conditionDiverged is node.ConditionDiverged.
const conditionDiverged = "divergence"

// doubt returns why the Data.fs of a standby may have transactions that are not in the timeline, or "".
func (t timeline) doubt(r report) string {
	switch {
	case r.err != nil:
		return fmt.Sprintf("cannot read its status in %s: %s", r.in.Name(), fault.Line(r.err))
	case r.Condition == conditionDiverged:
		return "its Data.fs has diverged: " + r.Message
	case r.isHold, r.Position == 0:
		return ""
	case !r.IsStandby(), roster.Facts{Promotions: t.zeros}.WasPromoted(r.StandbyStatus):
		return "it was the master, and has not followed its successor since"
	case r.Lineage != t.lineage:
		return "no readable copy has the history of its Data.fs"
	}

	isAhead := r.Entry.Compare(t.head.Name) > 0
	next := slices.IndexFunc(t.zeros, func(z *history.Entry) bool { return z.Epoch > r.Epoch && z.Promotion != nil })
	if next >= 0 {
		isAhead = r.LastTID > t.zeros[next].Promotion.Boundary.LastTID
	}
	if isAhead {
		return fmt.Sprintf("its last transaction, %s (%s), is not in the history of the readable copies", r.LastTID,
			fault.Time(r.LastTID.Time().Truncate(time.Second)))
	}
	return ""
}

// forgetStandby removes the records of a standby. A crash leaves, at the point:
//
//	"reports removed"   its statuses and holds, without its reports of damage
//	"holds ended"       its statuses, from which the next prune derives the holds again
//	"status removed"    its statuses in the other copies
func (s Survey) forgetStandby(ctx context.Context, reports []report) error {
	for _, r := range reports {
		if err := s.dropDamage(ctx, r); err != nil {
			return err
		}
	}
	crashpoint.At(ctx, "reports removed")

	err := s.endHolds(ctx, s.readable(), func(h holds.Hold) bool {
		return slices.ContainsFunc(reports, func(r report) bool {
			return h.Node == r.Node || h.Subject == damagereport.SubjectOfStandby(r.StandbyStatus)
		})
	})
	if err != nil {
		return err
	}
	crashpoint.At(ctx, "holds ended")

	// The newest status goes last, so that a repeated run judges the standby by the same one.
	slices.SortStableFunc(reports, func(a, b report) int { return a.Updated.Compare(b.Updated) })
	for _, r := range reports {
		if err := repository.RetireStatus(ctx, r.in.Place, r.Node, s.Now); err != nil &&
			!errors.Is(err, fs.ErrNotExist) {
			return err
		}
		crashpoint.At(ctx, "status removed")
	}
	return nil
}

// dropDamage removes the damage report of a standby, also from the repository's report on the target that it follows.
func (s Survey) dropDamage(ctx context.Context, r report) error {
	if err := damagereport.DropStandby(ctx, r.in.Place, r.Node); err != nil {
		return err
	}
	hint, isShippedTo := s.hint(ctx, r.in)
	if isShippedTo {
		// After a failure, the next shipment replaces the report.
		_, _ = damagereport.Collect(ctx, s.home(), r.in.Place, hints.TargetID(r.in.Name()), hint.Log.Head.Epoch)
	}
	return nil
}
