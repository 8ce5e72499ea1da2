package blob

import (
	"context"
	"errors"
	"iter"
	"path"

	"golang.org/x/sys/unix"

	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
)

// MoveTo moves those blobs of a list that the tree has to another tree, and returns how many. Each is in one of the
// trees at any time, or in both. What has the name of a blob in the other tree is replaced when it has the same
// content, and else renamed to <name>.quarantine.
func (t *Tree) MoveTo(ctx context.Context, to *Tree, list iter.Seq2[Blob, error]) (moved int64, err error) {
	unmoved := func(yield func(Blob, error) bool) {
		for b, err := range list {
			b = Blob{ID: b.ID, State: Elsewhere}
			has := false
			if err == nil {
				has, err = t.Has(b)
			}
			if has && err == nil {
				if err = t.rename(b.ID, to); err == nil {
					moved++
					crashpoint.At(ctx, "blob moved")
					continue
				}
			}
			if errors.Is(err, unix.EXDEV) || errors.Is(err, unix.EEXIST) || errors.Is(err, unix.EINVAL) {
				err = nil // another file system, a name that is taken, or a mount that cannot tell: copy it
			}
			if (has || err != nil) && !yield(b, err) || err != nil {
				return
			}
		}
	}
	never := func(Blob) (bool, error) { return false, nil }
	var copied []ID
	for b, err := range to.Put(ctx, unmoved, t, Options{Have: never}) {
		if err != nil {
			return moved, err
		}
		copied = append(copied, b.ID)
	}
	for _, id := range copied { // only now do all of them survive a power failure
		if err := t.Remove(id); err != nil {
			return moved, err
		}
		moved++
	}
	return moved, nil
}

// rename moves the file of a blob to another tree on the same file system, unless that has the name.
func (t *Tree) rename(id ID, to *Tree) error {
	from, name := t.layout.Path(id.OID, id.TID), to.layout.Path(id.OID, id.TID)
	old, err := t.folder(path.Dir(from))
	if err != nil {
		return err
	}
	defer old.Close()
	dir, err := to.folder(path.Dir(name))
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := durable.RenameNew(old, path.Base(from), dir, path.Base(name)); err != nil {
		return err
	}
	return t.Remove(id)
}
