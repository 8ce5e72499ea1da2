package monitor

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// findFiles makes it the problem of a copy if a data file of its newest chain is missing. An entry alone does not show
// that a repository has its transactions. It also notes a loss in the older chains.
func (c *Copy) findFiles(ctx context.Context, src backend.Source, full, newest history.Record) error {
	if isBrief(src) {
		return nil
	}
	older, err := listOlder(ctx, src, full, c.followed)
	if err != nil || c.followed && len(older.entries) == 0 {
		return err
	}
	entries, err := c.listChain(ctx, src, full, newest)
	if err != nil {
		return err
	}
	if c.olderLoss, err = older.findLoss(ctx, entries); err != nil || c.followed {
		return err
	}

	// The full backup comes first: a repository that continues the log of a target lacks it, and most entries.
	if isMissing, err := c.reportMissing(ctx, src, entries, full.Data.File); isMissing || err != nil {
		return err
	}

	var needed []string
	if backend.AbilitiesOf(src).Has(backend.CanAppend) {
		needed, err = filesOf(ctx, src, full, newest)
	} else {
		needed, err = unaccounted(ctx, repository.ReadLog(src), entries, full, newest)
	}
	if err != nil {
		return err
	}
	if isMissing, err := c.reportMissing(ctx, src, entries, needed...); isMissing || err != nil {
		return err
	}

	if i, ok := slices.BinarySearchFunc(entries, full.Data.File, byName); ok && full.Data.Patch != nil {
		return c.findBase(ctx, src, full, entries[i])
	}
	return nil
}

func byName(e fs.DirEntry, name string) int { return strings.Compare(e.Name(), name) }

// reportMissing makes the first of the files that does not exist the problem of a copy. The entries are its listing.
func (c *Copy) reportMissing(ctx context.Context, src backend.Source, entries []fs.DirEntry, files ...string) (
	isMissing bool, err error) {
	for _, file := range files {
		if _, isListed := slices.BinarySearchFunc(entries, file, byName); isListed {
			continue
		}
		err := streams.TryOpen(ctx, src, file) // the listing may be older than the file
		if errors.Is(err, fs.ErrNotExist) {
			c.fail(fault.New(fault.Gap, "%s is missing from the newest chain", file).
				Remedy("%s\nif no copy has the file, make a new full backup on the master: %s",
					fault.FromCopy(src.String()), fault.Run("backup", "--full")))
			return true, nil
		}
		if err != nil {
			return false, err
		}
	}
	return false, nil
}

// listChain lists the files of the newest chain, and perhaps others. A large bucket is not asked for others.
func (c *Copy) listChain(ctx context.Context, src backend.Source, full, newest history.Record) ([]fs.DirEntry, error) {
	if !backend.AbilitiesOf(src).Has(backend.StoresObjects) || c.listsAllChains(src) {
		entries, err := src.List(ctx, "")
		c.names = len(entries)
		if c.inventory != nil {
			c.inventory.AddFiles(entries)
		}
		return entries, err
	}
	c.names = int(countUnpruned(ctx, src, newest.Name))
	return dirlimit.ListPart(ctx, src, dirlimit.Part{After: string(repository.StampOf(full.Data.File))})
}

// countUnpruned returns about how many entries a log has in the epoch of its last one, if those may be too many. Each
// has a file.
func countUnpruned(ctx context.Context, src backend.Source, last history.Name) int64 {
	if last.Number < dirlimit.Many || last.Number >= history.FirstSparse {
		return 0
	}
	listing, _ := repository.ReadLog(src).Listing(ctx) // the caller has read it without an error
	count := last.Number
	for _, removed := range listing.Pruned {
		if removed.First.Epoch == last.Epoch {
			count -= removed.Last.Number - removed.First.Number + 1
		}
	}
	return count
}

// findBase does the same for the chains on which the newest one rests, if its file is a patch.
func (c *Copy) findBase(ctx context.Context, src backend.Source, full history.Record, file fs.DirEntry) error {
	fi, err := file.Info()
	if err != nil || fi.Size() != full.Data.Patch.StoredSize {
		return err
	}
	if r, ok := src.(*recalled); ok {
		src = r.whole
	}
	inc, _ := repository.IncrementOf(full) // it has data
	if _, err = inc.CheckBase(ctx, src); fault.IsUnusable(err) {
		c.fail(err)
		return nil
	}
	return err
}

// filesOf returns the data files of a chain. Its .dat has the names, so only the entries after the lines of that are
// read: all of them if it is lost, until a backup or a shipment mends it.
func filesOf(ctx context.Context, src backend.Source, full, newest history.Record) ([]string, error) {
	files, end := []string{full.Data.File}, full.Data.Position
	lines, _ := repository.ReadDat(ctx, src, repository.StampOf(full.Data.File))
	for _, l := range lines {
		if l.Start == end && l.End > l.Start && l.End < newest.Data.Position {
			files, end = append(files, l.File), l.End
		}
	}
	log := repository.ReadLog(src)
	for r := newest; r.Compare(full.Name) > 0; {
		if r.Data != nil && !r.Data.Empty() {
			files = append(files, r.Data.File)
		}
		if r.Previous == nil || r.Data != nil && r.Data.Start <= end {
			break
		}
		before, err := log.Before(ctx, r.Entry)
		if err == nil {
			r, err = log.Read(ctx, before.Name)
		}
		if err != nil {
			return nil, err
		}
	}
	return files, nil
}

// unaccounted is filesOf for a repository that has no .dat, and where each entry may cost a request. Entries have the
// sum of their chain's sizes so far. So it omits the deltas between two entries if the listing has that many bytes
// there, and bisects the other ranges.
func unaccounted(ctx context.Context, log *history.Log, entries []fs.DirEntry, full, newest history.Record) (
	[]string, error) {
	sizes, files := map[string]int64{}, []string{full.Data.File}
	for _, e := range entries {
		if inc, ok := repository.ParseFileName(e.Name()); ok && inc.Kind == history.Delta && e.Name() > files[0] {
			if fi, err := e.Info(); err == nil { // else it was removed since
				sizes[e.Name()] = fi.Size()
			}
		}
	}
	for ranges := [][2]history.Record{{full, newest}}; len(ranges) > 0; ranges = ranges[1:] {
		from, to := ranges[0][0], ranges[0][1]
		expected := to.Data.ChainStored - from.Data.ChainStored
		for file, size := range sizes {
			if file > from.Data.File && file <= to.Data.File {
				expected -= size
			}
		}
		if expected == 0 {
			continue
		}
		middle, ok, err := between(ctx, log, from, to)
		switch {
		case err != nil:
			return nil, err
		case ok:
			ranges = append(ranges, [2]history.Record{from, middle}, [2]history.Record{middle, to})
		case !to.Data.Empty():
			files = append(files, to.Data.File)
		}
	}
	return files, nil
}

// between returns an increment between two of a chain, near the middle. ok is false if there is none.
func between(ctx context.Context, log *history.Log, from, to history.Record) (r history.Record, ok bool, err error) {
	middle := to.Zero()
	if from.Epoch == to.Epoch {
		middle.Number = (from.Number + to.Number) / 2
	}
	halfway := history.Name{Epoch: to.Epoch, Number: (middle.Number + to.Number) / 2}
	for _, name := range []history.Name{middle, halfway, to.Previous.Name} {
		if r, err = log.Read(ctx, name); err == nil {
			r, ok, err = log.NewestIncrement(ctx, r.Ref())
		}
		if err != nil || ok && r.Compare(from.Name) > 0 {
			return r, err == nil, err
		}
	}
	return r, false, nil
}
