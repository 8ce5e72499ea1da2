package catalog

import (
	"context"
	"maps"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// Cut is a prune that removes the oldest chains.
type Cut struct {
	KeepLast int // its --keep-last
	Chains   int // that it removes
}

// Cuts returns the prunes that free as much as the newest chain takes, without its blobs, the smallest first. If none
// does, it returns the one that removes all old chains that no patch needs, or none. It lists the files, and reads no
// log.
func Cuts(ctx context.Context, src backend.Source) (enough []Cut, _ error) {
	sizes, err := repository.Sizes(ctx, src)
	if err != nil {
		return nil, err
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

	var largest []Cut
	chains, freed := 0, int64(0)
	for i, f := range files {
		if f.Kind == history.Full && freed > 0 {
			chains++
			isPatch, err := IsPatch(ctx, src, f.File)
			if err != nil {
				return nil, err
			}
			if !isPatch {
				largest = []Cut{{KeepLast: len(files) - i, Chains: chains}}
			}
			if !isPatch && freed >= newest {
				enough = append(enough, largest...)
			}
		}
		freed += sizes[f.File]
	}
	if enough == nil {
		return largest, nil
	}
	return enough, nil
}
