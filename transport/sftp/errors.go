package sftp

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/pkg/sftp"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/internal/text/units"
	"zodbrepl/transport/ssh"
)

const putResumes = "the increments there are unchanged; the partly sent file will be resumed"

// unreadable is a directory or file that the account may not read.
func unreadable(name string, cause error) error {
	return fault.New(nil, "%s cannot be read", name).Because(cause).Keeping("nothing was changed").
		Remedy("give the SSH account permission to read it")
}

func notExist(op, path string) error { return &fs.PathError{Op: op, Path: path, Err: fs.ErrNotExist} }

// explainDir is explain for errors of the directory as a whole.
func (t *Target) explainDir(err error) error {
	switch {
	case errors.As(err, new(*fault.Error)):
		return err
	case errors.Is(err, fs.ErrNotExist):
		return fault.New(fault.Absent, "%s does not exist", t).Keeping("nothing was created").
			Remedy("if the directory should exist: check the path (an account in a chroot sees its own /)%s",
				fault.IfNewDirectory(t.String(), t.remote.Path, "if it is new: create it on that host"))
	case errors.Is(err, fs.ErrPermission):
		return unreadable(t.String(), err)
	}
	return t.explain(context.Background(), err)
}

// explainRead is explain for errors of reading a file.
func (t *Target) explainRead(ctx context.Context, name string, err error) error {
	if errors.Is(err, fs.ErrPermission) && !errors.As(err, new(*fault.Error)) {
		return unreadable(t.url(name), err)
	}
	if line, ok := errors.AsType[*ssh.LineError](err); ok {
		err = &ssh.LineError{Err: fmt.Errorf("reading %s: %w", name, line.Err)}
	}
	return t.explain(ctx, err)
}

// explain names the target in an error, and the remedy.
func (t *Target) explain(ctx context.Context, err error) error {
	var line *ssh.LineError
	switch {
	case err == nil, errors.As(err, new(*fault.Error)), errors.As(err, new(*contentError)),
		errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return err
	case errors.As(err, &line):
		return fault.New(fault.Unreachable, "%s cannot be reached", t).Because(line.Err).Keeping(putResumes).
			Remedy("check that the host is up and can be reached")
	case errors.Is(err, fs.ErrPermission):
		return fault.New(nil, "%s cannot be written", t).Because(err).
			Remedy("give the SSH account permission to write there; a read-only account is enough only for " +
				"reading (watch --from)")
	case errors.As(err, new(*sftp.StatusError)):
		return t.explainFailure(ctx, err)
	}
	return fmt.Errorf("target %s: %w", t, err)
}

// explainFailure finds the reason when a server reports only a failure: a full disk, most likely.
func (t *Target) explainFailure(ctx context.Context, cause error) error {
	e := fault.New(nil, "%s", t).Because(cause)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), t.options.Timing.Handshake)
	defer cancel()
	disk := diskspace.Unknown()
	if s, err := t.session(ctx); err == nil {
		disk, _ = s.disk(ctx, t.remote.Path) // it stays unknown
	}
	switch {
	case disk.IsReadOnly:
		return fault.New(nil, "target %s cannot be written: its file system is mounted read-only", t).Because(cause).
			Remedy("mount that file system read-write on the server")
	case disk.Lacks(16*packet) || disk.Files == 0:
		return fault.New(nil, "target %s is full", t).Because(cause).Keeping(putResumes).
			Remedy("%s", fault.FreeSpace(t))
	case !disk.IsKnown():
		return e.Remedy("the server gives no reason; check whether the disk there is full, a quota used up, or the "+
			"mount read-only%s", fault.OrPrune(t))
	}
	return e.Remedy("the disk there has %s free; check the quota and the log of the server%s",
		units.Bytes(disk.Free), fault.OrPrune(t))
}
