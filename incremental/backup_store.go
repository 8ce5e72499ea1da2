package incremental

import (
	"cmp"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/salvage"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/scrub"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/lowimpact"
)

// How many slabs the hash may fall behind.
const (
	slabsEncoded = 4  // a codec has buffers of its own
	slabsStored  = 24 // so that md5 continues while the writer waits for the disk
)

// A header that was damaged before its first backup has no good copy. It is stored as it is, because the positions of
// all later transactions depend on its bytes. Every reader checks the headers, so none takes the increment for sound.
// A delta replaces nothing; a full backup is marked, so that the chains before it are retained.

// soundUpTo ends a delta at its first damaged header. The extent is that of the whole transactions before it.
type soundUpTo struct{ filestorage.Extent }

func (soundUpTo) Error() string { return "the new transactions have a damaged header" }

// store writes the raw bytes from d.Start to d.Position, encoded, into the temporary file of d.File, checks their
// structure on the way, and sets what d says of them. It adds the blobs that they refer to. A damaged header is
// returned as header with keepsDamage, and otherwise is the error soundUpTo.
func (r *run) store(ctx context.Context, p plan, d *history.Data, blobs *repository.BlobNames, keepsDamage bool) (
	header, err error) {
	if d.Empty() {
		none := md5.Sum(nil)
		d.MD5, d.RawTreeSHA256 = hex.EncodeToString(none[:]), new(streams.Tree).Sum()
		d.StoredSHA256, d.Boundary = sha256.Sum256(nil), p.prev.Entry.Data.Boundary
		return nil, nil
	}
	check, damage := filestorage.NewChecker(p.Name(), d.Start), &salvage.Damage{}
	check.OnRecord = blobs.Add
	check.OnDamage = func(*filestorage.CorruptError) error { return soundUpTo{check.Extent()} }
	if keepsDamage {
		damage = salvage.Continue(check)
	}
	if err := r.copy(ctx, p, d, check); err != nil {
		return nil, err
	}
	if err = r.describe(ctx, p, d, check); err == nil && damage.Err != nil {
		header, err = r.acceptDamage(ctx, p.source, d, p.earlier, damage.Err)
	}
	if err != nil {
		return nil, err
	}
	d.EndHash, err = repository.HashEnd(streams.ReadTwice(p.File, p.Name()), d.Position)
	return header, r.dir.Unreadable(p.File, err)
}

// copy reads the bytes of an increment, for check, the hashes and its durable temporary file.
func (r *run) copy(ctx context.Context, p plan, d *history.Data, check *filestorage.Checker) error {
	f, err := r.dir.Create(r.dir.Temporary(d.File))
	if err != nil {
		return err
	}
	defer f.Close()
	raw, into, err := r.share(p, f, d.Start, d.Position)
	if err != nil {
		return err
	}
	defer raw.Close()
	defer into.Close()
	sum, storedSum, guard := md5.New(), streams.NewHash(sha256.New()), &scrub.Guard{Chain: p.guard}
	defer storedSum.Close()
	out := &streams.Sink{W: into, Sum: storedSum}
	enc := p.codec.NewWriter(out, r.Effort)
	in := &streams.Meter{Ctx: ctx, R: raw, Report: func(n int64) { r.Progress(n, d.Position-d.Start) }}
	slabs := slabsEncoded
	if p.codec == (codec.None{}) {
		slabs = slabsStored
	}
	n, err := streams.FanOut(in, slabs, io.MultiWriter(check, enc), sum, guard)
	switch err = errors.Join(err, enc.Close()); {
	case out.Err != nil:
		return r.dir.Unwritable(out.Err)
	case guard.Differs:
		return errDiffers
	case err == nil && n != d.Position-d.Start:
		err = &filestorage.ShrunkError{File: p.Name(), Pos: d.Position, Size: d.Start + n}
	case err == nil:
		err = check.Close()
	}
	if err != nil {
		return r.dir.Unreadable(p.File, err)
	}
	d.MD5, d.RawTreeSHA256, d.StoredSize = hex.EncodeToString(sum.Sum(nil)), guard.Tree.Sum(), out.N
	err = into.Sync()
	storedSum.Sum(d.StoredSHA256[:0])
	return r.dir.Unwritable(err)
}

// share prepares the file f for the raw bytes from start to end, and returns where to read them and where to write
// them, stored.
//
// A plain full shares its blocks with Data.fs, where the file system can do that: it takes no room and no writing.
// Its bytes are read from the new file then, not from Data.fs, so that what is hashed and checked is what is
// stored. A delta begins between two blocks and cannot share any; and to let the kernel copy (copy_file_range)
// saves nothing, since every byte is read for its hash.
func (r *run) share(p plan, f *os.File, start, end int64) (raw io.ReadCloser, stored *lowimpact.Writer, err error) {
	g := lowimpact.Open(f)
	from := func(pos int64) io.Reader { return streams.ReadSectionTwice(p.File, p.Name(), pos, end) }
	if start != 0 || p.codec != (codec.None{}) || p.likeness == continuity.Altered {
		return io.NopCloser(from(start)), g.Writer(), nil
	}
	n := lowimpact.Clone(f, p.file, end)
	if n == 0 {
		return io.NopCloser(from(0)), g.Writer(), f.Truncate(0)
	}
	shared, err := durable.Open(f.Name(), os.O_RDONLY, 0)
	if err != nil {
		return nil, nil, r.dir.Unwritable(err)
	}
	raw = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(streams.ReadSectionTwice(lowimpact.Open(shared), p.Name(), 0, n), from(n)), shared}
	return raw, g.WriterAfter(n), nil
}

// describe takes over what the stream told about its transactions.
func (r *run) describe(ctx context.Context, p plan, d *history.Data, check *filestorage.Checker) error {
	ext := check.Extent()
	d.FirstTID, d.Transactions, d.PackedTo = ext.First, ext.Transactions, check.LastPacked()
	if ext.Last != 0 {
		d.LastTID = ext.Last
	}
	if p.prev != nil && ext.Transactions == 0 {
		return fmt.Errorf("%s: no transaction between %d and %d", p.Name(), d.Start, d.Position)
	}
	n := check.Reversed()
	if p.prev != nil && p.prev.Entry != nil && ext.First != 0 && ext.First <= p.prev.Entry.Data.LastTID {
		n++
	}
	if n > 0 {
		r.dir.Hint.Warn(r.Log, "tids", "reversed", "tids do not increase: FileStorage will not be able to pack this "+
			"file", "data", p.Name(), "transactions", n)
		r.dir.Findings.Keep(ctx, r.Log, finding.Unordered(r.live))
	} else if p.prev == nil {
		r.dir.Found(ctx, finding.UnorderedTIDs, finding.Broad, r.live, nil)
	}
	return nil
}

// acceptDamage records, before an increment is published, that it has a damaged header, and returns that finding. A
// full backup is marked with the chain earlier.
func (r *run) acceptDamage(ctx context.Context, src source, d *history.Data, earlier history.Name, damage error) (
	header, err error) {
	last, ok, err := src.LastBefore(d.Position) // a Checker may have taken it for a part of the damage
	if !ok || err != nil {
		return nil, r.dir.Unreadable(src.File, cmp.Or(err, damage))
	}
	d.FirstTID, d.LastTID = cmp.Or(d.FirstTID, last.TID), last.TID
	if _, isMarked := d.GoodChain(); d.Start == 0 && !isMarked {
		d.MarkDamaged(earlier)
	}
	// A stream shows a wrong length only where it leads. A scan finds the header that has it.
	_, err = src.Committed(ctx, max(d.Start, filestorage.MagicSize))
	var scanned, streamed *filestorage.CorruptError
	if errors.As(err, &scanned) && errors.As(damage, &streamed) && scanned.Pos < streamed.Pos {
		damage = scanned
	}
	return r.recordHeader(ctx, damage), nil
}
