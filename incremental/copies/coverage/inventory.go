package coverage

import (
	"cmp"
	"context"
	"io/fs"
	"os"
	"slices"
	"sort"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/placement"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// Inventory has the chains of one copy. Begin starts it, and FromRecords completes it, or else Finish
// after AddFiles or AddLogged.
type Inventory struct {
	Oldest  time.Time // the oldest recovery point; zero: the inventory is unknown
	Entries int       // in the listing of the log

	src     backend.Source
	chains  []chain         // the oldest first
	pruned  history.Listing // without entries
	leading []history.Name  // the first entries that retention has left
}

type chain struct {
	stamp  repository.Stamp
	hasDat bool
	// deltas are the Unix times of the listed deltas. Of a chain that was not listed, only their number is known.
	deltas   []int64
	unlisted int64
}

// maxWithoutData is more than the number of consecutive entries that only end or begin epochs.
const maxWithoutData = 16

// Begin lists the log of a copy. It returns nil if that fails.
func Begin(ctx context.Context, src backend.Source) *Inventory {
	listing, err := repository.ReadLog(src).Listing(ctx)
	if err != nil {
		return nil
	}
	v := &Inventory{src: src, Entries: len(listing.Entries), pruned: history.Listing{Pruned: listing.Pruned}}
	left := unpruned(listing)
	v.leading = slices.Clone(left[:min(len(left), maxWithoutData)])
	return v
}

func unpruned(l history.Listing) []history.Name {
	return slices.DeleteFunc(l.Entries, func(n history.Name) bool { return n.Number == 0 || l.Removed(n) })
}

// parts returns the chains for package placement.
func (v *Inventory) parts() (all []placement.Chain) {
	for _, c := range v.chains {
		all = append(all, placement.Chain{Stamp: c.stamp, Deltas: c.deltas, Unlisted: c.unlisted})
	}
	return all
}

// Count returns the number of chains.
func (v *Inventory) Count() int { return len(v.chains) }

// AddFiles takes the chains from the sorted listing of the copy's directory.
func (v *Inventory) AddFiles(files []fs.DirEntry) {
	before := ""
	for _, f := range files {
		name := f.Name()
		inc, isData := repository.ParseFileName(name)
		switch n := len(v.chains); {
		case !isData:
		case inc.Kind == history.Full && !v.has(inc.Stamp):
			v.chains = append(v.chains, chain{stamp: inc.Stamp, hasDat: before == repository.DatName(inc.Stamp)})
		case n > 0:
			v.chains[n-1].deltas = append(v.chains[n-1].deltas, inc.Stamp.Time().Unix())
		}
		before = name
	}
}

// AddLogged takes the chains from the log of a local copy, with two entries for each, and without listing its files.
// It leaves out those of repozo. After an error it adds none.
func (v *Inventory) AddLogged(ctx context.Context, dir backend.Dir) {
	log := repository.ReadLog(v.src)
	listing, _ := log.Listing(ctx) // without entries, nothing is added
	var chains []chain
	for names := unpruned(listing); len(names) > 0; {
		last, err := log.Read(ctx, names[len(names)-1])
		if err != nil {
			return
		}
		names = names[:len(names)-1]
		if last.Data == nil {
			continue
		}
		full, ok, err := log.FullOf(ctx, last)
		if err != nil {
			return
		}
		if ok && isStored(dir, full.Data.File) {
			chains = append(chains, chain{stamp: repository.StampOf(full.Data.File)})
		}
		earlier, _ := slices.BinarySearchFunc(names, last.Data.Chain, history.Name.Compare)
		names = names[:earlier]
	}
	slices.Reverse(chains)
	v.chains = chains
}

func isStored(dir backend.Dir, file string) bool {
	_, err := os.Lstat(dir.Path(file))
	return err == nil
}

func (v *Inventory) has(stamp repository.Stamp) bool {
	_, ok := slices.BinarySearchFunc(v.chains, stamp, func(c chain, s repository.Stamp) int {
		return cmp.Compare(c.stamp, s)
	})
	return ok
}

// Finish finds the oldest recovery point of the listed files. A full backup before the first one of the log counts
// only if it has a .dat, as those of repozo do: otherwise it is being sent or removed.
func (v *Inventory) Finish(ctx context.Context) {
	full, ok := v.firstIncrement(ctx, v.leading)
	if ok && !v.has(full.Stamp) {
		full, ok = v.searchFirstFull(ctx, full.Stamp)
	}
	if !ok {
		return
	}

	v.chains = slices.DeleteFunc(v.chains, func(c chain) bool { return c.stamp < full.Stamp && !c.hasDat })
	v.Oldest = catalog.FirstPoint(full)
	if first := v.chains[0].stamp; first < full.Stamp && first.Time().Before(v.Oldest) {
		v.Oldest = first.Time()
	}
}

func (v *Inventory) firstIncrement(ctx context.Context, names []history.Name) (repository.Increment, bool) {
	for _, name := range names {
		r, err := repository.ReadLog(v.src).Read(ctx, name)
		if err != nil {
			break
		}
		if r.Data != nil {
			inc, _ := repository.IncrementOf(r)
			return inc, true
		}
	}
	return repository.Increment{}, false
}

// searchFirstFull returns the first listed full backup after a stamp that has an entry. repozo -k and a deletion by
// hand leave the entries of the chains that they remove.
func (v *Inventory) searchFirstFull(ctx context.Context, after repository.Stamp) (repository.Increment, bool) {
	listing, _ := repository.ReadLog(v.src).Listing(ctx) // without entries, nothing is found
	names := unpruned(listing)
	for _, c := range v.chains {
		if c.stamp < after {
			continue
		}
		at := sort.Search(len(names), func(i int) bool {
			inc, ok := v.firstIncrement(ctx, names[i:])
			return !ok || inc.Stamp >= c.stamp
		})
		if inc, ok := v.firstIncrement(ctx, names[at:]); !ok || inc.Stamp == c.stamp {
			return inc, ok
		}
	}
	return repository.Increment{}, false
}

// FromRecords takes the chains of a bucket from the records of the host that ships there, without those that any host
// has pruned since. The records are complete only after an audit, and while no chain waits to be restored.
func (v *Inventory) FromRecords(ctx context.Context, of auditstate.Of) {
	audit := of.Read(ctx, auditstate.Present)
	if audit.Tried.IsZero() || audit.Failure != "" || !audit.PutOff.IsZero() {
		return
	}
	known, err := of.Reaches(ctx)
	known = slices.DeleteFunc(known, func(r auditstate.Reach) bool { return v.pruned.Removed(r.Chain) })
	known = slices.CompactFunc(known, func(a, b auditstate.Reach) bool { return a.Chain == b.Chain })
	if err != nil || len(known) == 0 {
		return
	}

	for _, c := range auditstate.ChainsOf(known) {
		v.chains = append(v.chains, chain{stamp: c.Stamp, unlisted: c.Unlisted})
	}
	v.Oldest = audit.FirstPoints[known[0].Stamp]
	if v.Oldest.IsZero() {
		v.Oldest = readFirstPoint(ctx, known[0], of.Repository, v.src)
	}
}

// readFirstPoint returns the first recovery point of a chain from the first copy that has its entry, or zero.
func readFirstPoint(ctx context.Context, of auditstate.Reach, copies ...backend.Source) time.Time {
	for _, src := range copies {
		r, err := repository.ReadLog(src).Read(ctx, of.Chain)
		if err != nil || r.Data == nil {
			continue
		}
		if full, _ := repository.IncrementOf(r); full.Stamp == of.Stamp {
			return catalog.FirstPoint(full)
		}
	}
	return time.Time{}
}
