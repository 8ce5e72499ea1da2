package retention

import (
	"context"
	"path"
	"slices"
	"strings"

	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// An entry between two chains that is lost or damaged may be the end of the first or the beginning of the second. If
// the files show that it is the beginning, it expires with the second chain, however long the first one is retained.

// unloggedFull is what is left of a full backup whose entry is unusable.
type unloggedFull struct {
	entry history.Name
	stamp repository.Stamp
	data  string // "": only its blob list is left
	list  string // "": it has none
}

// findUnloggedFull returns the full backup that an unusable entry must have described. No other increment may have a
// file between the logged ones before and after that entry.
func findUnloggedFull(repo *repository.Repository, past *repository.Past,
	name history.Name) (full unloggedFull, ok bool) {
	before, after, ok := neighboursOf(past, name)
	if !ok {
		return full, false
	}

	full.entry = name
	for _, file := range repo.Names() {
		stamp := repository.StampOf(file)
		inc, isData := repository.ParseFileName(file)
		isList := strings.HasSuffix(file, layout.BlobsExt)
		switch {
		case !isData && !isList, stamp <= before.Stamp, stamp >= after.Stamp:
			continue
		case full.stamp != "" && stamp != full.stamp, past.Mentions(file), isData && inc.Kind != history.Full:
			return full, false
		case isData:
			full.data = file
		default:
			full.list = file
		}
		full.stamp = stamp
	}

	patch := after.Entry.Data.Patch // a delta without transactions has only a list too
	return full, full.data != "" || patch != nil && full.stamp == repository.Stamp(patch.BaseChain)
}

// neighboursOf returns the logged increments around an unusable entry. ok is false unless they are of two chains, and
// the next entry is accounted for.
func neighboursOf(past *repository.Past, name history.Name) (before, after repository.Increment, ok bool) {
	incs, listing := past.Increments, past.Listing
	i, isLogged := slices.BinarySearchFunc(incs, name, func(inc repository.Increment, n history.Name) int {
		return inc.Entry.Name.Compare(n)
	})
	if isLogged || i == 0 || i == len(incs) || incs[i-1].Entry.Data.Chain == incs[i].Entry.Data.Chain {
		return before, after, false
	}

	_, hasNext := slices.BinarySearchFunc(listing.Entries, name.Next(), history.Name.Compare)
	return incs[i-1], incs[i], hasNext || listing.Removed(name.Next())
}

// mayGo reports whether nothing needs a full backup without an entry.
func (full unloggedFull) mayGo(p *prune) bool {
	if p.mayStay(p.chainsAround(full.entry)) {
		return false
	}

	// Without a .dat, it is in no chain, and so no hold can keep it.
	isInChain := slices.ContainsFunc(p.chains, func(c repository.Chain) bool { return c.Stamp == full.stamp })
	return isInChain || !p.needsLeftovers() && len(p.objections)+len(p.damage.ofOthers) == 0
}

// goingUnlogged returns the unusable entries of the full backups that a prune removes, and their files.
func goingUnlogged(ctx context.Context, p *prune) (entries []history.Name, files []string) {
	unusable := slices.Clone(p.damagedEntries)
	for _, lost := range catalog.Shortened(ctx, p.repo, p.past) {
		if name, err := history.ParseName(path.Base(lost.File)); err == nil && fault.IsDamage(lost) {
			unusable = append(unusable, name)
		}
	}

	for _, name := range unusable {
		full, ok := findUnloggedFull(p.repo, p.past, name)
		if !ok || !full.mayGo(p) {
			continue
		}
		if full.list != "" {
			files = append(files, full.list)
		}
		if full.data != "" {
			files = append(files, p.withIndex(full.data)...)
		}
		// A list alone does not show what the policy retains, so no mark gives up its chain.
		if full.data != "" || slices.Contains(p.damagedEntries, name) {
			entries = append(entries, name)
		}
	}
	return entries, files
}

// addEntries adds entries to a removal, also if they are missing: the mark then explains their absence.
func (r *removal) addEntries(names []history.Name) {
	for _, name := range names {
		if i, isThere := slices.BinarySearchFunc(r.names, name, history.Name.Compare); !isThere {
			r.names = slices.Insert(r.names, i, name)
		}
	}
}
