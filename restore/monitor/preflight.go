package monitor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/node"
)

// PreflightOptions name what a database is about to use. Data is required.
type PreflightOptions struct {
	Data       string
	Blobs      string   // its blob directory
	Repository string   // into which the host backs up as the master
	Targets    []string // to which it ships as the master
	From       string   // which it follows as a standby; "": the one that watch has followed
	// Open opens a repository, without I/O. local is its directory on this host, "" for one on another host.
	Open func(where string) (place backend.Place, local string, err error)
	// Name returns what all spellings of a repository have in common, as the names above are; nil: there is only one.
	Name func(where string) string
	// Shares reports whether a repository has the history of Data.fs. If it has, the error tells why a backup could
	// not continue it.
	Shares func(ctx context.Context, where string) (bool, error)
	Free   int64         // CRITICAL below so many bytes on a disk
	Limit  time.Duration // for one repository; then it is UNKNOWN
	Known  []Finding     // what the caller has examined: the configuration, the notifications
}

// Preflight tries everything that a node will need, as the master or as a standby, before it goes live. It changes
// nothing, except that it writes a probe into each repository and removes it.
func Preflight(ctx context.Context, o PreflightOptions) Verdict {
	p := &preflight{PreflightOptions: o}
	v := new(listOf(o.Known))
	if within(v, o.Limit, o.Data, func(v *triage.List) { p.checkNode(ctx, v) }) {
		p.sites = p.uses()
		p.checkSites(ctx, v)
		within(v, 2*o.Limit, "one of the repositories", func(v *triage.List) { p.checkHistory(ctx, v) })
	}
	verdict := verdictOf(*v, "")
	if verdict.Level == triage.OK {
		verdict.Summary = fmt.Sprintf("ready to be %s, repositories %d", p.role(), len(p.sites))
	}
	return verdict
}

// preflight is a run of Preflight.
type preflight struct {
	PreflightOptions
	state   node.State
	known   bool // there is a state
	exists  bool // there is a Data.fs
	follows bool // the node is a standby, or will be one
	sites   []*site

	nextFull  int64 // the stored size of the next full, about
	blobBytes int64 // the size of the blobs, as far as they were counted
}

// site is a repository that the node uses.
type site struct {
	where string
	later string // the role in which it is needed, if that is not the present one
	place backend.Place
	works bool // it can be read, and written if that is needed
}

const (
	asMaster  = "the master"
	asStandby = "a standby"
)

func (p *preflight) role() string {
	if p.follows {
		return asStandby
	}
	return asMaster
}

// uses returns the repositories that are named, each once.
func (p *preflight) uses() (sites []*site) {
	add := func(where, role string) {
		if where == "" {
			return
		}
		i := slices.IndexFunc(sites, func(s *site) bool { return s.where == where })
		if i < 0 {
			i = len(sites)
			sites = append(sites, &site{where: where, later: role})
		}
		if role == p.role() {
			sites[i].later = ""
		}
	}
	for _, where := range append([]string{p.Repository}, p.Targets...) {
		add(where, asMaster)
	}
	add(p.From, asStandby)
	return sites
}

// checkSites checks all repositories at the same time.
func (p *preflight) checkSites(ctx context.Context, v *triage.List) {
	found := make([]triage.List, len(p.sites))
	var checks sync.WaitGroup
	for i, s := range p.sites {
		checks.Go(func() {
			s.works = within(&found[i], p.Limit, s.where, func(v *triage.List) { p.checkSite(ctx, v, s) }) && s.works
		})
	}
	checks.Wait()
	for i, s := range p.sites {
		for _, f := range found[i] {
			if s.later != "" && f.Level > triage.Warning {
				f.Level, f.Text = triage.Warning, fmt.Sprintf("%s (this host needs it when it is %s)", f.Text, s.later)
			}
			*v = append(*v, f)
		}
	}
}

// within adds the findings of a check that may hang. If it has not ended within the limit, within adds that what does
// not answer is UNKNOWN, and returns false.
func within(v *triage.List, limit time.Duration, what string, check func(*triage.List)) bool {
	l := timeout.Limit{Where: timeout.Path(what), After: limit}
	findings, err := timeout.Get(context.Background(), l, func() (found triage.List, _ error) {
		check(&found)
		return found, nil
	}, nil)
	if err != nil {
		v.Note(triage.Unknown, "check the mount and its server, then run the check again", "%s is unresponsive", what)
	}
	*v = append(*v, findings...)
	return err == nil
}

// fail adds an error. What cannot be reached is not known.
func fail(v *triage.List, err error) {
	kind := triage.Failure
	if errors.Is(err, fault.Unreachable) {
		kind = triage.Unreadable
	}
	v.Add(kind.With(fault.NextStep(err)), "", "%s", err)
}
