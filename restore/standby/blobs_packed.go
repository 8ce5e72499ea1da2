package standby

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/diff"
	"zodbrepl/restore/node"
	"zodbrepl/restore/surplus"
)

// packedExt and a Unix time are the extension of a list of blobs that a pack may have removed at that time.
const packedExt = ".zodbrepl-packed-"

// retiredBlobs lists the blobs that a pack of the master has removed, and removes them after the grace period. Its
// methods get the open Data.fs and its state, and change neither.
type retiredBlobs struct {
	data     string // path of Data.fs
	src      backend.Place
	grace    time.Duration
	disk     *blobDisk
	observer Observer
	logger   *slog.Logger
	now      func() time.Time

	checked time.Time // when removeRetired last read the lists
}

// add lists the blobs that only the Data.fs names that a full is about to replace. They stay for the grace
// period: who still reads the old file needs them, and a pack may have been a mistake.
//
// What Data.fs names when the period ends is not removed, so a list whose full was never swapped in does no harm.
func (r *retiredBlobs) add(ctx context.Context, file *filestorage.File, st node.State,
	full repository.Increment) error {
	if st.Blobs == nil || st.Applied.Position == 0 {
		return nil
	}
	present := r.present(ctx, st.Blobs.Directory)
	old, err := incremental.FindBlobs(ctx, file, filestorage.MagicSize, st.Applied.Position, present)
	if err != nil {
		return err
	}
	r.checked = time.Time{}
	return Retire(r.data, r.now(), blob.Without(old, repository.Blobs(ctx, r.src, full)))
}

// present returns the evidence of the blob directory for add. A directory that hangs or is not mounted does
// not hold up the full backup: its blobs are not listed then, and so stay.
func (r *retiredBlobs) present(ctx context.Context, dir string) blob.Evidence {
	in, failed := blob.InDirectory(dir), false
	return func(id blob.ID) (bool, error) {
		if failed {
			return false, nil
		}
		has := false
		err := r.disk.ask(ctx, dir, blobAnswer, nil, func() (err error) {
			has, err = in(id)
			return err
		})
		if failed = err != nil; failed && ctx.Err() == nil {
			r.logger.Warn("cannot determine the blobs that the master's pack has removed: they stay", "data", r.data,
				"directory", dir, "err", err)
		}
		return !failed && has, ctx.Err()
	}
}

// Retire lets watch remove blobs when its grace period after a time has ended, except those that Data.fs names then.
func Retire(data string, at time.Time, blobs iter.Seq2[blob.Blob, error]) error {
	name, err := freeListName(data, at)
	if err != nil {
		return err
	}
	count := int64(0)
	err = durable.Write(name, data, func(w io.Writer) error {
		list := blob.NewWriter(w)
		for b, err := range blobs {
			if err == nil {
				err = list.Write(b)
			}
			if err != nil {
				return err
			}
		}
		count = list.Count
		return list.Close()
	})
	if err == nil && count == 0 {
		err = durable.Remove(name)
	}
	return err
}

// freeListName returns the name for the first second from at on that has no list. The caller holds the lock of
// Data.fs.
func freeListName(data string, at time.Time) (string, error) {
	for second := at.Unix(); ; second++ {
		name := fmt.Sprint(data, packedExt, second)
		if _, err := os.Lstat(name); errors.Is(err, fs.ErrNotExist) {
			return name, nil
		} else if err != nil {
			return "", err
		}
	}
}

// removeRetired removes the blobs whose grace period has ended, except those that Data.fs names. Their list goes last,
// so that the next run continues where one has died. It looks once an hour.
func (r *retiredBlobs) removeRetired(ctx context.Context, file *filestorage.File, st node.State) error {
	if st.Blobs == nil || st.Applied.Position == 0 || r.now().Sub(r.checked).Abs() < time.Hour {
		return nil
	}
	r.checked = r.now()
	dir, err := durable.OpenDir(filepath.Dir(r.data))
	if err != nil {
		return err
	}
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return err
	}
	for _, name := range names {
		at, ok := strings.CutPrefix(name, filepath.Base(r.data)+packedExt)
		if ok && strings.HasSuffix(at, ".tmp") { // of a watch that died: no other list gets its name
			if err := durable.Remove(filepath.Join(filepath.Dir(r.data), name)); err != nil {
				return err
			}
			continue
		}
		since, err := strconv.ParseInt(at, 10, 64)
		if !ok || err != nil || r.now().Before(time.Unix(since, 0).Add(r.grace)) {
			continue
		}
		findings := finding.Open(ctx, "", r.src)
		if _, isDamaged := findings.Get(finding.DamagedRepository); isDamaged || findings.Err() != nil {
			r.logger.Info("keeping the blobs that the master's pack has removed, since the repository may be damaged",
				"data", r.data, "repository", r.src)
			return findings.Err() // an older recovery point may need one, and have no other copy
		}
		if err := r.removeListed(ctx, file, st, filepath.Join(filepath.Dir(r.data), name)); err != nil {
			return err
		}
	}
	return nil
}

// removeListed releases the blobs of a list that Data.fs does not name. A saved Data.fs may name them:
// they get a second name beside it first. Where that cannot be, they stay, and are listed anew.
func (r *retiredBlobs) removeListed(ctx context.Context, own *filestorage.File, st node.State, path string) error {
	named, err := incremental.FindBlobs(ctx, own, filestorage.MagicSize, st.Applied.Position,
		repository.InList(readList(path)))
	if err != nil {
		return err
	}
	gone := blob.Without(readList(path), named)
	var stay []iter.Seq2[blob.Blob, error]
	saved, err := diff.Saved(r.data)
	if err != nil {
		return err
	}
	for _, file := range saved {
		theirs, err := r.namedBySaved(ctx, file, gone)
		if err != nil {
			return err
		}
		if !onOneDisk(filepath.Dir(file), st.Blobs.Directory) {
			stay = append(stay, theirs)
		} else if _, err := surplus.KeepBlobs(ctx, st.Blobs.Directory, file, theirs); err != nil {
			return err
		}
	}
	staying := blob.Merge(stay...)
	needed, isDone, err := r.release(ctx, st, blob.Without(gone, staying))
	if !isDone {
		return err
	}
	if len(stay)+len(needed) > 0 {
		if err := Retire(r.data, r.now(), blob.Merge(staying, blob.Each(needed))); err != nil {
			return err
		}
	}
	return durable.Remove(path)
}

// readList yields the blobs of a list that Retire has written.
func readList(path string) iter.Seq2[blob.Blob, error] {
	return func(yield func(blob.Blob, error) bool) {
		f, err := durable.Open(path, os.O_RDONLY, 0)
		if err != nil {
			yield(blob.Blob{}, err)
			return
		}
		defer f.Close()
		for b, err := range blob.Read(f) {
			if err != nil {
				err = fmt.Errorf("%s: %w", path, err)
			}
			if !yield(b, err) {
				return
			}
		}
	}
}

// namedBySaved returns those of a list that a saved Data.fs names: all of them when it cannot be read.
func (r *retiredBlobs) namedBySaved(ctx context.Context, file string, list iter.Seq2[blob.Blob, error]) (
	iter.Seq2[blob.Blob, error], error) {
	f, _, closer, err := diff.OpenData(file)
	level := slog.LevelWarn // rejoin has reported a torn end
	var named iter.Seq2[blob.Blob, error]
	if err == nil {
		defer closer.Close()
		var ext filestorage.Extent
		if ext, err = f.LastCommit(ctx); err == nil && ext.InFlight > 0 {
			level, err = slog.LevelInfo, fmt.Errorf("the bytes after position %d are no commit", ext.End)
		} else if err == nil {
			named, err = incremental.FindBlobs(ctx, f, f.First(), ext.End, repository.InList(list))
		}
	}
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case err != nil:
		r.logger.Log(ctx, level, "a saved Data.fs cannot be read: keeping every blob that it may refer to",
			"data", r.data, "saved", file, "err", err)
		return list, nil
	}
	return blob.Without(list, blob.Without(list, named)), nil // what both have
}

// onOneDisk reports whether two directories are on one file system.
func onOneDisk(a, b string) bool {
	one, err := os.Stat(a)
	other, oerr := os.Stat(b)
	return err == nil && oerr == nil && one.Sys().(*syscall.Stat_t).Dev == other.Sys().(*syscall.Stat_t).Dev
}
