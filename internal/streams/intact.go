// This file lets the reader of a stored file tell its source how to recognize an intact copy. A source that
// consists of several copies, such as catalog.Union, then opens the file in one that has it intact.
//
//	intact.Choose(ctx, src, name, func(one intact.Source) error { return verify(ctx, one, name) })
//	f, err := src.Open(ctx, name)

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

// IntactChooser is a source that consists of several copies.
type IntactChooser interface {
	// ChooseIntact makes Open read a file from the first copy that passes a check, and reports whether there is one.
	Choose(ctx context.Context, name string, check func(IntactSource) error) bool
}

// ChooseIntact calls that method of a Chooser. For any other source it reads nothing, and returns false.
func ChooseIntact(ctx context.Context, src any, name string, check func(IntactSource) error) bool {
	c, ok := src.(IntactChooser)
	return ok && c.Choose(ctx, name, check)
}
