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
// that a repository has its transactions. The .dat has the names, so that the entries in between need not be read.
func (c *Copy) findFiles(ctx context.Context, src backend.Source, full, newest history.Record) error {
	if c.followed {
		return nil
	}
	needed := []string{full.Data.File}
	lines, _ := repository.ReadDat(ctx, src, repository.StampOf(full.Data.File)) // a backup or shipment mends it
	for _, l := range lines {
		if l.End > l.Start && l.End < newest.Data.Position {
			needed = append(needed, l.File)
		}
	}
	if !newest.Data.Empty() {
		needed = append(needed, newest.Data.File)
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
				Remedy("if another copy of the repository has the file, copy it from there\n"+
					"if no copy has the file, make a new full backup on the master: %s",
					fault.Run("backup", "--full")))
			return nil
		}
		if err != nil {
			return err
		}
		f.Close()
	}
	return nil
}
