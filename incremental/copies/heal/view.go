package heal

import (
	"cmp"
	"context"
	"io"
	"io/fs"
	"path"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/streams"
)

// view is a repository as it would be with some files of another copy.
type view struct {
	backend.Source
	other    backend.Source
	replaced map[string]bool
}

func (v *view) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if v.replaced[name] {
		return v.other.Open(ctx, name)
	}
	return v.Source.Open(ctx, name)
}

// OpenBeginning implements streams.BeginningOpener.
func (v *view) OpenBeginning(ctx context.Context, name string, bytes int64) (io.ReadCloser, error) {
	if v.replaced[name] {
		return v.other.Open(ctx, name)
	}
	return streams.OpenBeginning(ctx, v.Source, name, bytes)
}

// List adds the entries that would be restored.
func (v *view) List(ctx context.Context, dir string) ([]fs.DirEntry, error) {
	own, err := v.Source.List(ctx, dir)
	if err != nil || dir != history.Dir || len(v.replaced) == 0 {
		return own, err
	}
	others, err := dirlimit.ListIfAny(ctx, v.other, dir)
	if err != nil {
		return nil, err
	}
	others = slices.DeleteFunc(others, func(e fs.DirEntry) bool { return !v.replaced[path.Join(dir, e.Name())] })
	all := slices.Concat(own, others)
	slices.SortStableFunc(all, func(a, b fs.DirEntry) int { return cmp.Compare(a.Name(), b.Name()) })
	return slices.CompactFunc(all, func(a, b fs.DirEntry) bool { return a.Name() == b.Name() }), nil
}

// has reports whether this run has replaced a file, or would have.
func (v *view) has(name string) bool {
	_, ok := v.replaced[name]
	return ok
}
