package retention

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"log/slog"
	"slices"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/blobstore"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/legacy"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/crashpoint"
)

// removal removes entries of a log with all that belongs to them. A crash leaves, at the point:
//
//	space made   on a full disk: the chains that go, without some data files; the next run removes the rest
//	marked       everything; pruned/ names the entries, and nobody reads them any more
//	removing     a part of the files, and no .dat that lists one that is gone; then blobs that no list of the
//	             others has; then lists; and at last the entries, which tell what they are
//
// A full backup without an entry that outlives its .dat is not removed by the next run. Verify lists it.
type removal struct {
	place backend.Place
	repo  *repository.Repository
	past  *repository.Past // of repo
	log   *slog.Logger

	keepBlobs bool // it is not known which blobs the increments name that stay
	// unreadable are the increments whose lists of blobs cannot be read.
	unreadable map[history.Name]bool
	// unnamed are the blob lists without an entry, and how many blobs were read of each.
	unnamed map[string]int

	// abridged are the chains of which past has only the ends. Only in a dry run do they lose increments.
	abridged []abridged

	names  []history.Name
	listed []repository.Increment // of them
	loose  []string
	others []string // files that nothing names
	dirs   []string // of them, empty then
	bytes  int64
	blobs  int64
}

// find finds what is to be removed: the entries for which goes holds, those that a run has left that died, and loose
// files. The entry that begins an epoch and the one that closes it are small, and stay: they tell who was the master.
func (r *removal) find(ctx context.Context, goes func(history.Name) bool, loose []string) error {
	r.loose = loose
	listing := r.past.Listing
	for i, name := range listing.Entries {
		if name.Number == 0 || !goes(name) && !listing.Removed(name) {
			continue
		}
		last := i == len(listing.Entries)-1 || listing.Entries[i+1].Epoch > name.Epoch
		e, err := r.entry(ctx, name)
		switch {
		case errors.Is(err, fs.ErrNotExist), err == nil && last && e.Kind.Closes():
			continue
		case err != nil && (last || !errors.Is(err, fault.Corrupt)):
			return err
		}
		r.names = append(r.names, name)
		if err == nil && e.Data != nil {
			e.Bytes = nil // as in Past
			inc, err := repository.IncrementOf(e)
			if err != nil {
				return err
			}
			if listed, ok := r.onTimeline(name); ok {
				inc = listed
			}
			r.listed = append(r.listed, inc)
			r.bytes += inc.StoredSize()
		}
	}
	if err := r.refuseMarkedNewest(); err != nil {
		return err
	}
	var blobs, size int64
	for b, err := range r.onlyTheirs(ctx) {
		if err != nil {
			return r.unlessDamagedList(err)
		}
		blobs, size = blobs+1, size+b.Size
	}
	r.blobs, r.bytes = r.blobs+blobs, r.bytes+size
	return nil
}

// unlessDamagedList returns err, unless it is about a damaged list without an entry. Then all blobs stay.
func (r *removal) unlessDamagedList(err error) error {
	if !errors.Is(err, errDamagedList) {
		return err
	}
	r.keepBlobs = true
	r.log.Warn("a blob list cannot be read: keeping all blobs that it may refer to", "err", err, "next",
		"after that list is restored or removed, run prune with --orphans")
	return nil
}

// entry returns an entry of the log, without a request if it is one of an increment on the timeline.
func (r *removal) entry(ctx context.Context, name history.Name) (history.Record, error) {
	if inc, ok := r.onTimeline(name); ok {
		return *inc.Entry, nil
	}
	return r.repo.Log().Read(ctx, name)
}

func (r *removal) onTimeline(name history.Name) (inc repository.Increment, found bool) {
	i, found := slices.BinarySearchFunc(r.past.Increments, name, func(inc repository.Increment, n history.Name) int {
		return inc.Entry.Name.Compare(n)
	})
	if found {
		inc = r.past.Increments[i]
	}
	return inc, found
}

// findUnreadable finds the lists of blobs that cannot be read, after a search that failed. It returns what another
// search begins with. If the increment of such a list goes, the blobs that only this list has stay until they are
// removed as orphans. While the increment stays, all blobs do.
func (r *removal) findUnreadable(ctx context.Context, goes func(history.Name) bool) removal {
	again := removal{place: r.place, repo: r.repo, past: r.past, log: r.log, keepBlobs: r.keepBlobs,
		abridged: r.abridged, unreadable: make(map[history.Name]bool)}
	for _, inc := range slices.Concat(r.past.Increments, r.past.Stale) {
		err := repository.CheckBlobs(ctx, r.repo.Source(), inc)
		if errors.Is(err, fault.Unreachable) || ctx.Err() != nil {
			return removal{}
		}
		if err == nil {
			continue
		}
		name := inc.Entry.Name
		again.unreadable[name] = true
		if !goes(name) && !r.past.Listing.Removed(name) {
			again.keepBlobs = true
		}
		r.log.Warn("a blob list cannot be read: keeping all blobs that it may refer to", "err", err, "next",
			"after the chain of that list is removed, run prune with --orphans")
	}
	return again
}

func (r *removal) empty() bool { return len(r.names)+len(r.loose)+len(r.others)+len(r.dirs) == 0 }

// onlyTheirs yields the stored blobs that only lists of what goes have.
func (r *removal) onlyTheirs(ctx context.Context) iter.Seq2[blob.Blob, error] {
	none := func(func(blob.Blob, error) bool) {}
	going := make(map[history.Name]bool)
	var theirs, others []repository.Increment
	for _, inc := range r.listed {
		going[inc.Entry.Name] = true
		list := inc.Entry.Data.Blobs
		// Without the list, a run died behind this step.
		if list != nil && r.repo.Has(list.File) && !r.unreadable[inc.Entry.Name] {
			theirs = append(theirs, inc)
		}
	}
	if len(theirs) == 0 && !slices.ContainsFunc(r.abridged, abridged.loses) || r.keepBlobs {
		return none
	}
	for _, inc := range slices.Concat(r.past.Increments, r.past.Stale) {
		isEnd := slices.ContainsFunc(r.abridged, func(c abridged) bool { // see withoutAbridged
			return c.Increments[0].Entry == inc.Entry || c.Last().Entry == inc.Entry
		})
		if !going[inc.Entry.Name] && !isEnd {
			others = append(others, inc)
		}
	}
	kept, err := r.allLists(ctx, others)
	only := blob.InStore(blob.Without(repository.AllBlobs(ctx, r.repo.Source(), theirs), kept))
	if err == nil && len(r.abridged) > 0 {
		var rest []blob.Blob
		rest, err = r.withoutAbridged(ctx, only, kept)
		only = blob.Each(rest)
	}
	if err != nil {
		return func(yield func(blob.Blob, error) bool) { yield(blob.Blob{}, err) }
	}
	return only
}

// run removes what find has found.
func (r *removal) run(ctx context.Context) error {
	data, lists := r.files()
	if err := r.markWithoutSpace(ctx, data); err != nil {
		return err
	}
	crashpoint.At(ctx, "marked")
	unlisted := r.repo.RemoveDatLines(ctx, r.place, data)
	if unlisted != nil && !fault.MayBeFull(unlisted) {
		return unlisted
	}
	jobs := 1 // one after the other: what is left of a chain without entries is still a chain
	if isBucket(r.place) && len(r.loose) == 0 {
		jobs = blobstore.Jobs
	}
	if err := r.remove(ctx, jobs, data); err != nil {
		return err
	}
	if unlisted != nil { // now there is room
		if err := r.repo.RemoveDatLines(ctx, r.place, data); err != nil {
			return err
		}
	}
	drop := func(ctx context.Context, b blob.Blob) error {
		return r.place.Remove(ctx, blob.Store.Path(b.OID, b.TID))
	}
	for _, err := range blob.Parallel(ctx, r.onlyTheirs(ctx), blobstore.Jobs, drop) {
		if err != nil {
			return err
		}
		crashpoint.At(ctx, "removing")
	}
	entries := make([]string, len(r.names))
	for i, name := range r.names {
		entries[i] = name.Path()
	}
	for _, names := range [][]string{lists, entries, r.others} {
		if err := r.remove(ctx, blobstore.Jobs, names); err != nil {
			return err
		}
	}
	if err := r.remove(ctx, 1, r.dirs); err != nil { // each is empty when those in it are gone
		return err
	}
	r.log.Info("pruned", "repository", r.place, "increments", len(r.listed), "blobs", r.blobs, "bytes", r.bytes)
	return nil
}

// files returns the names of what goes, in the order in which it can go: the deltas, the newest first, then each full
// behind its .dat.
func (r *removal) files() (data, lists []string) {
	names := slices.Clone(r.loose)
	for _, inc := range r.listed {
		names = append(names, r.filesOf(inc)...)
	}
	used := r.stillUsed()
	names = slices.DeleteFunc(names, func(name string) bool { return used[name] })
	slices.Sort(names)
	names = slices.Compact(names) // the .dat of a full is before it
	var fulls []string
	for _, name := range names {
		inc, increment := repository.ParseFileName(name)
		switch {
		case strings.HasSuffix(name, layout.BlobsExt):
			lists = append(lists, name)
		case increment && inc.Kind == history.Delta:
			data = append(data, name)
		default:
			fulls = append(fulls, name)
		}
	}
	slices.Reverse(data)
	return append(data, fulls...), lists
}

// filesOf returns the names that belong to an increment with an entry.
func (r *removal) filesOf(inc repository.Increment) (names []string) {
	for _, ext := range []string{layout.IndexExt, legacy.ManifestExt} {
		if name := string(inc.Stamp) + ext; r.repo.Has(name) {
			names = append(names, name)
		}
	}
	if !inc.Empty() {
		names = append(names, inc.File)
	}
	if inc.Kind == history.Full {
		names = append(names, string(inc.Stamp)+layout.DatExt)
	}
	if inc.Kind == history.Full && r.repo.Has(layout.PatchesDir) {
		names = append(names, inc.PatchFile())
	}
	if list := inc.Entry.Data.Blobs; list != nil {
		names = append(names, list.File)
	}
	return names
}

// stillUsed returns the names of the increments on the timeline that stay. A stale master may have used the same ones,
// in the same second.
func (r *removal) stillUsed() map[string]bool {
	used := make(map[string]bool)
	for _, inc := range r.past.Increments {
		if _, goes := slices.BinarySearchFunc(r.names, inc.Entry.Name, history.Name.Compare); !goes {
			for _, name := range r.filesOf(inc) {
				used[name] = true
			}
		}
	}
	return used
}

// removals is the number of steps in which many files are removed. Each takes an fsync or more.
const removals = 256

// remove removes files in their order, or with several jobs in none.
func (r *removal) remove(ctx context.Context, jobs int, names []string) error {
	some := slices.Chunk(names, 1+len(names)/removals)
	drop := func(ctx context.Context, names []string) error { return r.place.Remove(ctx, names...) }
	for _, err := range streams.Ahead(ctx, some, jobs, drop) {
		if err != nil {
			return err
		}
		crashpoint.At(ctx, "removing")
	}
	return ctx.Err()
}

// markWithoutSpace is mark for a disk that may be full. A mark needs space for its directory, and in an encrypted
// target for its content. Until it fits, files give up theirs: a hint that only saves work, then the data that goes.
func (r *removal) markWithoutSpace(ctx context.Context, data []string) error {
	err := r.mark(ctx)
	for _, file := range append([]string{layout.HintsDir + "/" + layout.OwnHint}, data...) {
		if !fault.MayBeFull(err) {
			break
		}
		if err := r.place.Remove(ctx, file); err != nil {
			return err
		}
		crashpoint.At(ctx, "space made")
		err = r.mark(ctx)
	}
	return err
}

// mark names the entries in pruned/.
func (r *removal) mark(ctx context.Context) error {
	var gone []history.Range
	for _, name := range r.names {
		if r.past.Listing.Removed(name) { // a run that died has named it
			continue
		}
		if n := len(gone); n > 0 && gone[n-1].Last.Next() == name {
			gone[n-1].Last = name
		} else {
			gone = append(gone, history.Range{First: name, Last: name})
		}
	}
	for _, entries := range slices.Backward(gone) { // a chain loses its end first
		behind := history.Name{Epoch: entries.First.Epoch, Number: entries.First.Number - 1}
		if err := repository.MarkHole(ctx, r.place, behind); err != nil {
			return err
		}
		if err := r.repo.MarkPruned(ctx, r.place, entries); err != nil {
			return err
		}
	}
	return nil
}
