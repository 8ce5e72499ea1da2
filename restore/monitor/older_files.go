package monitor

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// olderChains finds a file that is missing from the chains before the newest one. It counts the entries of the log and
// the data files in the listings that a status makes anyway, and bisects where the numbers differ. So it reads one
// entry of a complete history of any length, and a few more for each entry without a file.
type olderChains struct {
	src     backend.Source
	log     *history.Log
	full    history.Record  // of the newest chain
	entries []history.Name  // before it, without those that prune has removed
	holes   []history.Range // among them

	stored []string         // the sorted data files
	killed repository.Stamp // repozo -k has removed the files before it
	reads  int
}

// maxOlderReads bounds the entries that are read for the older chains of a copy. The daily audit has no such limit.
const maxOlderReads = 100

// listOlder lists the log before the newest chain. A bucket bills the listing of older files, and a cluster manager
// waits for the status of a standby, so those of a bucket and of a long followed log are left to the audit.
func listOlder(ctx context.Context, src backend.Source, full history.Record, isFollowed bool) (*olderChains, error) {
	o := &olderChains{src: src, log: repository.ReadLog(src), full: full}
	if backend.AbilitiesOf(src).Has(backend.StoresObjects) || isFollowed && full.Number > quickLog {
		return o, nil
	}
	listing, err := o.log.Listing(ctx)
	if err != nil {
		return nil, err
	}

	o.holes = slices.DeleteFunc(listing.Holes(), func(r history.Range) bool { return r.Last.Compare(full.Name) >= 0 })
	o.entries = slices.DeleteFunc(listing.Entries, func(n history.Name) bool {
		return n.Number == 0 || n.Compare(full.Name) >= 0 || listing.Removed(n)
	})
	if isFollowed && len(o.entries) > quickLog {
		o.entries = nil
	}
	return o, nil
}

// findLoss returns the fault of a missing or damaged file, or nil. files is the sorted listing of the repository.
func (o *olderChains) findLoss(ctx context.Context, files []fs.DirEntry) (loss, err error) {
	if len(o.entries) == 0 {
		return nil, nil
	}
	o.killed = repository.KilledBefore(func(yield func(string) bool) {
		for _, f := range files {
			if !yield(f.Name()) {
				return
			}
		}
	})
	for _, f := range files {
		if _, isData := repository.ParseFileName(f.Name()); isData {
			o.stored = append(o.stored, f.Name())
		}
	}

	file, entry, err := o.search(ctx)
	if file != "" {
		err = streams.TryOpen(ctx, o.src, file) // the listing may be older than the file
	}
	switch {
	case file == "" && fault.IsDamage(err):
		return fault.New(nil, "the log of an older chain is damaged: %s", fault.Line(err)).
			Remedy("%s", fault.FromCopy(o.src.String())), nil
	case !errors.Is(err, fs.ErrNotExist):
		return nil, err
	case file == "": // prune has removed an entry since the listing
		return nil, nil
	}

	listing, err := repository.ReadLog(o.src).Listing(ctx) // prune marks an entry before it removes the files
	if err != nil || listing.Removed(entry) {
		return nil, err
	}
	return fault.New(nil, "%s is missing from an older chain", file).
		Remedy("%s\nif the file was removed on purpose, remove the rest of its chain: %s",
			fault.FromCopy(o.src.String()), fault.Run("prune", "-r", o.src, "--orphans")), nil
}

// search returns a file that the listings do not have, with its entry, or "".
func (o *olderChains) search(ctx context.Context) (file string, entry history.Name, err error) {
	if o.entries[0].Epoch != o.full.Epoch {
		timeline, err := o.log.Timeline(ctx, o.full.Ref())
		if err != nil {
			return "", entry, err
		}
		o.entries = slices.DeleteFunc(o.entries, func(n history.Name) bool { return !timeline.Has(n) })
	}

	// A log may skip entries between two chains, but not within one.
	for _, hole := range o.holes[:min(len(o.holes), maxOlderReads/2)] {
		if !o.has(hole.Last.Next()) {
			continue
		}
		r, err := o.read(ctx, hole.Last.Next())
		if err != nil {
			return "", entry, err
		}
		if r.Data != nil && r.Data.Chain.Compare(hole.First) < 0 && o.has(r.Data.Chain) {
			return hole.First.Path(), hole.First, nil
		}
	}
	return o.bisect(ctx, o.entries, "", o.full.Data.File)
}

func (o *olderChains) has(entry history.Name) bool {
	_, ok := slices.BinarySearchFunc(o.entries, entry, history.Name.Compare)
	return ok
}

func (o *olderChains) read(ctx context.Context, entry history.Name) (history.Record, error) {
	o.reads++
	return o.log.Read(ctx, entry)
}

// bisect searches the entries whose files lie between two others. Without a file after which they lie, it begins with
// the first entry, because older backups of repozo have none and must not be counted.
func (o *olderChains) bisect(ctx context.Context, entries []history.Name, after, before string) (string, history.Name,
	error) {
	isComplete := after != "" && o.count(after, before) == len(entries)
	if len(entries) == 0 || isComplete || repository.StampOf(before) <= o.killed || o.reads >= maxOlderReads {
		return "", history.Name{}, nil
	}
	i := len(entries) / 2
	if after == "" {
		i = 0
	}

	r, err := o.read(ctx, entries[i])
	if err != nil {
		return "", history.Name{}, err
	}
	if r.Data == nil || r.Data.Empty() {
		return o.bisect(ctx, slices.Delete(entries, i, i+1), after, before)
	}
	if _, isStored := slices.BinarySearch(o.stored, r.Data.File); !isStored && r.Data.File > string(o.killed) {
		return r.Data.File, r.Name, nil
	}

	if file, entry, err := o.bisect(ctx, entries[:i], after, r.Data.File); file != "" || err != nil {
		return file, entry, err
	}
	return o.bisect(ctx, entries[i+1:], r.Data.File, before)
}

// count returns the number of data files between two names.
func (o *olderChains) count(after, before string) int {
	from, isStored := slices.BinarySearch(o.stored, after)
	if isStored {
		from++
	}
	to, _ := slices.BinarySearch(o.stored, before)
	return to - from
}

// assessOlderChains reports the loss in a copy's older chains, until the audit or verify has recorded it.
func assessOlderChains(a *assessment, c Copy) {
	if c.olderLoss != nil && !a.isDamaged(c) && !isDamageAccepted(a.Status, c) {
		a.Add(triage.BadHistory.With(fault.NextStep(c.olderLoss)), c.Where, "%s: %s", c.Where, c.olderLoss)
	}
}

// isDamageAccepted reports whether the last examination of a copy has recorded damage that a person has retired since.
func isDamageAccepted(s Status, c Copy) bool {
	e := c.examined
	return e != nil && (e.present.Reported != "" || e.intact.Reported != "") && !s.isDamaged(c)
}
