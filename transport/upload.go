package transport

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// uploader copies files to a target under temporary names, and renames them into place. Calls of put may overlap with
// each other, but not with countBatch.
type uploader struct {
	route    route
	progress *progressMeter

	begun         int   // entries whose files this run has sent
	sent, resumed int64 // see TargetResult
}

// count adds the bytes of a file to the totals, after put has returned.
func (u *uploader) count(f *file) {
	u.sent += f.sent
	u.resumed += f.resumed
}

// countBatch counts the files of each entry of a batch.
func (u *uploader) countBatch(files [][]*file) {
	u.begun += len(files)
	for _, f := range slices.Concat(files...) {
		u.count(f)
	}
}

// put brings a file to the target under its temporary name, unless it is there: a run that died may have left the
// files of two batches.
func (u *uploader) put(ctx context.Context, f *file, alone bool) (err error) {
	if f.entry != nil {
		_, err = u.route.target.Put(ctx, f.temp, bytes.NewReader(f.entry), int64(len(f.entry)), nil)
		return err
	}
	if u.begun < 2*batchEntries && !f.replaces {
		f.ours, _, err = u.has(ctx, f)
		if err != nil {
			return err
		}
		if f.ours {
			f.resumed = f.size
			return u.route.target.Remove(ctx, f.temp)
		}
	}
	opened, err := f.open(ctx)
	if err != nil {
		return fault.New(errUnsendable, "").Because(cmp.Or(f.check(ctx, u.route.repo), err)) // that has a next step
	}
	defer opened.Close()
	content, err := streams.NewStableFile(opened)
	if err != nil {
		return err
	}
	var progress backend.Progress
	if alone && f.size > 0 {
		progress = func(done, total int64) { u.progress.report(f.name, done, total) }
	}
	sent, err := u.putChecking(ctx, f, content, progress)
	if f.size > 0 {
		f.sent = sent
		if err == nil {
			f.resumed = max(0, f.size-sent) // after a broken connection, some bytes may have been sent twice
		}
	}
	return err
}

// checksDuringUpload reports whether a file is verified while it is sent, and not before. A bucket shows nothing
// before Publish. A crash may leave parts of a corrupt file, but only parts that match the content are resumed.
func (u *uploader) checksDuringUpload(ctx context.Context, f *file) bool {
	if f.size <= batchBytes || !u.route.storesObjects() {
		return false
	}
	facts, err := u.route.repo.Facts(ctx, f.name)
	return err == nil && facts.Size == f.size // otherwise the check reports what is wrong
}

// putChecking is Put of the target, and fails with errUnsendable if the content is not that of the file.
func (u *uploader) putChecking(ctx context.Context, f *file, content *streams.StableFile,
	progress backend.Progress) (sent int64, err error) {
	if !u.checksDuringUpload(ctx, f) {
		if err := f.check(ctx, openedFile{u.route.repo, content}); err != nil {
			return 0, fault.New(errUnsendable, "").Because(err)
		}
		return u.route.target.Put(ctx, f.temp, content, content.Size(), progress)
	}
	sending, cancel := context.WithCancel(ctx)
	defer cancel()
	checked := inBackground(func() error {
		err := f.check(sending, openedFile{u.route.repo, content})
		if err != nil && sending.Err() == nil {
			err = fault.New(errUnsendable, "").Because(err)
			cancel()
		}
		return err
	})
	if sent, err = u.route.target.Put(sending, f.temp, content, content.Size(), progress); err != nil {
		cancel()
	}
	problem := checked()
	if errors.Is(problem, errUnsendable) {
		_ = u.route.target.Remove(ctx, f.temp) // at worst, an unfinished upload remains
		return sent, problem
	}
	return sent, cmp.Or(err, problem)
}

// openedFile makes a check read the file that is being sent, even if a repair has given its name to another one.
type openedFile struct {
	backend.Dir
	content *streams.StableFile
}

func (o openedFile) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	return o.content.Open(ctx, name)
}

// publish renames a file that was sent into place. If a file with other content has the name, nothing is renamed, and
// other describes the difference.
func (u *uploader) publish(ctx context.Context, f *file) (other, err error) {
	rename := func() error { return u.route.target.Publish(ctx, f.temp, f.name) }
	if f.replaces {
		rename = func() error { return u.replacePatch(ctx, f) }
	}
	for !f.ours {
		err := backend.Resending(rename, func() error {
			f.sent = 0
			err := u.put(ctx, f, false)
			u.sent += f.sent
			return err
		})
		if f.replaces || !errors.Is(err, backend.ErrExists) && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		ours, other, herr := u.has(ctx, f)
		switch {
		case herr != nil:
			return nil, herr
		case ours:
			return nil, u.route.target.Remove(ctx, f.temp)
		case other != nil:
			return other, nil
		case errors.Is(err, fs.ErrNotExist):
			return nil, fault.New(nil, "another program removed %s from the target before the file was complete",
				f.name).Because(err).Keeping("this repository and the increments in the target are unchanged").
				Remedy("find the program that removes files from the target")
		}
	}
	return nil, nil
}

// replacePatch renames the whole file over a patch that has no entry yet.
func (u *uploader) replacePatch(ctx context.Context, f *file) error {
	err := u.route.target.Replace(ctx, f.name)
	if errors.Is(err, fs.ErrPermission) {
		return fault.New(errUnsendable, "an earlier shipment has left %s as a patch, and it cannot be replaced by "+
			"the whole file", f.name).Because(err).
			Remedy("make a full backup, which gets another name: %s; then ship again", fault.Run("backup", "--full"))
	}
	return err
}

// has reports whether the target has a file with its content. other says what else has the name, nil for nothing.
func (u *uploader) has(ctx context.Context, f *file) (ours bool, other, err error) {
	err = streams.TryOpen(ctx, u.route.target, f.name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil, nil
	}
	if sealed, ok := errors.AsType[*backend.SealedError](err); ok {
		err = u.checkSealed(ctx, f, sealed)
	} else if err == nil {
		err = f.check(ctx, u.route.target)
	}
	if errors.Is(err, fault.Corrupt) {
		return false, err, nil
	}
	return err == nil, nil, err
}

// checkSealed is file.check for a file that the key cannot decrypt.
func (u *uploader) checkSealed(ctx context.Context, f *file, sealed *backend.SealedError) error {
	facts, err := u.route.target.Facts(ctx, f.name)
	if _, sum := backend.FinalName(f.temp); err == nil && (!sealed.Is(sum) || facts.Size != f.size) {
		return fault.New(fault.Corrupt, "%s has other content", backend.PathOf(u.route.target, f.name))
	}
	return err
}
