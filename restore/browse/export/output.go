package export

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"zodbrepl/incremental/catalog/readonce"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
)

// checkOutput refuses an output that cannot be written, or that would replace anything but an export.
func (e *exporter) checkOutput() error {
	if e.Output == "" {
		return nil
	}
	dir := filepath.Dir(e.Output)
	if e.Source != nil && isSame(dir, repository.DirectoryOf(e.Source)) {
		return fault.New(fault.Usage, "output %s is in the repository itself", e.Output).
			Remedy("export to another directory")
	}
	if err := unix.Access(dir, unix.W_OK); err != nil {
		return fault.New(nil, "the directory of the output %s", e.Output).Because(err).
			Remedy("give a file in a directory that exists and that this user may write to")
	}
	for _, path := range []string{e.Output, e.Output + durable.TempSuffix} {
		if err := mayReplace(path); err != nil {
			return err
		}
	}
	return nil
}

// mayReplace returns nil for a name that is free, and for an export or the beginning of one.
func mayReplace(path string) error {
	fi, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil && fi.Mode().IsRegular() {
		var f *os.File
		if f, err = durable.Open(path, os.O_RDONLY, 0); err == nil {
			defer f.Close()
			begin, err := io.ReadAll(io.LimitReader(f, int64(len(magic))))
			if err != nil || string(begin) == magic[:len(begin)] {
				return err
			}
		}
	}
	if err != nil {
		return err
	}
	return fault.New(fault.Usage, "%s exists, and is not a .zexp file", path).
		Remedy("give the name of a new file with -o")
}

func isSame(a, b string) bool {
	one, err1 := os.Stat(a)
	other, err2 := os.Stat(b)
	return err1 == nil && err2 == nil && os.SameFile(one, other)
}

// write creates the output. A crash before the rename leaves the old output, and <output>.tmp, which the next export
// to that name replaces.
func (e *exporter) write(ctx context.Context, p *plan, b *blobs) (err error) {
	unwritable := func(err error) error { return fault.Unwritable(e.Output, err, "export again") }
	if err := e.checkOutput(); err != nil { // the search may have taken long
		return err
	}

	readonce.FreeIncrements(e.Source) // the search has ended, and they may be on the disk of the output
	if err := durable.RequireSpace(filepath.Dir(e.Output), e.res.Size, "the export"); err != nil {
		return fault.New(nil, "").Because(err).Remedy("give a file in a directory with more free space with -o")
	}
	temp := e.Output + durable.TempSuffix
	f, err := durable.Create(temp)
	if err != nil {
		return unwritable(err)
	}
	defer func() {
		if err != nil && isAt(f, temp) {
			_ = durable.Remove(temp)
		}
		f.Close()
	}()
	if err := durable.Inherit(f, e.Output); err != nil {
		return unwritable(err)
	}
	z := newZexp(f)
	if err := e.fill(ctx, z, p, b); z.out.Err != nil {
		return unwritable(z.out.Err)
	} else if err != nil {
		return err
	}
	crashpoint.At(ctx, "export written")
	if !isAt(f, temp) {
		return fault.New(fault.Busy, "another export is writing %s", e.Output).Remedy("give another name with -o")
	}
	if _, err := os.Lstat(e.Output); err == nil {
		e.Tell("replacing the earlier export " + e.Output)
	}
	if err := durable.Rename(temp, e.Output); err != nil {
		return unwritable(err)
	}
	return nil
}

func isAt(f *os.File, path string) bool {
	one, err1 := f.Stat()
	other, err2 := os.Lstat(path)
	return err1 == nil && err2 == nil && os.SameFile(one, other)
}
