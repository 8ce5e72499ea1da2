package dirlimit

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"
)

// Part selects the names in a directory that begin with Prefix and sort after After.
type Part struct {
	Dir, Prefix, After string
}

// PartLister is a bucket, which sends only the names that it is asked for, or a layer above one. Embedding an
// interface hides the method, so each layer declares it. A layer without it is only slower.
type PartLister interface {
	// ListAtLeast is List for a part of a directory. The result may have other names too.
	ListAtLeast(ctx context.Context, p Part) ([]fs.DirEntry, error)
}

// ListAtLeast lists a part of a directory if src is a PartLister, and else all of it.
func ListAtLeast(ctx context.Context, src Lister, p Part) ([]fs.DirEntry, error) {
	if parts, ok := src.(PartLister); ok {
		return parts.ListAtLeast(ctx, p)
	}
	return src.List(ctx, p.Dir)
}

// ListPart lists exactly a part of a directory, which may be missing.
func ListPart(ctx context.Context, src Lister, p Part) ([]fs.DirEntry, error) {
	entries, err := ListAtLeast(ctx, src, p)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return slices.DeleteFunc(slices.Clone(entries), func(e fs.DirEntry) bool {
		return !strings.HasPrefix(e.Name(), p.Prefix) || e.Name() <= p.After
	}), err
}
