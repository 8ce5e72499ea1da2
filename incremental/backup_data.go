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
	"zodbrepl/internal/clock"
	"zodbrepl/internal/crashpoint"
	"zodbrepl/internal/durable"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/gentle"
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

// Between the two renames of a pack there is no Data.fs.
const (
	packPause = 20 * time.Millisecond
	packTries = 100
)

// openLive opens a Data.fs, and waits while a pack exchanges it.
func openLive(ctx context.Context, path string, moved func()) (f *os.File, data *filestorage.File, err error) {
	for range packTries {
		f, err = durable.Open(path, os.O_RDONLY, 0)
		if !errors.Is(err, fs.ErrNotExist) || !exists(path+".old") {
			break
		}
		if err := clock.Sleep(ctx, packPause); err != nil {
			return nil, nil, err
		}
	}
	if err != nil {
		return nil, nil, fault.New(nil, "Data.fs cannot be read").Because(err).
			Keeping("nothing was written to the repository").
			Remedy("check the path given with --data and the permissions of this user")
	}
	data, err = readLive(ctx, f, path, moved)
	return f, data, err
}

// readLive returns an open file as the Data.fs of that name. It closes the file if that fails.
func readLive(ctx context.Context, f *os.File, name string, moved func()) (*filestorage.File, error) {
	data, err := filestorage.NewFile(observed(ctx, f, moved), name)
	if err != nil {
		f.Close()
	}
	return data, err
}

func observed(ctx context.Context, f *os.File, moved func()) filestorage.Reader {
	return observedReader{crashpoint.Wrap[filestorage.Reader](ctx, gentle.Open(f)), moved}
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

func (b *backup) openData(ctx context.Context) (err error) {
	if b.file, b.data, err = openLive(ctx, b.Data, b.Moved); err != nil {
		return err
	}
	return b.identify()
}

// identify records which file is open. It closes the file if that fails.
func (b *backup) identify() error {
	var st unix.Stat_t
	if err := unix.Fstat(int(b.file.Fd()), &st); err != nil {
		b.file.Close()
		return fmt.Errorf("%s: %w", b.Data, err)
	}
	b.src.Device, b.src.Inode = uint64(st.Dev), st.Ino
	return nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func (b *backup) unreadable(err error) error {
	if err == nil {
		return nil
	}
	var corrupt *filestorage.CorruptError
	var shrunk *filestorage.ShrunkError
	e := fault.New(nil, "backup of %s", b.Data).Because(err).Keeping("the repository is unchanged")
	switch {
	case errors.As(err, &corrupt):
		return e.Remedy("inspect Data.fs: %s; every backup so far can still be recovered\n"+
			"if the damaged bytes are backed up, stop the ZEO server and restore them: %s\n"+
			"to back it up as it is, in a new chain: %s",
			fault.Run("check-fs", "-f", b.Data), fault.Run("repair", "-f", b.Data, "-r", b.Repository),
			fault.Run("backup", "--replaced"))
	case errors.As(err, &shrunk):
		return e.Remedy("find out which program truncated Data.fs during the backup; the next backup reads the file " +
			"again")
	}
	return e
}
