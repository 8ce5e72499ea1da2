package export

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"iter"
	"os"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/finding/extent"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/restore/browse/timeline"
)

// A .zexp file (ZODB: ExportImport.py) has the records between a magic and an end mark. Numbers are big-endian.
//
//	+------+--------+-----------+------+-------------+---------+---------+-----+--------------+
//	| ZEXP | oid, 8 | length, 8 | data | \0BLOBSTART | size, 8 | content | ... | 16 times ff  |
//	+------+--------+-----------+------+-------------+---------+---------+-----+--------------+
//	                                   |<-- only after a blob's data --->|
const (
	magic    = "ZEXP"
	blobMark = "\x00BLOBSTART"
	endMark  = "\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff"

	headerSize     = 16
	blobHeaderSize = int64(len(blobMark)) + 8
)

// zexp is a file that is being written. The first error of a write is in out.Err, and those after it do nothing.
type zexp struct {
	file     *os.File
	buffered *bufio.Writer
	out      *streams.Sink // to buffered; its N is the size of the file
}

func newZexp(f *os.File) *zexp {
	buffered := bufio.NewWriterSize(f, 1<<20)
	return &zexp{f, buffered, &streams.Sink{W: buffered}}
}

func (z *zexp) put(mark string, numbers ...uint64) {
	b := []byte(mark)
	for _, n := range numbers {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	_, _ = z.out.Write(b)
}

// change flushes the file, and calls do with it.
func (z *zexp) change(do func(*os.File) error) {
	if z.out.Err = cmp.Or(z.out.Err, z.buffered.Flush()); z.out.Err == nil {
		z.out.Err = do(z.file)
	}
}

// cut takes back what was written after a position.
func (z *zexp) cut(pos int64) {
	z.change(func(f *os.File) error {
		_, err := f.Seek(pos, io.SeekStart)
		return cmp.Or(err, f.Truncate(pos))
	})
	z.out.N = pos
}

// fill writes the objects of a plan. Its error is one of reading, unless z.out.Err is set.
func (e *exporter) fill(ctx context.Context, z *zexp, p *plan, b *blobs) error {
	fetched, stop := iter.Pull2(streams.Ahead(ctx, slices.Values(p.blobs), blobsAhead, b.fetch))
	defer stop()
	e.res.BlobBytes = 0
	z.put(magic)
	for _, oid := range p.order {
		r, err := p.view.Load(oid)
		if err = cmp.Or(err, ctx.Err(), z.out.Err); err != nil {
			return err
		}
		if !r.Exists {
			continue
		}
		size, write := r.Size, r.WriteTo
		if c, isCut := p.cuts[oid]; isCut {
			size, write = c.size, func(w io.Writer) (int64, error) { return p.writeCut(w, r, c) }
		}
		z.put("", uint64(oid), uint64(size))
		if _, err := write(z.out); err != nil {
			return err
		}
		if r.Class.IsBlob() {
			_, content, _ := fetched()
			if err := e.putBlob(ctx, z, b, blob.ID{OID: oid, TID: r.TID}, content); err != nil {
				return err
			}
		}
	}
	z.put(endMark)
	z.change((*os.File).Sync)
	e.res.Size = z.out.N
	return z.out.Err
}

// putBlob writes a blob from the first source that has it whole. content is the blob if it was read ahead.
func (e *exporter) putBlob(ctx context.Context, z *zexp, b *blobs, id blob.ID, content *bytes.Buffer) error {
	if content != nil {
		e.res.BlobBytes += int64(content.Len())
		z.put(blobMark, uint64(content.Len()))
		_, err := content.WriteTo(z.out)
		return err
	}
	one, sources := b.get(id)
	start := z.out.N
	var first error
	for _, from := range sources {
		_, isTree := from.(*blob.Tree)
		z.put(blobMark, uint64(one.Size))
		size, err := timeline.CopyBlob(ctx, z.out, from, one)
		if err == nil {
			if first != nil && isTree {
				e.Log.Warn("a blob is damaged: using that of the blob directory", "err", first)
			} else if first != nil {
				e.Log.Warn("a blob is damaged: using that of the repository", "err", first)
			}
			if e.res.BlobBytes += size; size != one.Size { // it was not known
				z.change(func(f *os.File) error {
					_, err := f.WriteAt(binary.BigEndian.AppendUint64(nil, uint64(size)), start+int64(len(blobMark)))
					return err
				})
			}
			return nil
		}
		if z.out.Err != nil || !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fault.Corrupt) {
			return err
		}
		if !isTree {
			err = backend.Damaged(e.Source.String(), extent.MarkFile(err, blob.Store.Path(one.OID, one.TID)))
		}
		first = cmp.Or(first, err)
		z.cut(start)
	}
	if first != nil { // otherwise findBlobs has counted it
		if one.State == blob.Stored {
			e.res.VerifiedBlobs--
		}
		if e.lacks(first); !e.SkipMissingBlobs {
			return e.lacking(first)
		}
	}
	z.put(blobMark, 0)
	return nil
}
