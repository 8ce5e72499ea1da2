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
	// Files asks for certain files below Dir instead. See Find.
	Files *Files
}

// Files are the sorted paths of files, relative to a directory. Part points to them, so that it is comparable.
type Files struct{ Names []string }

// PartLister is a bucket, which sends only the names that it is asked for, or a layer above one. Embedding an
// interface hides the method, so each layer declares it. A layer without it is only slower.
type PartLister interface {
	// ListAtLeast is List for a part of a directory. The result may have other names too.
	ListAtLeast(ctx context.Context, p Part) ([]fs.DirEntry, error)
}

// finder is storage that lists only whole directories, but finds single files. See Find.
type finder interface {
	Find(ctx context.Context, dir string, names []string) ([]fs.DirEntry, error)
}

// MayFind reports whether Find may return any file of src.
func MayFind(src Lister) bool {
	switch src.(type) {
	case PartLister, finder:
		return true
	}
	return false
}

// ListAtLeast lists a part of a directory if src is a PartLister, and else all of it. For Files, see Find.
func ListAtLeast(ctx context.Context, src Lister, p Part) ([]fs.DirEntry, error) {
	if parts, ok := src.(PartLister); ok {
		return parts.ListAtLeast(ctx, p)
	}
	if p.Files == nil {
		return src.List(ctx, p.Dir)
	}
	if files, ok := src.(finder); ok {
		return files.Find(ctx, p.Dir, p.Files.Names)
	}
	return nil, nil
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

// Find returns those of some files that src finds with fewer requests than the listings of their directories take.
// names are sorted paths below dir, and so are the names of the entries. A file that is not returned may still exist:
// only List shows that it is missing.
func Find(ctx context.Context, src Lister, dir string, names []string) ([]fs.DirEntry, error) {
	entries, err := ListAtLeast(ctx, src, Part{Dir: dir, Files: &Files{names}})
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return slices.DeleteFunc(slices.Clone(entries), func(e fs.DirEntry) bool {
		_, isAsked := slices.BinarySearch(names, e.Name())
		return !isAsked
	}), err
}
