package heal

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"math"
	"os"
	"path"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
)

// copy replaces a file by f, which is that of From.
func (r *Run) copy(ctx context.Context, name string, f *os.File, check func(backend.Source) error) error {
	content, err := streams.NewStableFile(f)
	if err != nil {
		return err
	}
	staged, err := r.stage(ctx, name, content, check)
	if err != nil {
		return err
	}
	if staged != nil {
		defer staged.Close()
	}
	return r.locked(ctx, func() error {
		if err := r.put(ctx, name, content, staged, check); err != nil {
			return err
		}
		return r.swap(ctx, name, content)
	})
}

// put gives the content its temporary name, and checks it there. Where the temporary file cannot be read, it checks
// the bytes that were sent; the caller reads what is stored. staged may be nil.
func (r *Run) put(ctx context.Context, name string, content *streams.StableFile, staged *durable.Staged,
	check func(backend.Source) error) error {
	var from io.ReaderAt = content
	if staged != nil {
		from = staged
	}
	if _, err := r.Place.Put(ctx, name, from, content.Size(), r.Progress); err != nil {
		return err
	}
	crashpoint.At(ctx, "file copied")
	switch {
	case staged != nil && staged.IsLinked(): // stage has checked this very file
		return nil
	case isPlainDirectory(r.Place):
		return checkArrival(name, unfinished{r.Place}, check)
	}
	return checkArrival(name, fetched{r.From, content}, check)
}

func checkArrival(name string, sent backend.Source, check func(backend.Source) error) error {
	if err := check(sent); err != nil {
		return fault.New(nil, "the copy of %s is damaged on arrival: %s", name, err).
			Remedy("check the disk and the memory of both hosts, then repair again")
	}
	return nil
}

// swap keeps the damaged file, and renames the temporary one into its place.
func (r *Run) swap(ctx context.Context, name string, content *streams.StableFile) error {
	if err := r.keep(ctx, name); err != nil {
		return err
	}
	return backend.Resending(func() error { return r.Place.Replace(ctx, name) }, func() error {
		_, err := r.Place.Put(ctx, name, content, content.Size(), nil)
		return err
	})
}

// maxKept is how much is kept of a file that holds no data, such as an entry. A damaged inode may claim terabytes.
const maxKept = 64 << 20

// keep saves a file that is about to be replaced, unless it is missing or cannot be read.
func (r *Run) keep(ctx context.Context, name string) error {
	if backend.LocksOf(r.Place) != nil { // it has versions, and a copy would be locked
		return nil
	}
	storage := backend.StorageOf(r.Place)
	if _, err := storage.Facts(ctx, name); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	defer crashpoint.At(ctx, "file kept")
	kept := keptName(ctx, name)
	// Any other name must never be free: another host would take it for the end of the log, or for a dropped name.
	_, isLarge := repository.ParseFileName(name)
	limit := int64(maxKept)
	if isLarge || strings.HasPrefix(name, "blobs/") || path.Ext(name) == ".blobs" {
		if limit = math.MaxInt64; storage.Rename(ctx, name, kept) == nil {
			return nil
		}
	}
	f, err := spool(ctx, storage, name, r.Spool, limit)
	if IsLost(err) {
		return nil
	} else if err != nil {
		return err
	}
	defer f.Close()
	fi, err := f.Stat()
	if err == nil {
		_, err = storage.Put(ctx, kept, f, fi.Size(), nil)
	}
	if err != nil {
		return err
	}
	return storage.Replace(ctx, kept)
}

// Fetch returns a file for random access. Unless the copy IsLocal, the file is downloaded into dir, without a name.
func Fetch(ctx context.Context, src backend.Source, name, dir string) (*os.File, error) {
	if IsLocal(src) {
		return backend.Dir(src.String()).OpenAt(ctx, name)
	}
	return spool(ctx, src, name, dir, math.MaxInt64)
}

// spool copies a file, up to a limit, to one without a name. It does not begin if that would fill the disk.
func spool(ctx context.Context, src backend.Source, name, dir string, limit int64) (*os.File, error) {
	dir = cmp.Or(dir, os.TempDir())
	if place, ok := src.(backend.Place); ok {
		if facts, err := place.Facts(ctx, name); err == nil { // else Open reports the cause
			if err := durable.RequireSpace(dir, min(facts.Size, limit), "a copy of "+name); err != nil {
				return nil, err
			}
		}
	}
	in, err := src.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	f, err := durable.CreateUnnamed(dir)
	if err != nil {
		return nil, err
	}
	if _, err = io.Copy(f, &streams.Meter{Ctx: ctx, R: io.LimitReader(in, limit)}); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// unfinished gives the temporary file of a name in place of the file.
type unfinished struct{ backend.Source }

func (u unfinished) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	return u.Source.Open(ctx, name+durable.TempSuffix)
}

// fetched gives an open file, whatever the name.
type fetched struct {
	backend.Source
	content *streams.StableFile
}

func (f fetched) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	return f.content.Open(ctx, name)
}
