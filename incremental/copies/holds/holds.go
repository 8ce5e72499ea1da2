package holds

import (
	"cmp"
	"slices"
	"time"

	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// Kind is a row of the table in the package comment.
type Kind string

// The kinds. A record of a later release may have others.
const (
	Damage Kind = "damage"
	Copy   Kind = "copy"
	Lag    Kind = "lag"
	Reader Kind = "reader"
	Stale  Kind = "stale"
)

// Cause is something that may need chains.
type Cause struct {
	Kind   Kind   `json:"hold_kind"`
	Reason string `json:"reason"` // as prune shows it for each chain
	// Subject is what is damaged or lags, the host that reads, or the file with stale transactions.
	Subject string `json:"subject"`
	// Node is the id of a standby that lags; "": the cause is no standby.
	Node string `json:"node,omitempty"`

	Found time.Time `json:"-"` // Damage and Copy; zero: not known, so any chain may be needed
	Files []string  `json:"-"` // Copy; nil: not known, so Found decides
	// Has is the last entry that a standby or target is known to have.
	Has history.Name `json:"-"`
	// Chain is the only one that the cause needs; "": the other members decide.
	Chain repository.Stamp `json:"-"`
}

// OfFinding returns the cause for a finding about the database (Damage), or about the files of a copy (Copy).
func OfFinding(kind Kind, f finding.Finding) Cause {
	return Cause{Kind: kind, Reason: unrepaired(f.Kind), Subject: f.Subject, Found: f.Found, Files: f.Files()}
}

func unrepaired(kind finding.Kind) string { return "unrepaired " + string(kind) }

// IsFor reports whether the cause is a finding of that kind.
func (c Cause) IsFor(kind finding.Kind) bool { return c.Reason == unrepaired(kind) }

// OfStandby returns the cause for a standby.
func OfStandby(s repository.StandbyStatus) Cause {
	return Cause{Kind: Lag, Reason: "standby " + s.Host, Subject: s.Host + ":" + s.Data, Node: s.Node,
		Has: s.Entry.Name}
}

// AnotherCopy is the reason for what an examination of the other copies has found.
const AnotherCopy = "another copy"

func (c Cause) is(other Cause) bool {
	return c.Kind == other.Kind && c.Reason == other.Reason && c.Subject == other.Subject && c.Node == other.Node
}

// Chain is a chain of the pruned copy, or the increments that are left of one after a gap.
type Chain struct {
	Stamp repository.Stamp
	Began time.Time
	Last  history.Name // zero: it has no entry
	// IsExpired: the policy removes the chain, or its end. That frees Bytes, not counting blobs.
	IsExpired bool
	Bytes     int64
	IsNewest  bool
	// IsBroken: files of it are missing in this copy.
	IsBroken bool
}

// Facts are all that Compute needs.
type Facts struct {
	Now    time.Time
	Chains []Chain
	Bases  catalog.Bases
	Causes []Cause
	// Locations has, for each of the Files of a cause that this copy has intact, the chain that keeps it here.
	Locations map[string]repository.Stamp
	// Earlier are the holds of the last prune.
	Earlier []Hold
}

// Hold is a cause that keeps expired chains.
type Hold struct {
	Cause
	// Until is the time before which a chain has begun if it is held; zero: the hold does not go by time.
	Until  time.Time `json:"holds_until,omitzero"`
	Chains []Held    `json:"held_chains"`
}

// Held is an expired chain that stays.
type Held struct {
	Chain repository.Stamp `json:"chain"`
	Bytes int64            `json:"stored_bytes"`
	Since time.Time        `json:"held_since"`
}

// Bytes returns what the end of the hold would free, not counting blobs.
func (h Hold) Bytes() (sum int64) {
	for _, c := range h.Chains {
		sum += c.Bytes
	}
	return sum
}

// Since returns since when the hold has kept one of its chains. A standby that is always one chain behind holds
// another chain each day, and so its hold stays young.
func (h Hold) Since() (since time.Time) {
	for _, c := range h.Chains {
		if since.IsZero() || c.Since.Before(since) {
			since = c.Since
		}
	}
	return since
}

// Result is the decision.
type Result struct {
	// Reasons has the chains that must stay whole. The bases of those stay too.
	Reasons map[repository.Stamp][]string
	Holds   []Hold
}

// Compute returns the holds.
func Compute(f Facts) Result {
	res := Result{Reasons: map[repository.Stamp][]string{}}
	for _, cause := range f.Causes {
		until, located := f.until(cause), f.chainsWith(cause.Files)
		needed := map[repository.Stamp]bool{}
		for _, c := range f.Chains {
			if !cause.needs(c, until, located) {
				continue
			}
			res.addReason(c.Stamp, cause.Reason)
			needed[c.Stamp] = true
			for base := range f.Bases.Below(c.Stamp) {
				needed[base] = true
			}
		}
		for _, c := range f.Chains {
			if needed[c.Stamp] && c.IsExpired {
				res.hold(cause, until, Held{c.Stamp, c.Bytes, f.heldSince(c.Stamp)})
			}
		}
	}
	return res
}

func (f Facts) chainsWith(files []string) map[repository.Stamp]bool {
	chains := map[repository.Stamp]bool{}
	for _, file := range files {
		chains[f.Locations[file]] = true
	}
	return chains
}

// needs reports whether a chain can help. located has the chains with the Files of the cause.
func (c Cause) needs(chain Chain, until time.Time, located map[repository.Stamp]bool) bool {
	switch {
	case c.Chain != "":
		return chain.Stamp == c.Chain
	case c.Kind == Lag:
		return !chain.IsNewest && chain.Last.Compare(c.Has) > 0
	case !chain.IsExpired:
		return false
	case c.Files != nil:
		return located[chain.Stamp]
	case c.Kind == Copy && chain.IsBroken: // else two copies that have lost the same files would wait for each other
		return false
	}
	return until.IsZero() || chain.Began.Before(until)
}

// margin allows for clocks that differ, and for damage that spreads while it is found.
const margin = 24 * time.Hour

// until returns Hold.Until. A chain that began after damage was found has that damage too.
//
// A later examination may record the same damage in other words, as after a pack, so a hold keeps its first limit. But
// sites live with dangling references for years, and meanwhile lose other objects.
func (f Facts) until(cause Cause) time.Time {
	if cause.Found.IsZero() || cause.Files != nil || cause.Chain != "" {
		return time.Time{}
	}
	for _, h := range f.Earlier {
		if h.is(cause) && !h.Until.IsZero() && cause.Reason != unrepaired(finding.DanglingReferences) {
			return h.Until
		}
	}
	return cause.Found.Add(margin).UTC()
}

// heldSince returns since when any hold has kept a chain.
func (f Facts) heldSince(chain repository.Stamp) time.Time {
	for _, h := range f.Earlier {
		for _, c := range h.Chains {
			if c.Chain == chain && !c.Since.After(f.Now) {
				return c.Since
			}
		}
	}
	return f.Now.UTC().Truncate(time.Second)
}

func (r *Result) addReason(chain repository.Stamp, reason string) {
	if !slices.Contains(r.Reasons[chain], reason) {
		r.Reasons[chain] = append(r.Reasons[chain], reason)
	}
}

// hold adds a chain to the hold of a cause. Several records may show one cause.
func (r *Result) hold(cause Cause, until time.Time, c Held) {
	i := slices.IndexFunc(r.Holds, func(h Hold) bool { return h.is(cause) })
	if i < 0 {
		i = len(r.Holds)
		r.Holds = append(r.Holds, Hold{Cause: cause})
	}
	h := &r.Holds[i]
	if until.After(h.Until) {
		h.Until = until
	}
	at, isHeld := slices.BinarySearchFunc(h.Chains, c, func(a, b Held) int { return cmp.Compare(a.Chain, b.Chain) })
	if !isHeld {
		h.Chains = slices.Insert(h.Chains, at, c)
	}
}

// Objection is the error with which another copy asks for chains that are about to be removed.
type Objection struct {
	Cause
	Err error // nil: the hold is about to end by itself, and needs no warning
}

func (o *Objection) Error() string {
	if o.Err == nil {
		return o.why()
	}
	return o.Err.Error()
}

func (o *Objection) Unwrap() error { return o.Err }

// ObjectionsIn returns the objections that errors.Join has joined. Any other error asks for all chains.
func ObjectionsIn(err error) (all []Objection) {
	switch e := err.(type) {
	case nil:
	case *Objection:
		all = append(all, *e)
	case interface{ Unwrap() []error }:
		for _, one := range e.Unwrap() {
			all = append(all, ObjectionsIn(one)...)
		}
	default:
		all = append(all, Objection{Cause{Kind: Damage, Reason: AnotherCopy, Subject: "another copy"}, err})
	}
	return all
}
