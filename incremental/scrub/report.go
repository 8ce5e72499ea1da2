package scrub

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/units"
)

// The most ranges that a Report lists, and the most tids and oids that a Range does.
const (
	listedRanges = 1000
	listedIDs    = 100
)

// Report is the result of a comparison. Close it.
type Report struct {
	Data     string           `json:"data"`
	Chain    repository.Stamp `json:"chain"`
	Compared int64            `json:"compared_bytes"`
	// Uncompared counts the bytes of Data.fs that no backup has yet, and those that a turn has left to other runs.
	Uncompared int64   `json:"uncompared_bytes"`
	Damaged    int64   `json:"damaged_bytes"`
	Count      int     `json:"damaged_range_count"`
	Ranges     []Range `json:"damaged_ranges"` // the first ones
	// Problem says why the damage that the chain is known to have could not be looked for.
	Problem string `json:"problem,omitempty"`

	// Increments are those that Data.fs was compared with, up to the position End.
	Increments []repository.Increment `json:"-"`
	End        int64                  `json:"-"`

	repository string
	all        []Range
	data       filestorage.Reader
	good       *spool
}

// Range is a part of Data.fs that differs from its backup. A few bytes within it may be intact.
type Range struct {
	Start int64             `json:"start"`
	End   int64             `json:"end"`
	TIDs  []filestorage.TID `json:"damaged_tids"`
	OIDs  []filestorage.OID `json:"oids"`
	// Problem says why the good bytes are not known; "": they are.
	Problem string `json:"problem,omitempty"`
}

func (r Range) String() string {
	text := fmt.Sprintf("positions %d to %d%s%s", r.Start, r.End, some("transaction", r.TIDs), some("oid", r.OIDs))
	if r.Problem != "" {
		text += ": " + r.Problem
	}
	return text
}

// some returns the first ids of a list, for a line of text.
func some[ID fmt.Stringer](thing string, ids []ID) string {
	const shown = 4
	var names []string
	for _, id := range ids[:min(len(ids), shown)] {
		names = append(names, id.String())
	}
	switch {
	case len(ids) == 0:
		return ""
	case len(ids) > shown:
		names = append(names, "...")
	}
	if len(ids) > 1 {
		thing += "s"
	}
	return ", " + thing + " " + strings.Join(names, " ")
}

// Add notes that a transaction, or with oids its records, lie in the range.
func (r *Range) Add(tid filestorage.TID, oids ...filestorage.OID) {
	if len(r.TIDs) < listedIDs && !slices.Contains(r.TIDs, tid) {
		r.TIDs = append(r.TIDs, tid)
	}
	for _, oid := range oids {
		if len(r.OIDs) < listedIDs && !slices.Contains(r.OIDs, oid) {
			r.OIDs = append(r.OIDs, oid)
		}
	}
}

// set makes these the ranges of the report.
func (r *Report) set(all []Range) {
	slices.SortStableFunc(all, func(a, b Range) int { return cmp.Compare(a.Start, b.Start) })
	r.all, r.Ranges, r.Count, r.Damaged = all, all[:min(len(all), listedRanges)], len(all), 0
	for _, d := range all {
		r.Damaged += d.End - d.Start
	}
}

// All returns every damaged range, in the order of Data.fs. The caller must not change them.
func (r *Report) All() []Range { return r.all }

// IsDamaged reports whether Data.fs has damage, or had some that is not known to be gone.
func (r *Report) IsDamaged() bool { return r.Count > 0 || r.Problem != "" }

// Err returns the damage as an error of the kind fault.Corrupt, nil if there is none.
func (r *Report) Err() error {
	if !r.IsDamaged() {
		return nil
	}
	e := fault.New(fault.Corrupt, "%s is damaged: %s", r.Data, r.Problem)
	if r.Count > 0 {
		e = fault.New(fault.Corrupt, "%s is damaged: it differs from its backup in %s (%s); the first: %s", r.Data,
			fault.Count(r.Count, "range"), units.Bytes(r.Damaged), r.all[0])
	}
	return e.Remedy("%s", RepairStep(r.Data, r.repository))
}

// RepairStep returns the next step for a Data.fs that differs from its backups in a repository.
func RepairStep(data, repo string) fault.Step {
	return fault.Stepf("stop the ZEO server (on a standby, a watch outside the service), and do not start it or "+
		"pack before this repair: %s\nif the master's Data.fs was changed on purpose, accept it as it is: %s",
		fault.Run("repair", "-f", data, "-r", repo), fault.Run("backup", "--replaced"))
}

// Mended returns Data.fs with the good bytes in place of each range that has no Problem. It needs Options.Scratch.
func (r *Report) Mended() filestorage.Reader { return mended{r.data, r.all, r.good} }

// IsMendable reports whether the good bytes of all damage are known.
func (r *Report) IsMendable() bool {
	return r.Problem == "" && !slices.ContainsFunc(r.all, func(d Range) bool { return d.Problem != "" })
}

// Unlocated returns the report of damage that is known and cannot be found, for the reason why.
func Unlocated(data string, repo fmt.Stringer, why error) *Report {
	return &Report{Data: data, Problem: why.Error(), repository: repo.String()}
}

// Close frees the good bytes. r may be nil.
func (r *Report) Close() error {
	if r == nil {
		return nil
	}
	return r.good.close()
}

// within returns the sorted ranges that have a byte between two positions.
func within(ranges []Range, start, end int64) []Range {
	i, _ := slices.BinarySearchFunc(ranges, start+1, func(r Range, pos int64) int { return cmp.Compare(r.End, pos) })
	ranges = ranges[i:]
	n, _ := slices.BinarySearchFunc(ranges, end, func(r Range, end int64) int { return cmp.Compare(r.Start, end) })
	return ranges[:n]
}
