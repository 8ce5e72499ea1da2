package retire

import (
	"context"
	"slices"
	"sync"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/holds"
	"zodbrepl/incremental/copies/placement"
	"zodbrepl/incremental/copies/roster"
	"zodbrepl/incremental/hints"
)

// Copy is a repository or a target.
type Copy struct {
	// Names are its transport.TargetName, and then those of other addresses by which this host has reached it.
	Names   []string
	Address string // for a suggested command, with its key and options
	Dir     string // its path if it is a plain directory of this host
	Place   backend.Place
	Err     error // why it cannot be read; Place may then be nil

	// ConfiguredIn describes the setting that has it as a target; "": none has.
	ConfiguredIn string
	// Retains is the policy by which it is sent older chains.
	Retains placement.Policy
}

// Name returns the name of the copy in messages.
func (c *Copy) Name() string { return c.Names[0] }

// Site is a database, as this host knows it.
type Site struct {
	Copies []*Copy // the repository first
	Data   string  // this host's Data.fs; "": not known
	// IsConfigured: a suggested command gets its targets from the configuration.
	IsConfigured bool
	Now          time.Time
}

// Survey is a site with the standbys of its readable copies.
type Survey struct {
	Site
	reports []report
	roster  roster.Facts
}

// Survey reads all copies at the same time, and sets Err in each that fails.
func (s Site) Survey(ctx context.Context) Survey {
	reports := make([][]report, len(s.Copies))
	var reads sync.WaitGroup
	for i, c := range s.readable() {
		reads.Go(func() { reports[i], c.Err = readReports(ctx, c, s.Now) })
	}
	reads.Wait()

	survey := Survey{Site: s, reports: slices.Concat(reports...)}
	survey.roster = survey.rosterOf(ctx, survey.reports)
	return survey
}

func (s Site) readable() []*Copy {
	return slices.DeleteFunc(slices.Clone(s.Copies), func(c *Copy) bool { return c.Err != nil })
}

// Unreadable returns the copies whose standbys are unknown.
func (s Survey) Unreadable() []*Copy {
	return slices.DeleteFunc(slices.Clone(s.Copies), func(c *Copy) bool { return c.Err == nil })
}

// home returns the directory with this host's records, or "" if the repository is remote or unreadable.
func (s Site) home() backend.Dir {
	if s.Copies[0].Err != nil {
		return ""
	}
	return backend.Dir(s.Copies[0].Dir)
}

// hint returns the record of the last shipment to a target. ok is false if this host has none.
func (s Site) hint(ctx context.Context, c *Copy) (last hints.Target, ok bool) {
	if s.home() == "" {
		return last, false
	}
	for _, name := range c.Names {
		h := hints.ReadTarget(ctx, s.home(), name)
		exists := h.Exclusive != "" || h.Log.Head.Epoch > 0
		if exists && h.Log.Head.Compare(last.Log.Head.Name) >= 0 {
			last, ok = h, true
		}
	}
	return last, ok
}

// audits returns the audit's records of a target.
func (s Site) audits(c *Copy) (all []auditstate.Of) {
	if s.home() == "" {
		return nil
	}
	for _, name := range c.Names {
		all = append(all, auditstate.Of{Repository: s.home(), Copy: name})
	}
	return all
}

// Awaited returns the targets for which a repository holds chains. A shipment may never have reached them.
func Awaited(ctx context.Context, repo backend.Source, now time.Time) (targets []string) {
	record, _ := holds.Read(ctx, repo, now) // status reports that
	for _, h := range record.Holds {
		if h.Kind == holds.Lag && h.Node == "" {
			targets = append(targets, h.Subject)
		}
	}
	return targets
}
