package repair

import (
	"cmp"
	"context"
	"io"
	"os"
	"path/filepath"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/crashpoint"
	"zodbrepl/internal/durable"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/steady"
	"zodbrepl/internal/streams"
)

// copy puts the file of From under a temporary name, checks it there, and renames it into place. Where the
// temporary file cannot be read, it checks the bytes that were sent; the verification at the end reads what is stored.
func (r *repositoryRepair) copy(ctx context.Context, name string, check func(backend.Source) error) error {
	f, err := r.open(ctx, name)
	if err != nil {
		return err
	}
	defer f.Close()
	content, err := steady.New(f)
	if err == nil {
		_, err = r.Place.Put(ctx, name, content, content.Size(), r.Progress)
	}
	if err != nil {
		return err
	}
	crashpoint.At(ctx, "file copied")
	var sent backend.Source = unfinished{r.Place}
	if !r.isPlainDirectory() {
		sent = fetched{r.From, content}
	}
	if err := check(sent); err != nil {
		return fault.New(nil, "the copy of %s is damaged on arrival: %s", name, err).
			Remedy("check the disk and the memory of both hosts, then repair again")
	}
	return r.Place.Replace(ctx, name)
}

// open returns a file of From for random access. One of another host is copied to a file without a name first.
func (r *repositoryRepair) open(ctx context.Context, name string) (*os.File, error) {
	if where := r.From.String(); filepath.IsAbs(where) {
		return backend.Dir(where).OpenAt(ctx, name)
	}
	in, err := r.From.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	f, err := durable.CreateUnnamed(cmp.Or(string(r.Local), os.TempDir()))
	if err != nil {
		return nil, err
	}
	if _, err = io.Copy(f, &streams.Meter{Ctx: ctx, R: in}); err != nil {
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
	content *steady.File
}

func (f fetched) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	return f.content.Open(ctx, name)
}
