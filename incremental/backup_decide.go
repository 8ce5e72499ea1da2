package incremental

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"syscall"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/continuity"
)

// choose decides between a delta and a full, and refuses a full that would lose transactions. Before a full it saves
// what Data.fs.old has.
func (b *backup) choose(ctx context.Context) (err error) {
	if err := b.decide(ctx); err != nil || b.last == nil {
		return err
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
		return b.mustContinue(ctx, newest)
	}
	if b.broken == "" {
		b.old = b.saveOld(ctx)
	}
	newest = max(newest, b.last.Entry.Data.LastTID)
	if err := b.mustContinue(ctx, newest); err != nil || b.likeness != continuity.Unlike {
		return err
	}
	defer b.recordAltered(ctx)
	return b.scrubPacked(ctx)
}

// decide sets prev for a delta, and the reason for a full.
func (b *backup) decide(ctx context.Context) error {
	b.prev, b.reason, b.unasked = nil, "asked for", false
	if b.last == nil {
		if !b.Full {
			b.reason = "the repository has no increment of this history"
		}
		return b.mustHaveMagic()
	}
	if err := b.readMark(ctx); err != nil {
		return err
	}
	isInherited := b.inherited != history.Name{}
	isDue := b.Due.Reason != "" && (b.last.Kind == history.Delta || b.last.Entry.Epoch < b.head.Epoch)
	// The hashes of such a chain vouch for its damage. If no finding says that it is still there, it was repaired.
	b.suspect = b.suspect || isInherited && (b.Full || isDue || b.broken != "" || !b.isKnownAltered())
	why, err := b.whyNoDelta(ctx)
	if b.recordAltered(ctx); err != nil {
		return err
	}
	isCurable := isInherited && b.likeness >= continuity.Intact && b.good == history.Name{}
	switch {
	case b.likeness == continuity.Altered && why == "" && !isCurable:
		b.prev, b.reason = b.last, ""
	case b.Full:
	case why != "":
		b.reason, b.unasked = why, true
	case b.Replaced && (isInherited || b.isKnownAltered()):
		b.reason = "Data.fs was accepted as it is"
	case isCurable:
		b.reason = "the chain has damage, of which the good bytes are known"
	case isDue:
		b.reason = b.Due.Reason
		return b.beginDue(ctx)
	default:
		b.prev, b.reason = b.last, ""
	}
	return nil
}

// whyNoDelta returns why no delta can continue the chain, "" if one can.
func (b *backup) whyNoDelta(ctx context.Context) (why string, err error) {
	if why, err = b.changed(ctx); err == nil {
		err = b.mustHaveMagic()
	}
	if why = cmp.Or(b.broken, why); why != "" || err != nil || b.Full && b.likeness != continuity.Altered {
		return why, err
	}
	if same, why, err := b.sameMagic(ctx); !same || err != nil {
		return why, err
	}
	if same, err := b.continuesJournal(); !same || err != nil {
		return fmt.Sprintf("Data.fs differs from the journal of the live backup after position %d: it was packed "+
			"or replaced", b.last.End), err
	}
	return "", nil
}

// changed returns why Data.fs does not begin with what is backed up, "" if it does, and sets likeness. The cheap proof
// takes constant time: the same inode, no shorter than it was, the last transaction where it was, and the same bytes
// before its end. An inode that another file had before is as good when a run has compared that file whole. Without
// this proof, or with Deep, every increment of the chain is compared; a full backup does that on the way.
func (b *backup) changed(ctx context.Context) (why string, err error) {
	b.likeness = continuity.Unlike
	last, boundary := *b.last, b.last.Boundary()
	size, err := b.data.Size()
	if err != nil {
		return "", err
	}
	if size < last.End {
		return fmt.Sprintf("Data.fs has %d bytes, %d were backed up: it was packed or replaced", size, last.End), nil
	}
	holds, err := b.holdsEnd()
	if err != nil && !errors.Is(err, syscall.EIO) {
		return "", fmt.Errorf("%s: %w", b.Data, err)
	}
	// The device is not asked for: its number changes when a host starts, on LVM and NFS say.
	read := last.Entry.Data.Source
	known := read != nil && read.Inode == b.src.Inode && b.wrote(last.Entry.Host, last.Entry.Entry.Path)
	compared := b.hint.Boundary == boundary && b.hint.Compared.Inode == b.src.Inode &&
		b.hint.Compared.Path == b.src.Path
	if holds && !b.suspect && ((known || compared) && !b.Deep || b.Full || b.broken != "") {
		b.likeness = continuity.Presumed
		return "", nil
	}
	if why, err = b.scrub(ctx); err != nil {
		return "", err
	}
	if holds, err = boundary.Holds(b.data); err != nil {
		return "", fmt.Errorf("%s: %w", b.Data, err)
	}
	if !holds {
		return fmt.Sprintf("the bytes of Data.fs before position %d are not those that were backed up: it was "+
			"packed or replaced", last.End), nil
	}
	if b.likeness == continuity.Intact {
		b.hint.Compared, b.hint.Boundary = b.src, boundary
	}
	return why, nil
}

// holdsEnd reports whether Data.fs has the end of the last increment, and the journal after it.
func (b *backup) holdsEnd() (bool, error) {
	if holds, err := b.last.Boundary().Holds(b.data); !holds || err != nil {
		return false, err
	}
	return b.continuesJournal()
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
