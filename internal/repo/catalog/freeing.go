package catalog

import (
	"context"
	"maps"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// CountToKeep returns the --keep-last that removes the fewest old chains which free as much as the newest chain takes,
// or else all old chains that no patch needs. It returns 0 if no chain can go. It lists the files, and reads no log.
func CountToKeep(ctx context.Context, src backend.Source) (int, error) {
	sizes, err := repository.Sizes(ctx, src)
	if err != nil {
		return 0, err
	}
	var files []repository.Increment
	var newest int64
	for _, name := range slices.Sorted(maps.Keys(sizes)) {
		if f, ok := repository.ParseFileName(name); ok {
			if f.Kind == history.Full {
				newest = 0
			}
			files, newest = append(files, f), newest+sizes[name]
		}
	}

	count, freed := 0, int64(0)
	for i, f := range files {
		if f.Kind == history.Full && freed > 0 {
			isPatch, err := IsPatch(ctx, src, f.File)
			if err != nil {
				return 0, err
			}
			if !isPatch {
				count = len(files) - i
			}
			if !isPatch && freed >= newest {
				break
			}
		}
		freed += sizes[f.File]
	}
	return count, nil
}
