package locked

import (
	"context"
	"errors"
	"io/fs"
	"os"

	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/durable"
)

// CreatePatch creates a second temporary file for a full backup, open for reading too.
func (d *Dir) CreatePatch(file string) (f *os.File, temp string, err error) {
	temp = file + "." + randomID()
	if f, err = d.Create(temp); err == nil {
		f.Close()
		f, err = durable.Open(d.TempPath(temp), os.O_RDWR, 0)
	}
	return f, temp, err
}

// DropPatch removes that file, unless it was renamed into place.
func (d *Dir) DropPatch(temp string) {
	_ = d.Change(func() error { return durable.Remove(d.TempPath(temp)) }) // else the next run does
}

// PlacePatch renames it into place, after the whole file. First it removes the patches of whole files that are gone,
// which a run that died or repozo -k has left.
func (d *Dir) PlacePatch(ctx context.Context, temp, file string) error {
	patches, _ := d.Repository.List(ctx, layout.PatchesDir) // they only take space
	for _, p := range patches {
		inc, ok := repository.ParseFileName(p.Name())
		if _, err := os.Lstat(d.Repository.Path(p.Name())); ok && errors.Is(err, fs.ErrNotExist) {
			_ = d.Repository.Remove(ctx, inc.PatchFile())
		}
	}
	return d.Name(ctx, temp, layout.PatchesDir+"/"+file)
}
