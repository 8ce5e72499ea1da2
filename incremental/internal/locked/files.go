package locked

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
)

// randomID returns 16 hexadecimal digits that make a temporary name unique.
func randomID() string {
	var id [8]byte
	rand.Read(id[:]) // never fails
	return hex.EncodeToString(id[:])
}

var ofRun = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`\.[0-9a-f]{16}$`) })

// Temporary returns the name of a file of this run before it gets its own; the file system has it with
// durable.TempSuffix.
func (d *Dir) Temporary(file string) string { return file + "." + d.Run }

// IsTemporary reports whether the file system has that name for a temporary file of any run. repozo's tmp.tmp is none.
func IsTemporary(name string) bool {
	stem, ok := strings.CutSuffix(name, durable.TempSuffix)
	return ok && repository.IsKnownName(ofRun().ReplaceAllString(stem, ""))
}

// ListName is Temporary for a list of blobs.
func (d *Dir) ListName(file string) string { return layout.HintsDir + "/" + d.Temporary(file) }

// TempPath returns the path of the temporary file of a name.
func (d *Dir) TempPath(name string) string { return d.Repository.Path(name) + durable.TempSuffix }

// Create creates a file of this run under a temporary name.
func (d *Dir) Create(temp string) (f *os.File, err error) {
	err = d.Change(func() error {
		f, err = d.Repository.CreateTemp(temp)
		return err
	})
	return f, d.Unwritable(err)
}

// RemoveTemporary removes the temporary files of increments, but see KeepsLists.
func (d *Dir) RemoveTemporary(incs ...*history.Data) error {
	var paths []string
	for _, inc := range incs {
		paths = append(paths, d.TempPath(d.Temporary(inc.File)))
		if !d.KeepsLists && inc.Blobs != nil {
			paths = append(paths, d.TempPath(d.ListName(inc.Blobs.File)))
		}
	}
	return durable.Remove(paths...)
}

// KeepList takes its name from a list that is not published, so that the next run need not read its blobs again.
func (d *Dir) KeepList(ctx context.Context, file string) error {
	to := layout.HintsDir + "/" + file + "." + randomID() + durable.TempSuffix
	if err := d.Repository.Rename(ctx, file, to); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Name renames a temporary file of this run into place.
func (d *Dir) Name(ctx context.Context, temp, file string) error {
	err := d.Change(func() error { return d.Repository.Publish(ctx, temp, file) })
	if errors.Is(err, backend.ErrExists) {
		return notAlone(d.Repository.Path(file) + " appeared")
	}
	return d.Unwritable(err)
}

// Place renames the stored files of an increment into place, and gives it its line in the .dat. After a failure it
// takes them back, and does not leave that to the next run: on a full disk that needs the space.
func (d *Dir) Place(ctx context.Context, inc *history.Data) error {
	named, err := d.place(ctx, inc)
	if err != nil {
		return errors.Join(err, d.withdraw(ctx, inc, named))
	}
	return nil
}

// place returns the paths that it has named. A delta without a line is right for repozo, but a full without a .dat
// makes its -V fail, so the .dat of a full comes first: without the full nobody reads it.
func (d *Dir) place(ctx context.Context, inc *history.Data) (named []string, err error) {
	line := repository.DatLine{File: inc.File, Start: inc.Start, End: inc.Position, MD5: inc.MD5}
	if inc.Blobs != nil {
		if err := d.Name(ctx, d.ListName(inc.Blobs.File), inc.Blobs.File); err != nil {
			return nil, err
		}
		named = append(named, d.Repository.Path(inc.Blobs.File))
	}
	if inc.Empty() { // it has no other file
		crashpoint.At(ctx, "named")
		return named, nil
	}
	if stamp := repository.StampOf(inc.File); inc.Start == 0 {
		if err := d.WriteDat(ctx, stamp, repository.Dat{line}); err != nil {
			return named, err
		}
		d.Files.Chain, d.Files.Dat = stamp, 0
	}
	if err := d.Name(ctx, d.Temporary(inc.File), inc.File); err != nil {
		return named, err
	}
	named = append(named, d.Repository.Path(inc.File))
	crashpoint.At(ctx, "named")
	if inc.Start > 0 {
		if err := d.extendDat(ctx, line); err != nil {
			return named, err
		}
		crashpoint.At(ctx, "listed")
	}
	d.Files.Dat += int64(len(line.String()))
	return named, nil
}

// withdraw takes back what place did. Data.fs has all that the increment held.
func (d *Dir) withdraw(ctx context.Context, inc *history.Data, named []string) error {
	if inc.Start == 0 {
		named = append(named, d.Repository.Path(string(repository.StampOf(inc.File))+layout.DatExt))
	} else if err := d.extendDat(context.WithoutCancel(ctx)); err != nil {
		return err // the next run publishes the increment
	}
	if inc.Blobs != nil && slices.Contains(named, d.Repository.Path(inc.Blobs.File)) {
		if err := d.KeepList(ctx, inc.Blobs.File); err != nil {
			return err
		}
	}
	return errors.Join(durable.Remove(named...), d.RemoveTemporary(inc))
}

// WriteDat replaces the .dat of a chain as a whole.
func (d *Dir) WriteDat(ctx context.Context, chain repository.Stamp, lines repository.Dat) error {
	err := d.Change(func() error {
		return backend.WriteFile(ctx, d.Repository, string(chain)+layout.DatExt, lines.Bytes())
	})
	if err != nil {
		return d.Unwritable(err)
	}
	crashpoint.At(ctx, "listed")
	return nil
}

// extendDat makes lines the end of the newest chain's .dat, after those that this run has found there.
func (d *Dir) extendDat(ctx context.Context, lines ...repository.DatLine) error {
	err := d.Repository.Extend(ctx, string(d.Files.Chain)+layout.DatExt, d.Files.Dat, repository.Dat(lines).Bytes())
	if !errors.Is(err, fs.ErrPermission) {
		return d.Unwritable(err)
	}
	// It is of another account, which ships into this repository. In the directory, this one may replace it.
	there, err := repository.ReadDat(ctx, d.Repository, d.Files.Chain)
	if err != nil {
		return err
	}
	return d.WriteDat(ctx, d.Files.Chain, append(there, lines...))
}

// MustBeAlone refuses to continue a chain that repozo has continued since this run has looked.
func (d *Dir) MustBeAlone() error {
	dat := d.Repository.Path(string(d.Files.Chain) + layout.DatExt)
	fi, err := os.Stat(dat)
	if err == nil && fi.Size() != d.Files.Dat {
		return notAlone(dat + " was changed")
	}
	return d.Unwritable(err)
}

func notAlone(what string) error {
	return fault.New(nil, "%s while an increment was made: another program writes to the repository", what).
		Keeping("every earlier increment is unchanged; nothing new was published").
		Remedy("find and stop that program")
}
