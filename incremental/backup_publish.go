package incremental

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/crashpoint"
	"zodbrepl/internal/fault"
)

// ledStamp returns the newest stamp of the increments that led here. The repository may lack a file with it.
func (b *backup) ledStamp(ctx context.Context) (repository.Stamp, error) {
	if b.last != nil && b.last.Entry.Epoch == b.head.Epoch {
		return b.last.Stamp, nil
	}
	if b.head.Epoch < 2 {
		return "", nil
	}
	zero, err := b.log.Read(ctx, b.head.Zero())
	if errors.Is(err, fs.ErrNotExist) || err == nil && zero.Promotion == nil {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	return repository.Stamp(zero.Promotion.NewestStamp), nil
}

// write stores the bytes of ext as the next increment and publishes it. A crash leaves, at each point:
//
//	stored      temporary files of this run, which the next one removes
//	named       of a delta: an increment that the .dat does not know: complete, contiguous, and right for a repozo
//	            that trusts the listing; the next run verifies, lists and publishes it. A power failure may leave a
//	            part of its line: repozo recovers by the listing and is right, but it cannot verify or continue the
//	            chain until the next run has written the .dat anew
//	            Of one without transactions: perhaps a list of blobs that no entry names, which the next run uses
//	listed      of a full: a .dat that nobody reads, and perhaps <stamp>.blobs; the next run removes them
//	both        in either order: an increment as repozo makes them; the next run verifies it and publishes it
//	begun       of the first full: the same, and a log with no increment
//	published   nothing to do
func (b *backup) write(ctx context.Context, ext filestorage.Extent) (repository.Increment, error) {
	if err := b.proveExclusive(ctx); err != nil {
		return repository.Increment{}, err
	}
	// No copy may be ahead of what the master has on disk: FileStorage makes a transaction visible before it is.
	if err := b.file.Sync(); err != nil {
		return repository.Increment{}, fmt.Errorf("fsync %s: %w", b.Data, err)
	}
	led, err := b.ledStamp(ctx)
	if err != nil {
		return repository.Increment{}, err
	}
	stamp := max(b.files.Last, led).Next(b.now)
	if _, err := repository.ParseStamp(string(stamp)); err != nil {
		return repository.Increment{}, fault.New(nil, "repository %s: there is no valid timestamp after %s",
			b.Repository, b.files.Last).
			Keeping("nothing was backed up").
			Remedy("to keep the file with that timestamp, back up to an empty directory\n" +
				"if that file is not needed, remove it")
	}
	b.files.Last, b.named = stamp, nil
	e := b.entry(history.Full, b.previous(stamp))
	d := &history.Data{Chain: e.Name, Codec: b.codec.Name(), Start: ext.Start, Reason: b.reason}
	if b.src != (hints.SourceFile{}) { // else a journal
		d.Source = &history.Source{Device: b.src.Device, Inode: b.src.Inode}
	}
	d.Position, d.LastTID = ext.End, ext.Last
	if b.prev != nil {
		e.Kind, d.Chain = history.Delta, b.prev.Entry.Data.Chain
	} else if b.good != (history.Name{}) {
		d.MarkDamaged(b.good)
	}
	e.Data, d.File = d, repository.FileName(stamp, e.Kind, b.codec)
	b.announce()
	err = b.store(ctx, stamp, d)
	if err == nil && b.prev != nil {
		err = b.mustBeAlone()
	}
	if err != nil {
		return repository.Increment{}, errors.Join(err, b.removeTemporary(d))
	}
	crashpoint.At(ctx, "stored")
	if err := b.place(ctx, stamp, d); err != nil {
		// Not left for the next run: on a full disk it needs the room.
		return repository.Increment{}, errors.Join(err, b.withdraw(ctx, d))
	}
	inc, err := b.publish(ctx, e)
	if err == nil {
		b.listsPublished(inc)
		if b.prev == nil {
			b.hint.Magic = hints.ChainMagic{Chain: d.Chain, Magic: b.magic, Good: b.good}
		}
	}
	return inc, err
}

// publish creates the entry: from now on the increment exists for others. If another host was faster, the increment
// stays where it is, as after a crash: the other host may have found it and published it.
func (b *backup) publish(ctx context.Context, e *history.Entry) (inc repository.Increment, err error) {
	e.Adopted = b.moved || b.Claim && e.Data.Empty()
	if e.Kind == history.Delta {
		e.Data.Sum(b.last.Entry.Data)
	} else {
		e.Data.Sum(nil)
	}
	for _, e := range []*history.Entry{b.begin, e} {
		if e == nil {
			continue
		}
		b.announce()
		var r history.Record
		var won bool
		err := b.change(func() (err error) {
			r, won, err = b.log.Append(ctx, e)
			return err
		})
		if err != nil {
			return inc, b.unwritable(err)
		}
		if !won {
			return inc, b.lost(ctx)
		}
		if e.Kind == history.Begin {
			crashpoint.At(ctx, "begun")
			b.begin = nil
			continue
		}
		crashpoint.At(ctx, "published")
		if len(b.hint.Log.Epochs) > 0 { // else the next run lists the log
			b.hint.Log = b.hint.Log.After(r)
		}
		b.head, b.moved = r.Ref(), false
		if inc, err = repository.IncrementOf(r); err != nil {
			return inc, err
		}
	}
	b.last, b.journaled = &inc, repository.Increment{}
	b.tellBlobsOut(ctx, inc)
	return inc, nil
}

// lost returns why another host could create the entry that this run was about to create.
func (b *backup) lost(ctx context.Context) error {
	if b.begin != nil {
		b.Node.Lineage = ""
	}
	if err := b.settle(ctx); err != nil {
		return err
	}
	return fault.New(fault.Busy, "repository %s: another run has published an increment", b.Repository).
		Keeping("nothing was published").Remedy("no repair is needed: the next backup continues after that increment")
}

// unwritable is a failure to change the repository. The remedy of its cause counts, if there is one.
func (b *backup) unwritable(err error) error {
	if err == nil {
		return nil
	}
	e := fault.New(nil, "writing to repository %s", b.Repository).Because(b.Repository.ExplainWrite(err)).
		Keeping("every earlier increment is unchanged; nothing new was published")
	if errors.Is(err, backend.ErrUnknown) {
		e.Keeping("every earlier increment is unchanged; the new one may be in the log")
	}
	if fault.Next(e) == "" {
		e.Remedy("fix the cause; the next backup tries again")
	}
	return e
}
