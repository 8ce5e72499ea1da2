package restore

import (
	"context"
	"errors"
	"hash/maphash"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/clientcache"
)

// extend appends to an earlier recovery. ok is false when there is none, or when it is no prefix of the result.
//
// Nothing is written before the whole result was verified and the existing bytes were compared with it. The appended
// bytes therefore wait in a temporary file, or without space for that are read twice.
func (r *recovery) extend(ctx context.Context) (ok bool, err error) {
	if r.inherited() != nil { // the file must get its finding before its bytes
		return false, nil
	}
	if r.IfMissing { // the next start would accept the part that a crash leaves
		return false, nil
	}
	f, err := durable.Open(r.Output, os.O_RDWR|unix.O_NOFOLLOW, 0)
	if err != nil {
		return false, nil //nolint:nilerr // no output that can be extended: it is built anew
	}
	defer f.Close()
	fi, err := f.Stat()
	if err != nil || fi.Size() == 0 {
		return false, err
	}
	old := fi.Size()
	r.Log.Info("comparing an earlier recovery with the repository", "data", r.Output, "bytes", old)
	index := &filestorage.Index{}
	there := &streams.Comparer{With: f, End: old, Rest: true}
	news := newPending(ctx, r.Output, old, r.res.Size)
	defer news.close()
	ext, err := r.copyTo(ctx, &streams.Sink{W: io.MultiWriter(there, news)}, index)
	r.common = min(ext.End, old)
	switch {
	case there.Differs || there.Err != nil || err == nil && r.header != nil:
		return false, nil
	case err != nil:
		return true, err
	case ext.End < old && r.InPlace && clientcache.HasOnlyEmptyEnd(ctx, r.Output, ext.End):
		r.took(ext)
		return true, r.bringBlobs(ctx)
	case ext.End < old:
		return false, nil
	}
	if err := r.bringBlobs(ctx); err != nil {
		return true, err
	}
	if err := r.appendFrom(ctx, f, news, old, ext.End); err != nil {
		return true, errors.Join(err, f.Truncate(old), f.Sync())
	}
	crashpoint.At(ctx, "extended")
	r.sign(r.Output, ext)
	r.took(ext)
	r.res.Appended = ext.End - old
	if err := filestorage.SaveIndex(r.Output+".index", index, ext.End); err != nil {
		return true, r.unindexed(err)
	}
	return true, nil
}

// appendFrom writes the raw bytes between the positions start and end to f, and syncs f.
func (r *recovery) appendFrom(ctx context.Context, f *os.File, news *pending, start, end int64) error {
	part := &window{f: f, start: start, end: end, tell: r.Progress}
	out := &streams.Sink{W: part}
	unread := r.increments
	if part.pos = start; news.copyTo(ctx, out) {
		unread = nil
	} else if out.Err != nil {
		return r.unwritable(out.Err)
	}
	for _, inc := range unread {
		if inc.End <= start || inc.Start >= end {
			continue
		}
		part.pos = inc.Start
		err := r.catalog.Repo.Copy(ctx, inc, out)
		if out.Err != nil {
			return r.unwritable(out.Err)
		}
		if err != nil {
			return r.blame(inc, err)
		}
	}
	if err := f.Sync(); err != nil {
		return r.unwritable(err)
	}
	return nil
}

// window writes only those of its bytes to a file that lie between two positions.
type window struct {
	f          io.WriterAt
	start, end int64
	pos        int64 // of the next byte
	tell       backend.Progress
}

func (w *window) Write(p []byte) (int, error) {
	from, to := max(w.pos, w.start), min(w.pos+int64(len(p)), w.end)
	if from < to {
		if _, err := w.f.WriteAt(p[from-w.pos:to-w.pos], from); err != nil {
			return 0, err
		}
		w.tell(to-w.start, w.end-w.start)
	}
	w.pos += int64(len(p))
	return len(p), nil
}

// pending keeps the end of a stream in a file without a name. It only saves a download, so a failure just ends it.
type pending struct {
	file       *os.File // nil: it has nothing
	skip, size int64
	sum        maphash.Hash
}

// newPending returns one for the bytes from start to at most end, if they fit twice beside the output.
func newPending(ctx context.Context, output string, start, end int64) *pending {
	p, dir := &pending{skip: start}, filepath.Dir(output)
	if end > start && durable.RequireSpace(dir, 2*(end-start), "the new transactions") == nil {
		f, _ := durable.CreateUnnamed(dir)
		p.file = crashpoint.Wrap(ctx, f)
	}
	return p
}

func (p *pending) Write(b []byte) (int, error) {
	skipped := min(p.skip, int64(len(b)))
	if p.skip -= skipped; p.file != nil && p.skip == 0 {
		n, err := io.MultiWriter(&p.sum, p.file).Write(b[skipped:])
		if p.size += int64(n); err != nil {
			p.close()
		}
	}
	return len(b), nil
}

// copyTo reports whether w has got the bytes as they were written.
func (p *pending) copyTo(ctx context.Context, w io.Writer) bool {
	if p.file == nil {
		return false
	}
	want := p.sum.Sum64()
	p.sum.Reset()
	_, err := streams.FanOut(&streams.Meter{Ctx: ctx, R: io.NewSectionReader(p.file, 0, p.size)}, 2, w, &p.sum)
	return err == nil && p.sum.Sum64() == want
}

func (p *pending) close() {
	p.file.Close() // it may be nil
	p.file = nil
}
