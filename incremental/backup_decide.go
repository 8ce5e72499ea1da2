package incremental

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// choose decides between a delta and a full, and refuses a full that would lose transactions. Before a full it saves
// what Data.fs.old has.
func (b *backup) choose(ctx context.Context) (err error) {
	if b.magic, err = b.data.Magic(); err != nil {
		return b.unreadable(err)
	}
	b.prev, b.reason, b.unasked = nil, "", false
	switch {
	case b.Full:
		b.reason = "asked for"
	case b.last == nil:
		b.reason = "the repository has no increment of this history"
	case b.broken != "":
		b.reason, b.unasked = b.broken, true
	default:
		same, why, err := b.unchanged(ctx, *b.last)
		if same && err == nil {
			same, why, err = b.sameMagic(ctx)
		}
		if same && err == nil {
			same, err = b.continuesJournal()
			why = fmt.Sprintf("Data.fs differs from the journal of the live backup after position %d: it was packed "+
				"or replaced", b.last.End)
		}
		if err != nil {
			return err
		}
		switch {
		case !same:
			b.reason, b.unasked = why, true
		case b.Due.Reason != "" && b.last.Kind == history.Delta:
			b.reason = b.Due.Reason
			if err := b.beginDue(ctx); err != nil {
				return err
			}
		default:
			b.prev = b.last
		}
	}
	if b.last == nil {
		return nil
	}
	if b.Replaced {
		left := repository.LeftJournals{Data: b.Data, Blobs: b.Blobs.Directory, Replaced: true, Log: b.Log}
		return left.Before(ctx, b.Repository, b.head.Name)
	}
	// A live backup may have brought more in a journal, of which this run makes an increment.
	newest, err := repository.LastInJournal(ctx, b.Repository, b.head.Name)
	if err != nil {
		return err
	}
	newest = max(newest, b.journaled.LastJournalTID())
	if b.prev != nil {
		return b.mustKeepHistory(ctx, newest)
	}
	if b.broken == "" {
		b.old = b.saveOld(ctx)
	}
	return b.mustKeepHistory(ctx, max(newest, b.last.Entry.Data.LastTID))
}

// unchanged reports whether Data.fs still begins with what is backed up, and if not, why not. The cheap proof takes
// constant time: the same inode, no shorter than it was, the last transaction where it was, and the same bytes
// before its end. An inode that another file had before is as good when a run has compared that file whole. Without
// this proof, or with Deep, every increment of the chain is compared.
func (b *backup) unchanged(ctx context.Context, last repository.Increment) (same bool, why string, err error) {
	size, err := b.data.Size()
	if err != nil {
		return false, "", err
	}
	if size < last.End {
		return false, fmt.Sprintf("Data.fs has %d bytes, %d were backed up: it was packed or replaced", size,
			last.End), nil
	}
	boundary := last.Boundary()
	holds, err := boundary.Holds(b.data)
	if err != nil {
		return false, "", fmt.Errorf("%s: %w", b.Data, err)
	}
	if !holds {
		return false, fmt.Sprintf("the bytes of Data.fs before position %d are not those that were backed up: it was "+
			"packed or replaced", last.End), nil
	}
	// The device is not asked for: its number changes when a host starts, on LVM and NFS say.
	read := last.Entry.Data.Source
	known := read != nil && read.Inode == b.src.Inode && b.wrote(last.Entry.Host, last.Entry.Entry.Path)
	compared := b.hint.Boundary == boundary && b.hint.Compared.Inode == b.src.Inode &&
		b.hint.Compared.Path == b.src.Path
	if (known || compared) && !b.Deep {
		return true, "", nil
	}
	if same, why, err = b.samePrefix(ctx, last); same && err == nil {
		b.hint.Compared, b.hint.Boundary = b.src, boundary
	}
	return same, why, err
}

// samePrefix compares Data.fs with every increment of last's chain.
func (b *backup) samePrefix(ctx context.Context, last repository.Increment) (same bool, why string, err error) {
	chain, missing, err := repository.ChainTo(ctx, b.log, last)
	if err != nil || missing != "" {
		return false, missing, err
	}
	b.Log.Info("comparing Data.fs with all backed-up data", "data", b.Data, "bytes", last.End)
	i, err := repository.FirstDifferent(ctx, b.data, chain, b.Progress)
	if err != nil {
		return false, "", err
	}
	if i >= 0 {
		return false, fmt.Sprintf("Data.fs differs from the backup between positions %d and %d: it was packed or "+
			"replaced", chain[i].Start, chain[i].End), nil
	}
	return true, "", nil
}

// continuesJournal reports whether Data.fs has what a live backup has brought behind its last increment. A pack may
// leave everything as it was that the increments have, and change the rest: a standby that has the journal cannot take
// a delta then.
func (b *backup) continuesJournal() (bool, error) {
	if b.Delivered.Position > b.last.End {
		if holds, err := (repository.Boundary{Boundary: b.Delivered}).Holds(b.data); err != nil || !holds {
			return false, err
		}
	}
	journaled := b.journaled.JournalBytes()
	own := make([]byte, len(journaled))
	n, err := b.data.ReadAt(own, b.last.End)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return bytes.Equal(own[:n], journaled[:n]), err
}
