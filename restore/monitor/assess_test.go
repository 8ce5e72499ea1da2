package monitor

import (
	"errors"
	"io/fs"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/repository"
	"zodbrepl/restore/node"
)

func TestTheProblemsFollowFromTheFacts(t *testing.T) {
	now := time.Date(2024, 3, 1, 12, 0, 0, 0, time.UTC)
	const own, target, standby = 0, 1, 2
	lag := func(copy int, d time.Duration) func(*facts) {
		return func(s *facts) {
			s.Copies[copy].LastTID, s.Copies[copy].Missing, s.Copies[copy].Since = 1, 2, now.Add(-d)
		}
	}
	for name, c := range map[string]struct {
		change func(*facts)
		want   []string // for each problem: a pattern for its level, its text and its next step
	}{
		"all is well":           {func(*facts) {}, nil},
		"a lag of half a limit": {lag(own, 30*time.Minute), nil},
		"a lag beyond the half": {lag(own, time.Hour), []string{"WARNING /own has been missing 2 .* backup runs"}},
		"a lag beyond a limit":  {lag(own, 2*time.Hour), []string{"CRITICAL /own has been missing"}},
		"a lag of the future":   {lag(own, -48*time.Hour), []string{"CRITICAL /own has been missing"}},
		"a standby lags":        {lag(standby, 2*time.Hour), []string{"CRITICAL b:/Data.fs .* watch runs"}},
		"no copy":               {func(s *facts) { s.Copies = nil }, []string{"UNKNOWN no copy"}},
		"the gravest comes first": {func(s *facts) {
			s.Copies[own].Free, s.Copies[own].Full = new(int64(2000)), 3000
			s.Copies[target].setUnreadable(errors.New("away"), runBackup())
			s.Copies[standby].Problem = "gap"
		}, []string{"CRITICAL b:/Data.fs: gap", "UNKNOWN /target: away",
			"WARNING /own: .* prune -r /own --keep-last"}},
		"the disk of a target is full": {func(s *facts) { s.Copies[target].Free = new(int64(1)) },
			[]string{"CRITICAL /target: .* prune -r /target "}},
		"no inodes": {func(s *facts) { s.disks.exhausted = []string{"/srv"} },
			[]string{"CRITICAL /srv: .* df -i"}},
		"a year of increments": {func(s *facts) { s.Copies[own].names = 2 * 366 * 24 * 60 }, nil},
		"a long history": {func(s *facts) { s.Copies[own].names = dirlimit.MaxRemote / 4 },
			[]string{"WARNING /own has .* --cut-chains"}},
		"locks are not set": {func(s *facts) { s.Copies[target].locks = hints.Locks{Days: 1} },
			[]string{"WARNING /target: not all .* zodbrepl ship --target /target,"}},
		"no drill has used the key": {func(s *facts) {
			s.limits.Drill, s.Drilled, s.Copies[target].keyDrilled = time.Hour, now, &time.Time{}
		}, []string{"WARNING /target: no drill with recovery.key has succeeded yet"}},
		"blobs are unreadable": {func(s *facts) { s.disks.blobs = fs.ErrPermission }, []string{"UNKNOWN cannot"}},

		"one cause for the node, its copies and a record": {func(s *facts) {
			s.replace(newCondition(node.ConditionDiverged, "rolled back", runBackup()))
			s.Copies[own].Problem, s.Copies[target].Problem = "rolled back", "rolled back"
			s.record(finding.LostTransactions, finding.Recent, "/own", "in other words")
		}, []string{"CRITICAL divergence: rolled back"}},
		"a copy has another problem than the node": {func(s *facts) {
			s.replace(newCondition(node.ConditionDiverged, "rolled back", runBackup()))
			s.Copies[target].Problem = "rolled"
		}, []string{"CRITICAL divergence", "CRITICAL /target: rolled"}},
		"a server is astray, and that is recorded": {func(s *facts) {
			s.server = filestorage.Server{Astray: true}
			s.replace(newCondition(node.ConditionFailed, "astray", runBackup()))
			s.record(finding.ReplacedUnderServer, finding.Recent, "/own", "in other words")
		}, []string{"CRITICAL failed: astray"}},
		"two depths have found the same": {func(s *facts) {
			s.record(finding.DamagedRepository, finding.Thorough, "/own", "x is missing")
			s.record(finding.DamagedRepository, finding.Broad, "/own", "x is missing")
		}, []string{"CRITICAL /own is damaged: x is missing .*verify -r /own\n"}},
		"two repositories have the same damage": {func(s *facts) {
			s.record(finding.DamagedRepository, finding.Thorough, "/own", "x is missing")
			s.record(finding.DamagedRepository, finding.Thorough, "/target", "x is missing")
		}, []string{"CRITICAL /own is damaged", "CRITICAL /target is damaged"}},
		"a standby reports the damage that the master has too": {func(s *facts) {
			s.Copies[standby].reports = "an object is damaged"
			s.record(finding.DamagedObjects, finding.Broad, "", "an object is damaged")
		}, []string{"CRITICAL an object .*check-fs -f /Data.fs --objects$", "WARNING b:/Data.fs is current"}},
		"a drill and its finding are cleared by two commands": {func(s *facts) {
			s.Drill, s.drillIn = &repository.Drill{Repository: "/there", Problem: "x is missing", Next: "look"}, "/own"
			s.record(finding.DamagedRepository, finding.Thorough, "/own", "x is missing")
		}, []string{"CRITICAL .* verify -r /own\n", "CRITICAL /there: the last drill .* drill -r /own$"}},
		"the blob directory is known from the last backup": {func(s *facts) {
			s.disks.dir = "/blobs"
			s.record(finding.DamagedObjects, finding.Thorough, "", "no file")
		}, []string{"CRITICAL no file .* --objects --blobs /blobs$"}},
		"a kind and a depth of a later release": {func(s *facts) { s.record("new", 9, "/own", "new") },
			[]string{"CRITICAL new"}},

		"a standby without watch": {func(s *facts) { s.Role, s.Copies = "standby", nil },
			[]string{"CRITICAL this standby is not updated.* zodbrepl watch"}},
		"a standby cannot read its source": {func(s *facts) {
			s.Role, s.LockedBy, s.Copies[own].Problem = "standby", 1, "in other words"
			s.Condition = node.Condition{Name: node.ConditionNoSource, Message: "away"}
		}, []string{"UNKNOWN away"}},
		"no backup clears the finding of a standby": {func(s *facts) {
			s.Role, s.LockedBy = "standby", 1
			s.record(finding.IncompleteEnd, finding.Recent, "", "torn")
		}, []string{"WARNING torn .* check-fs -f /Data.fs$"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := facts{Status{Data: "/Data.fs", Role: roleMaster, Copies: []Copy{{Where: "/own"}, {Where: "/target"},
				{Where: "b:/Data.fs", Standby: true, follows: "/target"}}},
				Limits{Age: time.Hour, Lag: time.Hour, Free: 1000}}
			for i := range s.Copies {
				s.Copies[i].LastTID, s.Copies[i].newest.Position = 2, 100
			}
			c.change(&s)
			v := s.Check(s.limits, now)
			require.Len(t, v.Findings, len(c.want))
			for i, f := range v.Findings {
				require.Regexp(t, "(?s)^"+c.want[i], f.Level.String()+" "+f.Text+" "+f.Next.String())
				require.Equal(t, v.Level, triage.Worst(v.Level, f.Level))
			}
		})
	}
}

type facts struct {
	Status
	limits Limits
}

func (s *facts) record(kind finding.Kind, depth finding.Depth, repo, problem string) {
	s.Findings = append(s.Findings, RecordedFinding{finding.New(kind, depth, "/Data.fs", errors.New(problem)), repo})
}
