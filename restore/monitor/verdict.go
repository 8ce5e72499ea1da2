package monitor

import (
	"fmt"
	"strings"
	"time"

	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
)

// Limits say when a database is not protected well enough. Beyond them it is CRITICAL, from the half on WARNING.
type Limits struct {
	Age  time.Duration // of the oldest transaction that a repository of the master lacks
	Lag  time.Duration // of the oldest transaction or entry that a standby lacks
	Free int64         // CRITICAL below so many bytes on a disk, WARNING without room for the next full
	Full time.Duration // WARNING when a disk is full within that time, at the rate of the last days
	// IsFreeDefault: nobody has set Free. Then a small disk of Data.fs or of the blobs needs less: see reserve.Of.
	IsFreeDefault bool
	// Drill is that of the newest drill without a fault, on a master; 0: none is needed.
	Drill time.Duration
	// Verified is that of the verification of all that the master's own repository has; 0: none is needed.
	Verified time.Duration
	// Audited and CopyVerified are those of the audit and the verification of each repository and target of a master.
	// Beyond them it is WARNING, and never more; 0: there is no limit.
	Audited, CopyVerified time.Duration
}

// Finding is one thing that is wrong, and what to do about it.
type Finding struct {
	Level triage.Level `json:"level"`
	Text  string       `json:"finding"`
	Next  fault.Step   `json:"remedy,omitzero"`

	about string // the Where of the copy that it concerns; "": none
}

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
	Level    triage.Level `json:"level"`
	Summary  string       `json:"summary"`
	Findings []Finding    `json:"findings"` // the gravest first
	Measures []Measure    `json:"measures"`
}

// verdictOf returns the verdict on a list of problems. The gravest one replaces the summary.
func verdictOf(problems triage.List, summary string) Verdict {
	v := Verdict{Summary: summary}
	for _, p := range problems.Distinct() {
		v.Findings = append(v.Findings, Finding{p.Level, p.Text, p.Next, p.About})
	}
	if len(v.Findings) > 0 {
		v.Level, v.Summary = v.Findings[0].Level, v.Findings[0].Text
	}
	return v
}

// listOf is the reverse of verdictOf.
func listOf(findings []Finding) (problems triage.List) {
	for _, f := range findings {
		problems = append(problems, triage.Problem{Level: f.Level, About: f.about, Text: f.Text, Next: f.Next})
	}
	return problems
}

// UnreadableVerdict returns the verdict on a database whose status cannot be read.
func UnreadableVerdict(err error) Verdict {
	var problems triage.List
	problems.Add(triage.Unreadable.With(fault.Advice(err)), "", "%s", err)
	return verdictOf(problems, "")
}

// MapCommands replaces each command in the next steps of the findings by the result of change, which adds the options
// that select the database.
func (v *Verdict) MapCommands(change func(fault.Command) fault.Command) {
	for i := range v.Findings {
		v.Findings[i].Next = v.Findings[i].Next.Map(change)
	}
}
