package auditstate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/sys/durable"
)

const (
	usedExt = ".zodbrepl-copies"
	// usedMark is an extended attribute of a repository's directory. It outlasts the files in it, and a container.
	usedMark = "user.zodbrepl.used"
)

// usedMu is held while a record changes: a live backup ships to its targets at the same time.
var usedMu sync.Mutex

func mayWrite(dir string) error {
	return unix.Faccessat(unix.AT_FDCWD, dir, unix.W_OK, unix.AT_EACCESS)
}

func (u Used) isBesideData() bool { return mayWrite(filepath.Dir(u.Data)) == nil }

// file returns where this user keeps the record: beside Data.fs, or else in the state directory, which has one for
// each repository; "": nowhere.
func (u Used) file(repo backend.Dir) string {
	if u.isBesideData() {
		return u.Data + usedExt
	}
	state := os.Getenv("XDG_STATE_HOME")
	if !filepath.IsAbs(state) {
		state = filepath.Join(os.Getenv("HOME"), ".local", "state")
	}
	if state = filepath.Join(state, "zodbrepl"); repo == "" || !filepath.IsAbs(state) {
		return ""
	}
	existing := state
	for errors.Is(mayWrite(existing), fs.ErrNotExist) {
		existing = filepath.Dir(existing)
	}
	if mayWrite(existing) != nil {
		return ""
	}
	return fmt.Sprintf("%s/%.40s-%s%s", state, filepath.Base(repo.String()), hashOf(repo.String()), usedExt)
}

// CanRecord reports whether this user has a place for the record.
func (u Used) CanRecord(repo backend.Dir) bool { return u.file(repo) != "" }

// read returns this user's record, with the copies that another user has recorded beside Data.fs.
func (u Used) read(ctx context.Context, repo backend.Dir) (usedCopies, error) {
	beside, unread := u.readFile(ctx, u.Data+usedExt)
	file := u.file(repo)
	if file == "" || file == u.Data+usedExt {
		return beside, unread
	}
	all, err := u.readFile(ctx, file)
	if errors.Is(err, fs.ErrNotExist) {
		return beside, unread
	}
	union := func(others, own []string) []string {
		return append(slices.DeleteFunc(others, func(h string) bool { return slices.Contains(own, h) }), own...)
	}
	all.Repositories, all.Targets = union(beside.Repositories, all.Repositories), union(beside.Targets, all.Targets)
	return all, err
}

// readFile ignores the record of another host, whose paths name other disks.
func (u Used) readFile(ctx context.Context, file string) (all usedCopies, _ error) {
	b, err := durable.ReadFile(file, 1<<20)
	if err == nil {
		err = json.Unmarshal(b, &all)
	}
	if by := u.by(ctx); err == nil && all.Host != by.Host && all.Inode != by.Inode {
		return usedCopies{}, fs.ErrNotExist
	}
	return all, err
}

// change replaces the record if edit returns true, and reports whether it is current. That must fail no backup;
// Lacks shows a failure.
func (u Used) change(ctx context.Context, repo backend.Dir, edit func(all *usedCopies, unread error) bool) bool {
	usedMu.Lock()
	defer usedMu.Unlock()
	all, err := u.read(ctx, repo)
	if !edit(&all, err) {
		return true
	}
	all.usedBy = u.by(ctx)
	b, _ := json.Marshal(all) // it has only plain values
	file := u.file(repo)
	return file != "" && os.MkdirAll(filepath.Dir(file), 0o700) == nil &&
		durable.WriteQuietly(file, u.Data, append(b, '\n')) == nil
}

// mark does nothing on a file system without extended attributes.
func mark(repo backend.Dir) {
	_ = unix.Setxattr(repo.String(), usedMark, []byte("1"), unix.XATTR_CREATE)
}

func isMarked(repo backend.Dir) bool {
	_, err := unix.Getxattr(repo.String(), usedMark, nil)
	return err == nil
}
