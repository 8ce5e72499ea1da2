package blob

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"zodbrepl/incremental/finding/extent"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/lowimpact"
)

// fetch brings one blob into an unfinished file.
func (p *put) fetch(ctx context.Context, w wanted) *arrival {
	a := &arrival{Blob: w.Blob, err: w.err}
	if a.err != nil {
		return a
	}
	var has bool
	if has, a.err = p.Have(w.Blob); has || a.err != nil {
		return a
	}
	if a.err = p.prepared(); a.err != nil {
		return a
	}
	if p.reuse(ctx, a) {
		return a
	}
	if a.err = p.hasRoom(); a.err != nil {
		return a
	}
	in, err := OpenListed(ctx, p.from, w.Blob)
	if errors.Is(err, fs.ErrNotExist) {
		a.State, a.err = Missing, err
		return a
	} else if err != nil {
		a.err = &ReadError{err}
		return a
	}
	defer in.Close()
	if source, ok := in.(*os.File); ok && w.State != Stored && p.compare(ctx, a, source) {
		return a
	}
	a.temp = TempName(w.ID, p.id)
	if a.err = p.copy(ctx, a, in); a.err == nil && w.State == Stored {
		a.err = a.matches(w.Blob)
	}
	if a.err != nil {
		_ = unix.Unlinkat(int(p.temp.Fd()), a.temp, 0) // or else the next Put does it
	}
	return a
}

// hasRoom fails when less than Free is free.
func (p *put) hasRoom() error {
	if p.Free == 0 {
		return nil
	}
	if disk, err := diskspace.At(p.temp.Name()); err != nil || !disk.Lacks(p.Free) {
		return nil
	}
	return fmt.Errorf("free space is below the %d MiB that are reserved for other files: %w", p.Free>>20,
		&fs.PathError{Op: "write", Path: p.temp.Name(), Err: unix.ENOSPC})
}

// compare reports whether the tree has the content of the source already, and sets size and hash then. A Put that died
// may have named the blob before its caller could list it.
func (p *put) compare(ctx context.Context, a *arrival, source *os.File) bool {
	there, err := p.open(a.ID)
	if err != nil {
		return false
	}
	defer there.Close()
	fi, err := source.Stat()
	if err != nil {
		return false
	}
	if here, err := there.Stat(); err != nil || !p.Link && os.SameFile(here, fi) { // a link is no copy
		return false
	}
	same := &streams.Comparer{With: source, End: fi.Size()}
	a.found = a.hash(ctx, there, same, p.Progress) == nil && same.Pos == same.End
	return a.found
}

// matches returns nil when a blob that was read is the listed one.
func (a *arrival) matches(listed Blob) error {
	if a.Size == listed.Size && a.SHA256 == listed.SHA256 {
		return nil
	}
	err := fault.New(fault.Corrupt, "the %s is damaged: it does not have the SHA-256 that was backed up", a.ID).
		Remedy("%s", bringAgain())
	return &ContentError{extent.MarkFile(err, Store.Path(a.OID, a.TID))}
}

// ContentError is the error of a blob whose content is not the listed one. It is of the kind fault.Corrupt.
type ContentError struct{ err error }

func (e *ContentError) Error() string { return e.err.Error() }

// Unwrap returns the error with its kind and its next step.
func (e *ContentError) Unwrap() error { return e.err }

// bringAgain is the remedy for a blob with another content.
func bringAgain() fault.Step {
	return fault.Stepf("%s\notherwise back the blob up again on the master: %s",
		fault.FromCopy(""), fault.Run("backup", "--deep", "--blobs", "DIR"))
}

// buffers are as large as most blobs.
var buffers = streams.Pool[[]byte]{Make: func() []byte { return make([]byte, 256<<10) }}

// copy writes the content into the unfinished file, and sets size and hash.
func (p *put) copy(ctx context.Context, a *arrival, in io.Reader) error {
	source, local := in.(*os.File)
	read := section
	if local && a.State != Stored { // no list has its hash yet
		read = func(r io.ReaderAt, from, to int64) io.Reader {
			return streams.ReadSectionTwice(r, source.Name(), from, to)
		}
		in = read(source, 0, math.MaxInt64)
	}
	if local && p.Link && p.link(source, a.temp) {
		fi, err := source.Stat()
		if err == nil && p.Unread && (a.State != Stored || fi.Size() == a.Size) {
			return nil
		}
		return errors.Join(err, a.hash(ctx, in, io.Discard, p.Progress))
	}
	f, err := durable.OpenAt(p.temp, a.temp, os.O_RDWR|os.O_CREATE|os.O_EXCL, p.fileMode())
	if err != nil {
		return err
	}
	defer f.Close()
	if err := p.giveRights(f, p.fileMode()); err != nil {
		return err
	}
	g := lowimpact.Open(f)
	out := g.Writer()
	if local {
		fi, err := source.Stat()
		if err != nil {
			return err
		}
		if fi.Size() >= large {
			n := lowimpact.Clone(f, source, fi.Size())
			if n == 0 {
				if err := f.Truncate(0); err != nil {
					return err
				}
			}
			// What is hashed is what is stored.
			in = io.MultiReader(read(g, 0, n), read(lowimpact.Open(source), n, math.MaxInt64))
			out = g.WriterAfter(n)
		}
	}
	return errors.Join(a.hash(ctx, in, out, p.Progress), out.Close())
}

func section(r io.ReaderAt, from, to int64) io.Reader { return io.NewSectionReader(r, from, to-from) }

// link gives the file of the source an unfinished name in the tree, where the file system allows it and everyone who
// could read a copy can read the file. Both names have one mode. So only a repository, which its group must be able to
// read, lets the group read a file of ZODB: a file of a repository keeps its mode.
func (p *put) link(source *os.File, name string) bool {
	fi, err := source.Stat()
	if err != nil {
		return false
	}
	mode := p.fileMode()
	is, want := fi.Sys().(*syscall.Stat_t), p.fi.Sys().(*syscall.Stat_t)
	if os.Geteuid() == 0 && is.Uid != want.Uid || mode&0o040 != 0 && is.Gid != want.Gid {
		return false
	}
	if fi.Mode()&mode != mode && p.layout != Store {
		return false
	}
	if durable.LinkOpen(source, p.temp, name) != nil {
		return false
	}
	if fi.Mode()&mode == mode || source.Chmod(fi.Mode().Perm()|mode) == nil {
		return true
	}
	_ = unix.Unlinkat(int(p.temp.Fd()), name, 0)
	return false
}

// hash copies the content to out, and sets size and hash.
func (a *arrival) hash(ctx context.Context, in io.Reader, out io.Writer, progress func(int64)) error {
	buf := buffers.Get()
	defer buffers.Put(buf)
	done := int64(0)
	m := &streams.Meter{Ctx: ctx, R: in, Sum: sha256.New(), Report: func(n int64) { progress(n - done); done = n }}
	_, err := io.CopyBuffer(struct{ io.Writer }{out}, m, buf)
	switch {
	case errors.Is(m.Err, unix.EIO): // the disk has lost it
		return fault.New(fault.Corrupt, "the %s cannot be read", a.ID).Because(err).
			Remedy("%s", bringAgain())
	case m.Err != nil && ctx.Err() == nil:
		return &ReadError{err}
	case err != nil:
		return err
	}
	a.State, a.Size = Stored, m.N
	m.Sum.Sum(a.SHA256[:0])
	return nil
}
