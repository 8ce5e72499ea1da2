package dump

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"

	"zodbrepl/incremental/blob"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/content"
	"zodbrepl/restore/browse/timeline"
)

// blobsAtOnce is how many blobs are looked up together.
const blobsAtOnce = 5000

// add writes the files of an item, or leaves them to flush.
func (d *dump) add(ctx context.Context, item browse.Item, c *content.Item, dir string) error {
	files := d.filesOf(c)
	for i, f := range files {
		isOnlyField := len(files) == 1 && (d.options.Field != "" || c.Listed == nil)
		t := newTask(item, f, c.Unread == nil && (isOnlyField || i == 0 && c.HasMainFile()), dir)
		t.isOptional = d.options.Field == ""
		if f.IsBlob() {
			d.pending = append(d.pending, t)
		} else if err := d.writeOrNote(ctx, t, nil); err != nil {
			return err
		}
	}
	if len(d.pending) < blobsAtOnce {
		return nil
	}
	return d.flush(ctx)
}

func (d *dump) flush(ctx context.Context) error {
	blobs := d.describe(ctx, d.pending...)
	for _, t := range d.pending {
		if err := cmp.Or(ctx.Err(), d.writeOrNote(ctx, t, blobs)); err != nil {
			return err
		}
	}
	d.pending = d.pending[:0]
	return nil
}

func (d *dump) writeOrNote(ctx context.Context, t task, blobs timeline.Blobs) error {
	_, unread, err := d.write(ctx, t, blobs)
	d.AddProblem("", unread)
	return err
}

// describe looks up the blobs of tasks, and adds them to the work that the progress shows.
func (d *dump) describe(ctx context.Context, tasks ...task) timeline.Blobs {
	var ids []blob.ID
	for _, t := range tasks {
		if t.IsBlob() {
			ids = append(ids, t.Blob)
		}
	}
	blobs, err := d.file.Describe(ctx, ids)
	if d.unlisted = err; err != nil {
		d.Warn("the hashes of the blobs cannot be read: %v", err)
	}
	d.meter.total = d.meter.done
	for _, t := range tasks {
		if t.IsBlob() {
			d.meter.total += max(t.Size, blobs.Get(t.Blob).Size)
		}
	}
	return blobs
}

// meter reports the progress of the blobs that are written to it.
type meter struct {
	done, total int64
	tell        func(done, total int64)
}

func (m *meter) Write(p []byte) (int, error) {
	if m.done += int64(len(p)); m.tell != nil && m.total > 32<<20 && m.done <= m.total {
		m.tell(m.done, m.total)
	}
	return len(p), nil
}

// write writes a file. If that cannot be read, it returns unread, and leaves no file.
func (d *dump) write(ctx context.Context, t task, blobs timeline.Blobs) (name string, unread, err error) {
	f, name, err := d.out.Create(t.dir, t.name, t.extension)
	if err != nil {
		return "", nil, err
	}
	defer f.Close()
	to := &streams.Sink{}
	_, unread = d.fetch(ctx, t, blobs, to, func() {
		if to.W = io.NewOffsetWriter(f, 0); to.N > 0 {
			to.Err = f.Truncate(0)
		}
	})
	if to.Err != nil {
		return "", nil, d.out.Failed(to.Err)
	} else if unread != nil || t.isDropped(to.N) {
		return "", unread, d.out.Remove(name)
	}
	err = cmp.Or(f.Sync(), f.Close())
	d.out.Date(name, t.changed)
	return name, nil, d.out.Failed(err)
}

// print reads a file twice, because standard output cannot take damaged bytes back.
func (d *dump) print(ctx context.Context, t task) error {
	again, err := d.fetch(ctx, t, d.describe(ctx, t), &streams.Sink{W: io.Discard}, func() {})
	if err != nil {
		return err
	}
	return again(d.options.Stdout)
}

// fetch copies a file from the first source that has it whole, and returns that source. It calls rewind before each.
func (d *dump) fetch(ctx context.Context, t task, blobs timeline.Blobs, to *streams.Sink, rewind func()) (
	_ func(io.Writer) error, first error) {
	sources := []func(io.Writer) error{func(w io.Writer) error { return t.Write(d.view.Walk(ctx), w) }}
	isVerified := d.file.Chain != "" && d.file.Damage == nil
	if t.IsBlob() {
		one := *blobs.Get(t.Blob)
		sources, isVerified = nil, one.State == blob.Stored
		var all []blob.Source
		all, first = d.file.Sources(one)
		for _, from := range all {
			sources = append(sources, func(w io.Writer) error {
				_, err := timeline.CopyBlob(ctx, io.MultiWriter(w, &d.meter), from, one)
				return err
			})
		}
	}
	for _, source := range sources {
		rewind()
		to.N = 0
		err := source(to)
		if err == nil && t.Size >= 0 && to.N != t.Size {
			// A hash shows only that the backup is true to the server, whose file may have been cut short before.
			err = fault.New(fault.Corrupt, "the file has %d bytes, but the database states %d", to.N, t.Size)
			if isVerified {
				d.AddProblem(t.path, fault.New(nil, "written as it was backed up").Because(err).
					Remedy("check its content"))
				err = nil
			}
		}
		if err == nil && t.isDropped(to.N) {
			return source, nil
		}
		if err == nil {
			if first != nil && !errors.Is(first, fs.ErrNotExist) {
				d.Warn("%s is from the backups, because that of the blob directory cannot be used: %v", t.path, first)
			}
			if d.Files, d.Size = d.Files+1, d.Size+to.N; isVerified {
				d.Verified++
			}
			return source, nil
		}
		if first == nil || errors.Is(first, fs.ErrNotExist) && !errors.Is(err, fs.ErrNotExist) {
			first = err
		}
		if to.Err != nil || ctx.Err() != nil {
			break
		}
	}
	e := fault.New(nil, "%s", t.path).Because(first)
	if t.IsBlob() && errors.Is(first, fs.ErrNotExist) && d.unlisted != nil {
		e.Err = d.unlisted
	} else if t.IsBlob() {
		if errors.Is(first, fs.ErrNotExist) {
			e.Kind, e.What = fault.Corrupt, e.What+": its blob is missing"
		}
		e = e.Remedy("give another copy of the backups with -r, or a blob directory that has it with --blobs")
	}
	return nil, e
}
