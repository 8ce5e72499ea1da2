package restore

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/node"
	"zodbrepl/restore/stage"
)

func (r *recovery) took(ext filestorage.Extent) {
	r.res.Size, r.res.Transactions = ext.End, ext.Transactions
	r.res.LastTID = ext.Last
	if ext.Last != 0 {
		r.res.LastTime = ext.Last.Time()
	}
}

func (r *recovery) stream(ctx context.Context) error {
	ext, err := r.copyTo(ctx, &streams.Sink{W: r.Stdout}, &filestorage.Index{})
	r.took(ext)
	if err != nil {
		return fault.New(nil, "the data written to standard output is incomplete").
			Because(err).
			Remedy("discard that output")
	}
	return r.bringBlobs(ctx)
}

// file creates or extends the output. A crash leaves, at each point:
//
//	built       <output>.tmp, complete (partial before this point), and the old output; with blobs, those of both.
//	            An old output that is to be kept has its second name, and one that goes back has its mark
//	unindexed   the same, the old output without its index
//	renamed     the new output; its index perhaps as <output>.index.tmp only: FileStorage scans then
//	extended    the extended output, with its older index and without its signature
//	blob moved  the new output and its blobs; some of those that only the old output named, and their list
//
// A crash before "extended" leaves the earlier recovery followed by a part of the appended bytes, which were verified
// before. FileStorage truncates it to whole transactions, and the next recovery resumes from there.
func (r *recovery) file(ctx context.Context) (err error) {
	if err := r.refuseOutput(ctx); err != nil {
		return err
	}
	if err := r.refuseBlobDirectory(); err != nil {
		return err
	}
	if err := r.makeDirectories(); err != nil {
		return err
	}
	r.hadLockFile = !isAbsent(r.Output + ".lock")
	if !r.InPlace {
		var release func() error
		if release, err = lockOutput(r.Output); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, release()) }()
	}
	if r.IfMissing { // a server or another recovery may have had the lock meanwhile
		if vacant, err := isVacant(r.Output); !vacant {
			r.res = RecoverResult{Output: r.Output, Skipped: SkippedExists}
			return err
		}
	}
	if err := r.removeLeftovers(); err != nil {
		return err
	}
	if err := r.write(ctx); err != nil {
		return err
	}
	if err := rollbackMarkOf(r).clear(r.res.Size); err != nil {
		return err
	}
	return r.moveReplaced(ctx)
}

// lockOutput keeps servers from an output until release is called.
func lockOutput(output string) (release func() error, err error) {
	release, err = filestorage.HoldLock(output)
	if locked, ok := errors.AsType[*filestorage.LockedError](err); ok {
		return nil, fault.New(fault.Busy, "a server is running on %s", output).Because(locked).
			Keeping("the output is unchanged").
			Remedy("to keep this Data.fs, recover to another path\nto replace it, stop that server first")
	}
	if err != nil {
		return nil, fault.New(nil, "output %s", output).Because(err).Keeping("nothing was written").
			Remedy("give the path of a Data.fs in a directory that exists and that this user may write to")
	}
	return release, nil
}

func (r *recovery) refuseOutput(ctx context.Context) error {
	if err := durable.MustBeMounted(r.Output); err != nil {
		return err
	}
	fi, err := os.Lstat(r.Output)
	switch {
	case err == nil && fi.Mode()&fs.ModeSymlink != 0:
		target, err := os.Readlink(r.Output)
		return fault.New(nil, "output %s is a symbolic link to %s", r.Output, target).Because(err).
			Keeping("nothing was written").
			Remedy("to write to the file that the link points to, give the path of that file\n" +
				"to put the Data.fs where the link is, remove the link")
	case err == nil && !fi.Mode().IsRegular():
		return fault.New(nil, "output %s is not a regular file", r.Output).
			Keeping("nothing was written").
			Remedy("give the path of the Data.fs to create")
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return err
	}
	if isRepository(r.Source, filepath.Dir(r.Output)) {
		return fault.New(fault.Usage, "output %s is in the repository itself", r.Output).
			Keeping("nothing was written").
			Remedy("recover to another directory")
	}
	st, ok, err := node.ReadState(ctx, r.Output)
	if err != nil || !ok || st.Role == node.Promoted {
		return err
	}
	return fault.New(fault.Refused, "%s is a standby (%s)", r.Output, node.StatePath(r.Output)).
		Keeping("the output is unchanged").
		Remedy("to keep the standby, recover to another path\n" +
			"if this Data.fs is no longer a standby, move the state file away")
}

// isAbsent reports whether a path is known not to exist.
func isAbsent(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// isRepository reports whether a directory is that of a repository.
func isRepository(src backend.Source, dir string) bool {
	one, err1 := os.Stat(repository.DirectoryOf(src))
	other, err2 := os.Stat(dir)
	return err1 == nil && err2 == nil && os.SameFile(one, other)
}

func (r *recovery) build(ctx context.Context) (err error) {
	out, err := stage.Create(r.Output, durable.TempSuffix)
	if err != nil {
		return r.unwritable(err)
	}
	defer out.End(&err)
	index, into := &filestorage.Index{}, &streams.Sink{W: out}
	ext, err := r.copyTo(ctx, into, index)
	if into.Err != nil {
		return r.unwritable(into.Err)
	}
	if err != nil {
		return err
	}
	if err := r.mayWriteDamage(); err != nil {
		return err
	}
	out.Damage = r.inherited()
	if err := out.Finish(index, ext.End); err != nil {
		return r.unwritable(err)
	}
	built := r.Output + durable.TempSuffix
	whole := ext
	// Before the swap, since the next start accepts any Data.fs. A damaged header may hide the last transaction.
	if r.IfMissing && r.header == nil {
		if whole, err = expireCaches(ctx, built, index, ext, r.QueueSize); err != nil {
			return err
		}
	}
	r.sign(built, whole)
	old, err := r.mayReplace(ctx, built, index)
	if err != nil {
		return err
	}
	if err := r.bringBlobs(ctx); err != nil {
		return err
	}
	// The list of an interrupted run may have blobs that no pack has given up.
	r.removesBlobs = old.isSuperseded && isAbsent(r.blobList())
	if err := r.listReplaced(ctx); err != nil {
		return err
	}
	if old.doubt != "" {
		if err := r.keepOld(old.doubt); err != nil {
			return err
		}
	}
	if err := rollbackMarkOf(r).set(ext); err != nil {
		return r.unwritable(err)
	}
	crashpoint.At(ctx, "built")
	if err := out.Swap(ctx); err != nil {
		return r.halfReplaced(err)
	}
	crashpoint.At(ctx, "renamed")
	r.took(ext)
	if err := out.PlaceIndex(); err != nil {
		return r.unindexed(err)
	}
	return nil
}

// halfReplaced returns the error of a failed rename: it is unknown whether the new file got its name.
func (r *recovery) halfReplaced(err error) error {
	return fault.New(nil, "replacing %s", r.Output).Because(err).
		Keeping("the output is either the complete old file or the complete new file, perhaps without its index").
		Remedy("check the disk (permissions, errors), then recover again")
}

// unindexed returns the error of a failed index write. The recovery itself is complete.
func (r *recovery) unindexed(err error) error {
	return fault.New(nil, "%s is recovered, but its index could not be written", r.Output).Because(err).
		Keeping("the Data.fs is complete; without a current index, FileStorage scans the file when it starts").
		Remedy("%s", fault.Run("index", "-f", r.Output))
}

// removeLeftovers removes the temporary files of a killed recovery, which can be as large as the database.
// FileStorage's own scratch file has the same name; it is useless too, because no server runs: the lock is held.
// Other than regular files are not ours. They stay, and are refused when their name is needed.
func (r *recovery) removeLeftovers() error {
	var dead []string
	index := r.Output + ".index"
	for _, path := range []string{r.Output + durable.TempSuffix, stage.IndexTemp(r.Output), index + ".index_tmp"} {
		if fi, err := os.Lstat(path); err == nil && fi.Mode().IsRegular() {
			dead = append(dead, path)
		}
	}
	if err := durable.Remove(dead...); err != nil {
		return r.unwritable(err)
	}
	return nil
}

func (r *recovery) unwritable(err error) error {
	return fault.Unwritable(r.Output, err, "recover again").Keeping("the old output is unchanged")
}
