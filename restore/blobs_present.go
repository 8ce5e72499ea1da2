package restore

import (
	"cmp"
	"context"
	"os"
	"sync/atomic"

	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/repository"
)

// presentBlobs decides about the files that a blob directory has already. Several goroutines may use it at once.
type presentBlobs struct {
	*recovery
	tree   *blob.Tree
	unread atomic.Int64 // files of which only the size was compared
	warned atomic.Int64
}

// stays reports whether the directory has a file for a blob that is not to be replaced. It warns of each file that
// differs from its backup. An empty backup replaces no content: it may be that of a placeholder for a lost blob, which
// has been put back since.
func (p *presentBlobs) stays(ctx context.Context, b blob.Blob) (bool, error) {
	has, err := p.tree.Has(b)
	switch {
	case err != nil:
		return false, err
	case has && p.Blobs.Deep && b.State == blob.Stored:
		if same := blob.Check(ctx, p.tree, b) == nil; same || ctx.Err() != nil {
			return same, ctx.Err()
		}
	case has:
		p.unread.Add(1)
		return true, nil
	}
	path := p.tree.Path(b.ID)
	fi, err := os.Stat(path)
	hasContent := err == nil && fi.Mode().IsRegular() && fi.Size() > 0
	if !hasContent || b.State != blob.Stored || !has && fi.Size() == b.Size {
		return false, nil // no content gives way
	}
	switch {
	case p.warned.Add(1) > namedBlobs:
	case b.Size == 0:
		next := repository.LargerBlobStep(p.Source.String(), cmp.Or(p.Output, "DATA.FS"), p.Blobs.Directory)
		p.Log.Warn("the backup of a blob is empty, and its file is not: the file stays", "file", path, "next", next)
	default:
		p.Log.Warn("a blob differs from its backup: its file is renamed to *.quarantine when the backup is restored",
			"file", path)
	}
	return b.Size == 0, nil
}
