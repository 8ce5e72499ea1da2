package dirlimit

import (
	"context"
	"io/fs"
	"slices"
	"strings"
)

// Part selects the names in a directory that begin with Prefix and sort after After.
type Part struct {
	Dir, Prefix, After string
}

type partKey struct{}

// ListPart lists a part of a directory, which may be missing. A bucket then sends only those names. The part travels
// in the context, so the layers above the storage need not know of it, and storage that ignores it is only slower.
func ListPart(ctx context.Context, src Lister, p Part) ([]fs.DirEntry, error) {
	entries, err := ListIfAny(context.WithValue(ctx, partKey{}, p), src, p.Dir)
	return slices.DeleteFunc(slices.Clone(entries), func(e fs.DirEntry) bool {
		return !strings.HasPrefix(e.Name(), p.Prefix) || e.Name() <= p.After
	}), err
}

// PartOf returns the part of a directory that the caller of List wants. Without ListPart that is all of it.
func PartOf(ctx context.Context, dir string) Part {
	if p, ok := ctx.Value(partKey{}).(Part); ok && p.Dir == dir {
		return p
	}
	return Part{Dir: dir}
}
