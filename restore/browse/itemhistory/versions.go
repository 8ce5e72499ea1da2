package itemhistory

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/content"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/statediff"
	"zodbrepl/restore/browse/timeline"
)

// Diff is what a revision has changed.
type Diff struct {
	Differences []statediff.Difference `json:"differences"`
	// Omitted is the number of further attributes that differ: see statediff.MaxSize.
	Omitted int `json:"omitted_attribute_count,omitempty"`
	// Note says why the revision was not compared.
	Note string `json:"not_compared,omitempty"`
	// Before and After are where the compared versions can be read. Before is zero for a creation.
	Before Version `json:"-"`
	After  Version `json:"-"`
}

// Version is a recovery point, and a file that has it.
type Version struct {
	browse.Origin
	TID filestorage.TID
}

// version is an object at one revision.
type version struct {
	digests      map[string]uint64 // nil: it cannot be read
	reviewStates content.ReviewStates
	// The others are set only for Options.WithDiff.
	state *statediff.State
	at    Version
}

// readVersion returns the object in a view of a file, and the newest of its records.
func (h *history) readVersion(ctx context.Context, f *timeline.File, v graph.View) (
	version, filestorage.Record, error) {
	w := v.Walk(ctx)
	c, err := content.Read(w, h.OID, h.isZope, content.Thorough)
	if errors.Is(err, graph.ErrMissing) || errors.Is(err, context.Canceled) {
		return version{}, filestorage.Record{}, err
	} else if h.AddProblem(h.Path, err); err != nil {
		r, err := w.Header(h.OID)
		return version{}, r, err
	}

	hasMore := c.ReadEntries()
	read := version{digests: c.Digests(), reviewStates: c.ReviewStates()}
	newest := w.LastRecord()
	if h.WithDiff {
		read.state = c.State(read.digests, h.later.state)
		read.state.IsCut = hasMore
		read.at, err = h.versionAt(f, v)
	}

	err = cmp.Or(ctx.Err(), err) // after an interruption, parts are missing, and would look changed
	if err == nil {
		h.noteLimits(c, hasMore)
	}
	return read, newest, err
}

// noteLimits says which changes of an item the history does not have.
func (h *history) noteLimits(c *content.Item, hasMoreEntries bool) {
	if hasMoreEntries {
		h.isCut = true
		h.AddProblem("", fault.New(nil, "only the first %d entries are compared", content.MaxEntries).
			Remedy("ls --deleted lists the objects that were removed"))
	}
	h.AddProblem(h.Path, c.Unread)
	h.WarnOfOmissions(h.Name(), c)
	if names := c.LinkedItems(); names != nil && !c.IsFolder() {
		h.Warn("changes in these items of their own are left out: %s", strings.Join(names[:min(len(names), 10)], ", "))
	}
	if c.IsSite() {
		h.Warn("changes within %s, the site's registries of its items, are left out", graph.Utilities)
	}
}

// versionAt returns the recovery point of a view.
func (h *history) versionAt(f *timeline.File, v graph.View) (Version, error) {
	last, _, err := v.Last()
	return Version{h.search.OriginOf(f), last.TID}, err
}

// diff compares the oldest revision with the version before it. It returns nil if that is not asked for, or not
// possible.
func (h *history) diff(earlier version) *Diff {
	if h.later.state == nil {
		return nil
	}

	d := &Diff{Before: earlier.at, After: h.later.at}
	d.Differences, d.Omitted = statediff.Compare(earlier.state, h.later.state)
	for _, difference := range d.Differences {
		h.AddProblem(difference.Attribute, difference.Err)
	}
	return d
}

// whyNoDiff explains a final revision that was not compared.
func (h *history) whyNoDiff(r Revision) string {
	switch {
	case r.Kind == browse.Created:
		return "this revision cannot be read"
	case h.isInterrupted:
		return "the search was interrupted before it had read the revision before"
	case r.IsAfterGap:
		return "no backup that was read has a readable revision before this one"
	case h.isCut:
		return "the change is not within the entries that are compared, or a revision cannot be read"
	}
	return "this revision or the one before it cannot be read"
}
