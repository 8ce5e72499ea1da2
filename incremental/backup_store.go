package incremental

import (
	"cmp"
	"context"
	"crypto/md5"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/durable"
	"zodbrepl/internal/streams"
)

// How many slabs the hash may fall behind.
const (
	slabsEncoded = 4  // a codec has buffers of its own
	slabsStored  = 24 // so that md5 continues while the writer waits for the disk
)

// store writes the raw bytes from d.Start to d.Position, encoded, into the temporary file of d.File, checks their
// structure on the way, and sets what d says of them. It also writes the list of the blobs that they name.
func (b *backup) store(ctx context.Context, stamp repository.Stamp, d *history.Data) error {
	if d.Empty() {
		return b.storeBlobsAlone(ctx, stamp, d)
	}
	guard, err := b.guard(ctx)
	if err != nil {
		return err
	}
	f, err := b.create(b.temporary(d.File))
	if err != nil {
		return err
	}
	defer f.Close()
	raw, into, err := b.share(f, d.Start, d.Position)
	if err != nil {
		return err
	}
	defer raw.Close()
	defer into.Close()
	sum, storedSum := md5.New(), streams.NewHash(sha256.New())
	defer storedSum.Close()
	out := &streams.Sink{W: into, Sum: storedSum}
	enc := b.codec.NewWriter(out, codec.Effort{Level: b.Level, Jobs: b.Jobs})
	check, damage := b.newChecker(d.Start)
	blobs := repository.BlobNames{Judge: cmp.Or(b.judge, b.data.BlobJudge()),
		Evidence: b.Blobs.evidence(b.Repository, b.live)}
	check.OnRecord = blobs.Add
	in := &streams.Meter{Ctx: ctx, R: raw, Report: func(n int64) { b.Progress(n, d.Position-d.Start) }}
	slabs := slabsEncoded
	if b.codec == (codec.None{}) {
		slabs = slabsStored
	}
	n, err := streams.FanOut(in, slabs, io.MultiWriter(check, enc), sum, guard)
	err = errors.Join(err, enc.Close())
	switch {
	case out.Err != nil:
		return b.unwritable(out.Err)
	case guard.Differs:
		return errDiffers
	case err != nil:
		return b.unreadable(err)
	case n != d.Position-d.Start:
		return b.unreadable(&filestorage.ShrunkError{File: b.Data, Pos: d.Position, Size: d.Start + n})
	}
	if err := check.Close(); err != nil {
		return b.unreadable(err)
	}
	if err := into.Sync(); err != nil {
		return b.unwritable(err)
	}
	if err = b.describe(ctx, d, check); err == nil && damage.Err != nil {
		err = b.acceptDamage(ctx, d, damage.Err)
	}
	if err != nil {
		return err
	}
	d.MD5, d.RawTreeSHA256 = hex.EncodeToString(sum.Sum(nil)), guard.Tree.Sum()
	d.StoredSize = out.N
	storedSum.Sum(d.StoredSHA256[:0])
	if d.EndHash, err = repository.HashEnd(b.data, d.Position); err != nil {
		return b.unreadable(err)
	}
	d.Blobs, err = b.storeBlobs(ctx, stamp, &blobs)
	return err
}

// storeBlobsAlone is store for a delta without transactions.
func (b *backup) storeBlobsAlone(ctx context.Context, stamp repository.Stamp, d *history.Data) (err error) {
	none := md5.Sum(nil)
	d.MD5, d.RawTreeSHA256, d.StoredSHA256 = hex.EncodeToString(none[:]), new(streams.Tree).Sum(), sha256.Sum256(nil)
	d.Boundary = b.prev.Entry.Data.Boundary
	d.Blobs, err = b.storeBlobs(ctx, stamp, &repository.BlobNames{})
	return err
}

// describe takes over what the stream told about its transactions.
func (b *backup) describe(ctx context.Context, d *history.Data, check *filestorage.Checker) error {
	ext := check.Extent()
	d.FirstTID, d.Transactions, d.PackedTo = ext.First, ext.Transactions, check.LastPacked()
	if ext.Last != 0 {
		d.LastTID = ext.Last
	}
	if b.prev != nil && ext.Transactions == 0 {
		return fmt.Errorf("%s: no transaction between %d and %d", b.Data, d.Start, d.Position)
	}
	n := check.Reversed()
	if b.prev != nil && b.prev.Entry != nil && ext.First != 0 && ext.First <= b.prev.Entry.Data.LastTID {
		n++
	}
	if n > 0 {
		b.hint.Warn(b.Log, "tids", "reversed", "tids do not increase: FileStorage will not be able to pack this file",
			"data", b.Data, "transactions", n)
		b.findings.Keep(ctx, b.Log, finding.Unordered(b.live))
	} else if b.prev == nil {
		b.found(ctx, finding.UnorderedTIDs, finding.Broad, b.live, nil)
	}
	return nil
}

// create creates a file of this run under a temporary name.
func (b *backup) create(temp string) (f *os.File, err error) {
	err = b.change(func() error {
		f, err = b.Repository.CreateTemp(temp)
		return err
	})
	return f, b.unwritable(err)
}

// temporary returns the name of a file of this run before it gets its own; the file system has it with
// durable.TempSuffix.
func (b *backup) temporary(file string) string { return file + "." + b.id }

// removeTemporary removes the temporary files of increments. A list of blobs that were copied stays for the next run.
func (b *backup) removeTemporary(ds ...*history.Data) error {
	var paths []string
	for _, d := range ds {
		paths = append(paths, b.tempPath(b.temporary(d.File)))
		if b.Blobs.Directory == "" && d.Blobs != nil {
			paths = append(paths, b.tempPath(b.listName(d.Blobs.File)))
		}
	}
	return durable.Remove(paths...)
}

// tempPath returns the path of the temporary file of a name.
func (b *backup) tempPath(name string) string { return b.Repository.Path(name) + durable.TempSuffix }

// randomID returns 16 hexadecimal digits that make a temporary name unique: see ofRun.
func randomID() string {
	var id [8]byte
	rand.Read(id[:]) // never fails
	return hex.EncodeToString(id[:])
}
