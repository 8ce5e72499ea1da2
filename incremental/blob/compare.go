package blob

import (
	"context"
	"errors"
	"io"
	"io/fs"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/lowimpact"
)

// Match is how a file compares with a stored blob.
type Match int

// The results of [Tree.Compare].
const (
	Different Match = iota // also missing, or lost by its disk
	Same
	// Longer is a file that begins with the stored blob. No damage looks like that: the backup was made of an empty
	// placeholder, or of a file that was still being copied. So the file may be the only whole copy.
	Longer
)

// Compare reads the file of a stored blob, unless it is too short. progress gets the bytes read since its last call,
// and may be nil.
func (t *Tree) Compare(ctx context.Context, b Blob, progress func(int64)) (Match, error) {
	if has, err := t.Has(Blob{ID: b.ID, State: Elsewhere}); !has {
		return Different, err
	}
	match, err := t.compare(ctx, b, progress)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fault.Corrupt) {
		return Different, nil
	}
	return match, err
}

func (t *Tree) compare(ctx context.Context, b Blob, progress func(int64)) (Match, error) {
	f, err := t.open(b.ID)
	if err != nil {
		return Different, err
	}
	defer f.Close()
	fi, err := f.Stat()
	if err != nil || fi.Size() < b.Size {
		return Different, err
	}

	content := io.ReaderAt(f)
	if b.Size >= large {
		content = lowimpact.Open(f)
	}
	if progress == nil {
		progress = func(int64) {}
	}
	read := arrival{Blob: b}
	if err := read.hash(ctx, section(content, 0, b.Size), io.Discard, progress); err != nil {
		if ofFile, ok := errors.AsType[*ReadError](err); ok { // it is no error of a source
			err = ofFile.Err
		}
		return Different, err
	}

	switch {
	case read.matches(b) != nil:
		return Different, nil
	case fi.Size() > b.Size:
		return Longer, nil
	}
	return Same, nil
}
