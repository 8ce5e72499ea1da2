package monitor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"zodbrepl/incremental/finding"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/units"
)

// Describe says how much of a master's Data.fs a copy has, or how much of it a standby has applied. since is
// Copy.Since in words: "for 5m".
func (s Status) Describe(c Copy, since string, now time.Time) string {
	if s.isStandby() {
		return s.describeApplied(c, now)
	}
	text := "is up to date" // which says nothing about the older chains
	switch {
	case c.Problem != "":
		text = c.Problem
	case !c.rolledBack.IsZero():
		text = "has not followed the rollback yet"
	case c.Missing > 0:
		text = fmt.Sprintf("is missing %s, %s, %s", fault.Count(c.Missing, "transaction"), units.Bytes(c.Bytes), since)
	case !c.Since.IsZero():
		text = "is missing the newest full backup, " + since
	case s.isDamaged(c), c.olderLoss != nil && !isDamageAccepted(s, c):
		text = "is current, but damaged"
	case c.reports != "":
		text = "is current, but reports a problem"
	}
	if c.BlobsOut {
		text += "; the last backup did not include the blobs"
	}
	return text
}

func (s Status) isDamaged(c Copy) bool {
	return slices.ContainsFunc(s.Findings, func(f RecordedFinding) bool {
		return f.Kind == finding.DamagedRepository && f.Repository == c.Where
	})
}

func (s Status) describeApplied(repo Copy, now time.Time) string {
	switch {
	case repo.Problem != "":
		return repo.Problem
	case s.Pending > 0:
		text := fmt.Sprintf("%s, %s, not applied", fault.Count(s.Pending, "entry"), units.Bytes(s.PendingBytes))
		if !s.BehindSince.IsZero() {
			text += " for " + units.Duration(now.Sub(s.BehindSince))
		}
		return text
	case !s.BehindSince.IsZero():
		return s.Unapplied() + " for " + units.Duration(now.Sub(s.BehindSince))
	case !s.Follows():
		return "is not followed now: " + s.Condition.Name
	}
	return "everything is applied"
}

// Space says how large a local repository is, how much free space its disk has, and for how long that is enough.
func (c Copy) Space(now time.Time) string {
	if !c.isLocal() {
		return ""
	}
	text := ""
	if c.Size != nil {
		text = "size " + units.Bytes(*c.Size) + ", "
	}
	if c.Daily != nil && *c.Daily > 0 {
		text += fmt.Sprintf("grows by %s a day, ", units.Bytes(*c.Daily))
	}
	if c.Free == nil {
		return text + "free space not known"
	}
	text += units.Bytes(*c.Free) + " free"
	if !c.FullAt.IsZero() {
		text += ", full in about " + units.Duration(c.FullAt.Sub(now))
	}
	return text
}

// Unapplied describes what a standby has not applied.
func (s Status) Unapplied() string {
	switch s.Pending {
	case 0:
		return "the newest commits of a live backup are not applied"
	case 1:
		return "1 entry is not applied"
	}
	return fmt.Sprintf("%d entries are not applied", s.Pending)
}

// Evidence says how far a copy reaches unless it is up to date, when this host has found it good, and how it is
// protected. Without withVerified it leaves the time in Verified to the caller.
func (c Copy) Evidence(now time.Time, withVerified bool) string {
	var texts []string
	add := func(applies bool, text string) {
		if applies {
			texts = append(texts, text)
		}
	}
	ago := func(t time.Time) string { return units.Duration(max(now.Sub(t), 0)) + " ago" }
	add(c.LastTID != 0 && (c.Problem != "" || !c.Since.IsZero()),
		"ends at "+fault.Time(c.LastTID.Time().Truncate(time.Second)))
	add(!c.Complete.IsZero(), "found complete "+ago(c.Complete))
	add(c.Complete.IsZero() && c.examined != nil, "no audit has passed yet")
	add(!c.Verified.IsZero() && withVerified, "verified "+ago(c.Verified))
	add(c.isNeverVerified(), "last verification: never")
	add(!c.PartlyVerified.IsZero(), "read "+ago(c.PartlyVerified)+" except deltas and blobs, which need recovery.key")
	if e := c.examined; e != nil {
		add(!e.intact.Round.Began.IsZero(), "verify continues a round that began "+ago(e.intact.Round.Began))
	}
	add(!c.Healed.IsZero(), "healed "+ago(c.Healed))
	if c.IsEncrypted != nil {
		add(*c.IsEncrypted, "encrypted, "+c.describeLock())
		add(!*c.IsEncrypted, "not encrypted, "+c.describeLock())
	}
	add(c.IsUnrecorded, unrecorded+": "+unrecordedNext)
	return strings.Join(texts, "; ")
}

func (c Copy) describeLock() string {
	switch {
	case c.lock.IsDenied:
		return "locks not known: this account may not read them"
	case c.IsLocked == nil:
		return "locks not known"
	case *c.IsLocked:
		return "locked until " + fault.Time(c.LockedUntil)
	}
	return "not locked"
}
