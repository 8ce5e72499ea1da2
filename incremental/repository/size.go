package repository

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"sync"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
)

// SizeOf returns the bytes that the increments and the blobs of a repository take. It reads the last entry of each
// chain, however many increments there are. The chains share their blobs, so those of the chain that has most count:
// what a pack has removed since, and only an older chain names, may be missing in the sum.
func SizeOf(ctx context.Context, src backend.Source) (bytes int64, err error) {
	files := sync.OnceValue(func() listing {
		entries, _ := src.List(ctx, "") // patches then count as whole files
		return entries
	})
	log := ReadLog(src)
	listing, err := log.Listing(ctx)
	if err != nil {
		return 0, err
	}
	blobs, before := int64(0), history.Name{}
	for _, name := range slices.Backward(listing.Entries) {
		inChain := before != (history.Name{}) && name.Compare(before) >= 0
		if inChain || name.Number == 0 || listing.Removed(name) {
			continue
		}
		e, err := log.Read(ctx, name)
		if errors.Is(err, fs.ErrNotExist) { // prune has removed it since
			continue
		}
		if err != nil {
			return 0, err
		}
		if e.Data != nil {
			bytes, blobs, before = bytes+e.Data.ChainStored, max(blobs, e.Data.ChainBlobs), e.Data.Chain
		}
		if e.Data == nil || e.Format != history.PatchFormat {
			continue
		}
		if full, ok, _ := log.FullOf(ctx, e); ok && full.Data.Patch != nil { // verify reports a lost entry
			if d := full.Data; files().size(d.File) == d.Patch.StoredSize {
				bytes -= d.StoredSize - d.Patch.StoredSize
			}
		}
	}
	return bytes + blobs, nil
}

// Sizes returns the sizes of the files in the directory of a repository.
func Sizes(ctx context.Context, src backend.Source) (map[string]int64, error) {
	entries, err := src.List(ctx, "")
	if err != nil {
		return nil, err
	}
	sizes := make(map[string]int64, len(entries))
	for _, e := range entries {
		if fi, err := e.Info(); err == nil { // else it was removed since
			sizes[e.Name()] = fi.Size()
		}
	}
	return sizes, nil
}

// SizesWithoutEntry returns the stored sizes of the increments that have no entry, which would tell them.
func (r *Repository) SizesWithoutEntry(ctx context.Context, chains []Chain) (sizes map[string]int64, err error) {
	sizes = make(map[string]int64)
	for _, c := range chains {
		for _, inc := range c.Increments {
			if inc.Entry == nil {
				sizes[inc.File] = 0
			}
		}
	}
	if len(sizes) == 0 {
		return sizes, nil
	}
	entries, err := r.src.List(ctx, "")
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if _, isWanted := sizes[e.Name()]; !isWanted {
			continue
		}
		if fi, err := e.Info(); err == nil { // else it was removed since
			sizes[e.Name()] = fi.Size()
		}
	}
	return sizes, nil
}
