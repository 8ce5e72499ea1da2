package heal

import (
	"context"
	"path/filepath"
	"strings"

	"zodbrepl/incremental/backend"
)

// Cost is the space that the replacement of a file takes, in bytes. The replaced file frees none, since it is kept.
type Cost struct {
	Stored  int64 // in the repository
	Spooled int64 // in Options.Spool, until the file is replaced
}

// CostFrom returns the cost of the file from another copy, without reading it. It returns a loss if that copy does not
// have the file with its size. It does not ask for a blob.
func (f File) CostFrom(ctx context.Context, src backend.Source) (Cost, error) {
	there := f.Size
	if place, ok := src.(backend.Place); ok && !strings.HasPrefix(f.Name, "blobs/") {
		facts, err := place.Facts(ctx, f.Name)
		if err == nil {
			err = f.As(facts.Size).compare(src, facts.Size, true)
		}
		if err != nil {
			return Cost{}, err
		}
		there = facts.Size
	}

	cost := Cost{Stored: max(f.Size, there)}
	if !IsLocal(src) {
		cost.Spooled = there
	}
	if there == f.PatchSize { // the whole file is made from the patch
		cost.Spooled += f.Size
	}
	return cost, nil
}

// IsLocal reports whether the files of a copy can be opened where they are.
func IsLocal(src backend.Source) bool { return filepath.IsAbs(src.String()) }
