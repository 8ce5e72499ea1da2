package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/node"
)

// dataFile is the local Data.fs and its lock. It never reads the log of a repository.
type dataFile struct {
	path     string
	state    *stateFile // claims the position at which the file ends
	observer Observer
	logger   *slog.Logger

	lock    *filestorage.Lock
	osf     *os.File          // nil when there is no Data.fs yet
	file    *filestorage.File // reads osf; a full backup replaces both
	found   int64             // bytes of a Data.fs that is a part of a full backup, while nothing is applied
	ownTail bool              // the bytes after the applied position were committed here, as by a master, and stay
}

// acquireLock takes ZODB's lock of Data.fs, until close.
func (d *dataFile) acquireLock(ctx context.Context) (err error) {
	d.lock, err = filestorage.AcquireLock(d.path)
	if err != nil {
		return node.LockRefusal(ctx, d.path, err)
	}
	return nil
}

// openFile opens Data.fs for writing, perhaps anew, when it is there.
func (d *dataFile) openFile() error {
	d.closeFile()
	f, err := durable.Open(d.path, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	fi, err := f.Stat()
	var file *filestorage.File
	if err == nil && fi.Size() > 0 { // for FileStorage an empty file is a new one
		file, err = filestorage.NewFile(observedFile{filestorage.OSFile{File: f}, d.observer}, d.path)
	}
	if err != nil || file == nil {
		f.Close()
		return err
	}
	d.osf = f
	d.file = file
	return nil
}

func (d *dataFile) closeFile() {
	if d.osf != nil {
		d.osf.Close()
		d.osf = nil
		d.file = nil
	}
}

// close releases the lock; the index should be saved before. A second call does nothing.
func (d *dataFile) close() error {
	d.closeFile()
	lock := d.lock
	d.lock = nil
	if lock == nil {
		return nil
	}
	return lock.Release()
}

// unchanged refuses a Data.fs to which another process has written. It reads at most 64 KiB, before each replay.
func (d *dataFile) unchanged() error {
	onDisk, err := os.Stat(d.path)
	if d.osf == nil {
		if err == nil && onDisk.Size() > 0 {
			return d.state.diverged("it was missing or empty, and another process has created it since")
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}
	if errors.Is(err, fs.ErrNotExist) {
		return d.state.diverged("it is gone")
	}
	if err != nil {
		return err
	}
	fi, err := d.osf.Stat()
	if err != nil {
		return err
	}
	if !os.SameFile(fi, onDisk) {
		return d.state.diverged("it was replaced by another file")
	}
	position := cmp.Or(d.state.current.Applied.Position, d.found)
	if fi.Size() > position && !d.ownTail {
		return d.state.diverged(fmt.Sprintf("it has %d bytes, not %d: another process wrote to it", fi.Size(),
			position))
	}
	if d.state.current.Applied.Position == 0 && fi.Size() == position {
		return nil
	}
	return comparison{data: d.path, state: d.state.current, file: d.file}.diverges(fi.Size())
}

// hasNoMoreThan refuses a Data.fs for which a journal has brought more than that host had which an entry promoted.
func (d *dataFile) hasNoMoreThan(promoted *history.Entry) error {
	at := promoted.Promotion.Boundary.Position
	if d.ownTail || d.state.current.Applied.Position <= at {
		return nil
	}
	return d.state.diverged(fmt.Sprintf("it has transactions from a journal after position %d, which %s did not "+
		"have when it was promoted", at, promoted.Host))
}

// write appends the bytes of a verified step to Data.fs, durably.
func (d *dataFile) write(ctx context.Context, st step) (err error) {
	at := d.state.current.Applied.Position
	out := &streams.Sink{W: crashpoint.Writer(ctx, "writing", io.NewOffsetWriter(d.osf, at))}
	if st.spool == nil {
		err = st.last.Raw(ctx, &overlap{left: st.here, rest: out})
	} else {
		_, err = out.Write(st.spool)
	}
	switch {
	case out.Err != nil:
		return d.state.unwritable(out.Err)
	case err != nil: // it was good when it was read first
		return st.last.blame(ctx, err)
	}
	if err := d.osf.Sync(); err != nil {
		return d.state.unwritable(err)
	}
	holds, err := st.last.Holds(d.file)
	if err == nil && !holds {
		err = errors.New("the written bytes cannot be read back")
	}
	if err != nil {
		return d.state.unwritable(err)
	}
	return nil
}

// cut ends Data.fs at the position that the state claims, durably, and drops the intent.
func (d *dataFile) cut() error {
	if err := d.osf.Truncate(d.state.current.Applied.Position); err != nil {
		return d.state.unwritable(err)
	}
	if err := d.osf.Sync(); err != nil {
		return d.state.unwritable(err)
	}
	st := d.state.current
	st.Next = nil
	st.NextTIDs = nil
	return d.state.write(st)
}

// keepTail saves the bytes after a position, before they are cut off. After a crash they are saved once more.
func (d *dataFile) keepTail(from int64) error {
	kept, err := durable.KeepTail(d.osf, d.path, from)
	if err != nil {
		return d.state.unwritable(err)
	}
	d.logger.Warn("the end of Data.fs is saved before it is truncated: it may have transactions that are not in "+
		"the repository", "data", d.path, "saved", kept)
	return nil
}

// keepSound keeps a Data.fs that a damaged full backup is about to replace: it may have the last good copy of those
// records. One that is known to be damaged itself is not kept, so further packs do not fill the disk.
func (d *dataFile) keepSound(ctx context.Context) error {
	if _, isDamaged := finding.Open(ctx, d.path, nil).Get(finding.AlteredData); isDamaged || d.file == nil {
		return nil
	}
	kept, err := durable.KeepReplaced(d.path)
	if err == nil {
		d.logger.Warn("the old Data.fs is kept under another name", "file", kept,
			"reason", "the full backup that replaces it has damaged records",
			"next", "remove that file after the repair")
	}
	return err
}

// rejoin returns the command that makes this node a standby of a repository.
func (d *dataFile) rejoin(from any) fault.Command {
	return fault.Run("rejoin", "--data", d.path, "--from", from)
}
