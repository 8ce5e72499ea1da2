package monitor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/triage"
	"zodbrepl/internal/units"
	"zodbrepl/restore/node"
)

// Level is a state in the convention of monitoring plug-ins. Its value is their exit code.
type Level = triage.Level

// The levels.
const (
	OK       = triage.OK
	Warning  = triage.Warning
	Critical = triage.Critical
	Unknown  = triage.Unknown
)

// Worst returns the level that counts of several. What is not known may be as bad as anything but CRITICAL.
func Worst(levels ...Level) Level { return triage.Worst(levels...) }

// Limits say when a database is not protected well enough. Beyond them it is CRITICAL, from the half on WARNING.
type Limits struct {
	Age  time.Duration // of the oldest transaction that a repository of the master lacks
	Lag  time.Duration // of the oldest transaction or entry that a standby lacks
	Free int64         // CRITICAL below so many bytes on a disk, WARNING without room for the next full
	Full time.Duration // WARNING when a disk is full within that time, at the rate of the last days
	// Drill is that of the newest drill without a fault, on a master; 0: none is needed.
	Drill time.Duration
	// Verified is that of the verification of all that the master's own repository has; 0: none is needed.
	Verified time.Duration
}

// Finding is one thing that is wrong, and what to do about it.
type Finding struct {
	Level Level  `json:"level"`
	Text  string `json:"finding"`
	Next  string `json:"remedy,omitempty"`

	step  fault.Step // Next with its commands
	about string     // the Where of the copy that it concerns; "": none
}

// stepOf returns the step that belongs to the text of a Next field. The exported field decides: another package may
// have set it, and then it is a step without commands.
func stepOf(next string, step fault.Step) fault.Step {
	if step.String() == next {
		return step
	}
	return fault.Text(next)
}

func (f Finding) nextStep() fault.Step { return stepOf(f.Next, f.step) }

// Measure is a number for the monitoring system, in seconds.
type Measure struct {
	Label    string  `json:"measure"`
	Seconds  float64 `json:"seconds"`
	Warning  float64 `json:"warning_seconds"`
	Critical float64 `json:"critical_seconds"`
}

// String returns the measure as plug-ins write it: 'label'=value;warning;critical;minimum.
func (m Measure) String() string {
	return fmt.Sprintf("%s=%.0fs;%.0f;%.0f;0", measured(m.Label), m.Seconds, m.Warning, m.Critical)
}

// Sizes returns the size of a local repository, and the free space on its disk, as plug-ins write measures. The label
// begins with a prefix.
func (c Copy) Sizes(prefix string) (sizes []string) {
	for i, bytes := range []*int64{c.Size, c.Free} {
		if bytes != nil {
			label := prefix + c.Where + [...]string{" size", " free"}[i]
			sizes = append(sizes, fmt.Sprintf("%s=%dB;;;0", measured(label), *bytes))
		}
	}
	return sizes
}

// measured returns a label in the form that the measures of plug-ins have.
func measured(label string) string {
	return "'" + strings.Map(func(r rune) rune {
		if r == '\'' || r == '=' || r == '|' || r < ' ' {
			return '_'
		}
		return r
	}, label) + "'"
}

// Verdict is what monitoring gets to know of one database.
type Verdict struct {
	Level    Level     `json:"level"`
	Summary  string    `json:"summary"`
	Findings []Finding `json:"findings"` // the gravest first
	Measures []Measure `json:"measures"`
}

// UnreadableVerdict returns the verdict on a database whose status cannot be read.
func UnreadableVerdict(err error) Verdict {
	var v Verdict
	v.advise(Unknown, fault.Advice(err), "%s", err)
	v.conclude()
	return v
}

// MapCommands replaces each command in the next steps of the findings by the result of change, which adds the options
// that select the database.
func (v *Verdict) MapCommands(change func(fault.Command) fault.Command) {
	for i := range v.Findings {
		f := &v.Findings[i]
		f.step = f.nextStep().Map(change)
		f.Next = f.step.String()
	}
}

// advise adds a finding.
func (v *Verdict) advise(level Level, next fault.Step, format string, args ...any) {
	v.Findings = append(v.Findings, Finding{Level: level, Text: fmt.Sprintf(format, args...), Next: next.String(),
		step: next})
}

// find adds a finding whose next step has no command.
func (v *Verdict) find(level Level, next, format string, args ...any) {
	v.advise(level, fault.Text(next), format, args...)
}

// about calls check, and marks the findings that it adds as those of the copy at where.
func (v *Verdict) about(where string, check func()) {
	before := len(v.Findings)
	check()
	for i := before; i < len(v.Findings); i++ {
		v.Findings[i].about = where
	}
}

// late adds a measure, and a finding if it is beyond its limits. What lasts since a time of the future, as a clock was
// ahead, may last for long: it counts as if it lasted since as far in the past.
func (v *Verdict) late(label string, since, now time.Time, limit time.Duration, next fault.Step, what string) {
	age := time.Duration(0)
	if !since.IsZero() {
		age = max(now.Sub(since), 0).Round(time.Second)
	}
	if repository.IsAhead(since, now) {
		age = since.Sub(now).Round(time.Second)
	}
	v.Measures = append(v.Measures, Measure{label, age.Seconds(), limit.Seconds() / 2, limit.Seconds()})
	switch {
	case age > limit:
		v.advise(Critical, next, "%s for %s", what, units.Elapsed(age))
	case age > limit/2:
		v.advise(Warning, next, "%s for %s", what, units.Elapsed(age))
	}
}

// Check judges a status.
func (s Status) Check(l Limits, now time.Time) Verdict {
	var v Verdict
	if s.Role == string(node.Standby) {
		s.checkStandby(&v, l, now)
	} else {
		s.checkMaster(&v, l, now)
	}
	if d := s.Drill; d != nil && !d.OK {
		v.about(d.Repository, func() {
			next := runDrill()
			if d.Next != "" {
				next = fault.Stepf("%s\nafter the repair, clear this result: %s", fault.Text(d.Next),
					fault.Run("drill", "-r", d.Repository))
			}
			v.advise(Critical, next, "%s: the last drill has failed: %s", d.Repository, d.Problem)
		})
	}
	s.checkDisks(&v)
	s.checkFindings(&v)
	v.conclude()
	return v
}

// conclude sorts the findings. The gravest one is the level and the summary.
func (v *Verdict) conclude() {
	slices.SortStableFunc(v.Findings, func(a, b Finding) int { return triage.Graver(a.Level, b.Level) })
	if len(v.Findings) > 0 {
		v.Level, v.Summary = v.Findings[0].Level, v.Findings[0].Text
	}
}

func (s Status) checkStandby(v *Verdict, l Limits, now time.Time) {
	switch c := s.condition(); {
	case s.Follows():
	case c.Name == node.ConditionNoSource:
		v.advise(Unknown, c.step, "%s", c.Message)
	default:
		v.advise(Critical, c.step, "%s: %s", c.Name, c.Message)
	}
	for _, c := range s.Copies {
		v.about(c.Where, func() {
			if c.unlogged == 0 && s.Follows() { // else the condition reports it
				s.checkProblem(v, c)
			}
			v.room(c, l, now)
		})
	}
	if s.LockedBy == 0 {
		v.advise(Critical, fault.Stepf("start %s", fault.Run("watch")),
			"this standby is not updated: watch is not running")
	}
	v.late("behind", s.BehindSince, now, l.Lag, fault.Text("check the log messages of watch"), s.Unapplied())
	v.Summary = fmt.Sprintf("standby in epoch %d, has everything up to transaction %s (%s)", s.Epoch, s.LastTID,
		fault.Time(s.LastTime.Truncate(time.Second)))
	if s.LastTID == 0 {
		v.Summary = "standby, has no transaction yet"
	}
	if b := s.Blobs; b != nil && b.Lacking > 0 {
		v.Summary += fmt.Sprintf(", except for %s that no backup had", fault.Count(b.Lacking, "blob"))
	}
}

// The labels of measures that are no lag of a copy.
const (
	drillLabel  = "drill"
	verifyLabel = "verify"
)

func runDrill() fault.Step { return fault.Stepf("run %s, and check its output", fault.Run("drill")) }

func makeRoom() fault.Step {
	return fault.Stepf("free disk space, for example with %s", fault.Run("prune"))
}

// proven is late for something that is to be proven from time to time, unless limit is 0.
func (v *Verdict) proven(label string, since, now time.Time, limit time.Duration, next fault.Step, what string) {
	switch {
	case limit == 0:
	case since.IsZero():
		v.advise(Critical, next, "%s yet", what)
	default:
		v.late(label, since, now, limit, next, what)
	}
}

// room finds out whether the disk of a copy has room.
func (v *Verdict) room(c Copy, l Limits, now time.Time) {
	if c.Inodes != nil && *c.Inodes < fewInodes {
		v.noInodes(c.Where)
	}
	next := makeRoom()
	switch {
	case c.Free == nil:
	case *c.Free < l.Free:
		v.advise(Critical, next, "%s: %s are free", c.Where, units.Bytes(*c.Free))
	case *c.Free < c.Full:
		free, full := units.CompareBytes(*c.Free, c.Full)
		v.advise(Warning, next, "%s: %s are free, but a full backup needs %s", c.Where, free, full)
	case !c.FullAt.IsZero() && c.FullAt.Sub(now) < l.Full:
		v.advise(Warning, next, "%s: %s are free, and the repository grows by %s a day", c.Where,
			units.Bytes(*c.Free), units.Bytes(*c.Daily))
	}
}

// checkRole finds what keeps a master from being one.
func (s Status) checkRole(v *Verdict) {
	switch c := s.condition(); c.Name {
	case "", "none", string(node.Promoted):
	case conditionUndelivered:
		v.about(c.about, func() { v.advise(Warning, c.step, "%s", c.Message) })
	default:
		v.advise(Critical, c.step, "%s: %s%s", c.Name, c.Message, s.onlyHere())
	}
}

// hasAllOfItsRepository reports whether a standby has all that the repository has which it follows.
func (s Status) hasAllOfItsRepository(standby Copy) bool {
	return slices.ContainsFunc(s.Copies, func(c Copy) bool {
		return !c.Standby && c.Where == standby.follows && c.LastTID != 0 && c.LastTID <= standby.LastTID
	})
}

func (s Status) checkMaster(v *Verdict, l Limits, now time.Time) {
	s.checkRole(v)
	if len(s.Copies) == 0 && s.Condition.Name != node.ConditionFailed { // else no copy was read
		v.find(Unknown, "give the repository with --repository, or in the configuration", "no copy of %s is known",
			cmp.Or(s.Data, "the database"))
	}
	standbys := 0
	for _, c := range s.Copies {
		if c.Standby {
			standbys++
		}
		v.about(c.Where, func() { s.checkCopy(v, c, l, now) })
	}
	v.proven(drillLabel, s.Drilled, now, l.Drill, runDrill(), "no drill has succeeded")
	s.checkEncryptedDrills(v, l.Drill, now)
	if len(s.Copies) > 0 && s.Copies[0].Free != nil { // it is on this host, which remembers that
		own := s.Copies[0]
		v.about(own.Where, func() {
			v.proven(verifyLabel, own.Verified, now, l.Verified,
				fault.Stepf("run each night: %s", fault.Run("verify", "--max-time", "30m")),
				own.Where+" was not verified")
		})
	}
	role := "master"
	if s.Data == "" {
		role = "seen from here"
	}
	last := "no transaction yet"
	if !s.LastTime.IsZero() {
		last = "last transaction " + fault.Time(s.LastTime.Truncate(time.Second))
	}
	v.Summary = fmt.Sprintf("%s, %s, repositories %d, standbys %d", role, last, len(s.Copies)-standbys, standbys)
	if s.ServerUnexamined {
		v.Summary += "; Data.fs is a new file, and this user cannot see whether the server writes to it"
	}
}

// checkProblem reports the problem of a copy, if it has one.
func (s Status) checkProblem(v *Verdict, c Copy) {
	switch {
	case c.Unknown:
		v.advise(Unknown, c.nextStep(), "%s: %s", c.Where, c.Problem)
	case c.Problem != "" && !s.isCondition(c):
		v.advise(Critical, c.nextStep(), "%s: %s", c.Where, c.Problem)
	}
}

// checkCopy judges a copy of the Data.fs of a master.
func (s Status) checkCopy(v *Verdict, c Copy, l Limits, now time.Time) {
	limit, next := l.Age, "check that zodbrepl backup runs, and read its log messages"
	if c.Standby {
		if limit = l.Lag; !s.hasAllOfItsRepository(c) {
			next = "check that zodbrepl watch runs on the standby, and read its log messages" + c.over
		}
	}
	s.checkProblem(v, c)
	if c.reports != "" {
		v.find(Warning, "run zodbrepl check on the standby; if it has a damaged object, this host probably has it too",
			"%s is current, but reports a problem: %s", c.Where, c.reports)
	}
	if c.isCounted() {
		v.late(c.Where, c.Since, now, limit, fault.Text(next), fmt.Sprintf("%s has been missing %s", c.Where,
			fault.Count(c.Missing, "transaction")))
	}
	v.room(c, l, now)
	v.checkLocks(c, now)
	v.checkLength(c)
}
