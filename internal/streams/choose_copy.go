package streams

import (
	"context"
	"io"
	"io/fs"
)

// IntactSource is backend.Source, which the readers of blobs cannot import.
type IntactSource interface {
	List(ctx context.Context, dir string) ([]fs.DirEntry, error)
	Open(ctx context.Context, name string) (io.ReadCloser, error)
	String() string
}

// intactChooser is a source that consists of several copies.
type intactChooser interface {
	// Choose makes Open read a file from the first copy that passes a check, and reports whether there is one.
	Choose(ctx context.Context, name string, check func(IntactSource) error) bool
}

// ChooseIntact makes a source that consists of several copies, such as catalog.Union, open a file in the first copy
// that passes a check. It reports whether there is such a copy. For any other source it reads nothing, and returns
// false.
//
//	streams.ChooseIntact(ctx, src, name, func(one streams.IntactSource) error { return verify(ctx, one, name) })
//	f, err := src.Open(ctx, name)
func ChooseIntact(ctx context.Context, src any, name string, check func(IntactSource) error) bool {
	c, ok := src.(intactChooser)
	return ok && c.Choose(ctx, name, check)
}
