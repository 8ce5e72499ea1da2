package incremental

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/lowimpact"
)

// ResolveData returns the path by which a log and a state know a Data.fs: the same through every link to its
// directory. Data.fs itself may be a link as well, which the first pack replaces by a file. So that is not resolved.
func ResolveData(data string) (string, error) {
	path, err := filepath.Abs(data)
	if dir, err := filepath.EvalSymlinks(filepath.Dir(path)); err == nil {
		path = filepath.Join(dir, filepath.Base(path))
	}
	return path, err
}

// source is a file of which increments are made: Data.fs, or after a pack Data.fs.old or a journal.
type source struct {
	*filestorage.File
	file       *os.File               // to be made durable before it is read
	id         hints.SourceFile       // zero for a journal
	judge      *filestorage.BlobJudge // of the records of a journal; nil: that of File
	isHeadless bool                   // its magic is damaged
}

// Between the two renames of a pack there is no Data.fs.
const (
	packPause = 20 * time.Millisecond
	packTries = 100
)

// open opens a Data.fs, and waits while a pack exchanges it.
func (r *run) open(ctx context.Context, path string) (source, error) {
	f, err := durable.Open(path, os.O_RDONLY, 0)
	for try := 1; try < packTries && errors.Is(err, fs.ErrNotExist) && exists(path+".old"); try++ {
		if err := clock.Sleep(ctx, packPause); err != nil {
			return source{}, err
		}
		f, err = durable.Open(path, os.O_RDONLY, 0)
	}
	if err != nil {
		return source{}, fault.New(nil, "Data.fs cannot be read").Because(err).
			Keeping("nothing was written to the repository").
			Remedy("check the path (--data, or the setting data): it must be the file Data.fs itself, and readable " +
				"for this user")
	}
	return r.read(ctx, f, path)
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// read returns an open file as the Data.fs of that name. It closes the file if that fails.
func (r *run) read(ctx context.Context, f *os.File, name string) (source, error) {
	data, err := filestorage.NewFile(r.observed(ctx, f), name)
	if err != nil {
		f.Close()
		return source{}, err
	}
	return r.identify(f, data)
}

// identify finds out which file is open. It closes the file if that fails.
func (r *run) identify(f *os.File, data *filestorage.File) (source, error) {
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		f.Close()
		return source{}, fmt.Errorf("%s: %w", data.Name(), err)
	}
	return source{File: data, file: f, id: hints.SourceFile{Path: r.path, Device: uint64(st.Dev), Inode: st.Ino}}, nil
}

func (r *run) observed(ctx context.Context, f *os.File) filestorage.Reader {
	return observedReader{crashpoint.Wrap[filestorage.Reader](ctx, lowimpact.Open(f)), r.Moved}
}

// observedReader reports each read.
type observedReader struct {
	filestorage.Reader
	moved func()
}

func (m observedReader) ReadAt(p []byte, at int64) (int, error) {
	defer m.moved()
	return m.Reader.ReadAt(p, at)
}

// openOther sets the source of a run that could not open Data.fs for the reason err, if the server still has the
// deleted file, or if only the magic may be damaged. Otherwise it returns err.
func (r *run) openOther(ctx context.Context, seen *observation, err error) error {
	if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, filestorage.ErrNotFileStorage) {
		return err
	}
	var last *repository.Increment
	if sight := r.dir.History.Sight(ctx, history.Line{}, r.dir.Hint.Log); sight.Known && len(sight.Epochs) > 0 {
		if record, ok, _ := r.dir.History.NewestIncrement(ctx, sight.Line().At); ok {
			if inc, err := repository.IncrementOf(record); err == nil {
				last = &inc
			}
		}
	}
	if r.findServer(ctx, seen, last) != nil {
		return err
	}
	if seen.File == nil && last != nil && errors.Is(err, filestorage.ErrNotFileStorage) {
		seen.source = r.openHeadless(ctx, *last)
	}
	if seen.File == nil && last != nil {
		return fault.New(nil, "").Because(err).Remedy("%s\nif Data.fs is lost, and no server runs, recover it: %s",
			fault.NextStep(err), repository.RecoverCommand(r.Repository.String(), r.Data, r.Blobs.Directory))
	}
	if seen.File == nil {
		return err
	}
	return nil
}

// openHeadless opens a Data.fs whose magic may be damaged. The result is zero unless it may be the backed-up file.
func (r *run) openHeadless(ctx context.Context, last repository.Increment) source {
	f, err := durable.Open(r.Data, os.O_RDONLY, 0)
	if err != nil {
		return source{}
	}
	data := filestorage.NewPart(r.observed(ctx, f), r.Data, filestorage.MagicSize)
	magic, err := data.Magic()
	if holds, _ := last.Boundary().Holds(data); err != nil || !holds && magic != "\x00\x00\x00\x00" {
		f.Close()
		return source{}
	}
	src, err := r.identify(f, data)
	src.isHeadless = err == nil
	return src
}

// findServer finds out whether the server writes to Data.fs. If it writes to another file, that file is the database,
// and becomes the source. last may be nil.
func (r *run) findServer(ctx context.Context, seen *observation, last *repository.Increment) (err error) {
	var known filestorage.KnownFile
	if last != nil {
		known = repository.SourceOf(ctx, *last.Entry, r.path)
	}
	if seen.server, err = filestorage.FindServer(ctx, r.live, known); err != nil {
		return err
	}
	if seen.server.Astray {
		r.dir.Findings.KeepAstray(ctx, r.Log, r.live, seen.server)
	}
	if seen.server.File == "" {
		return nil
	}
	f, err := os.Open(seen.server.File) // durable.Open would not follow this link
	if err != nil {
		return err
	}
	seen.file.Close() // it may be nil
	seen.source, err = r.read(ctx, f, r.Data)
	return err
}
