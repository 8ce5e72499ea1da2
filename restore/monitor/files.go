package monitor

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// findFiles makes it the problem of a copy if a data file of its newest chain is missing. An entry alone does not show
// that a repository has its transactions.
func (c *Copy) findFiles(ctx context.Context, src backend.Source, full, newest history.Record) error {
	if c.followed {
		return nil
	}
	needed, err := filesOf(ctx, src, full, newest)
	if err != nil {
		return err
	}
	entries, err := src.List(ctx, "")
	if err != nil {
		return err
	}
	byName := func(e fs.DirEntry, name string) int { return strings.Compare(e.Name(), name) }
	for _, file := range needed {
		if _, isListed := slices.BinarySearchFunc(entries, file, byName); isListed {
			continue
		}
		f, err := src.Open(ctx, file) // the listing may be older than the file
		if errors.Is(err, fs.ErrNotExist) {
			c.fail(fault.New(fault.Gap, "%s is missing from the newest chain", file).
				Remedy("%s\nif no copy has the file, make a new full backup on the master: %s",
					fault.FromCopy(src.String()), fault.Run("backup", "--full")))
			return nil
		}
		if err != nil {
			return err
		}
		f.Close()
	}
	return nil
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
