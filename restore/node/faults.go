package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
)

// Unreadable returns the failure to read a source, with a remedy: that of err when it has one. Its condition is
// ConditionNoSource.
func Unreadable(err error) error {
	if fault.Next(err) == "" {
		err = fault.New(nil, "the source cannot be read").Because(err).Keeping("Data.fs is unchanged").
			Remedy("check the mount, connection and permissions of the repository; a running watch retries by itself")
	}
	return &conditionError{ConditionNoSource, err}
}

// NoBlobDirectory returns the refusal to bring blobs to a directory that is not the one that a watch has filled, or
// that cannot be read. Its condition is conditionBlobs. A watch waits.
func NoBlobDirectory(dir string, err error) error {
	return &conditionError{conditionBlobs, fault.New(nil, "%s is not the blob directory that watch has filled", dir).
		Because(err).Keeping("no blob was copied, and no transaction with a new blob was applied").
		Remedy("if the blob directory is not mounted, mount it; watch then continues by itself\n"+
			"if another directory has replaced it, let watch copy the missing blobs: "+
			"run watch --once with --no-blobs, then watch with --blobs %s", dir)}
}

// NoMaster returns the refusal while a promotion has closed the epoch and has not begun the next one. A watch waits.
func NoMaster(err error) error { return &conditionError{ConditionNoMaster, err} }

// SteppedAside returns the refusal of a command that gives way to a promotion of the Data.fs at the path data.
func SteppedAside(data string) error {
	return fault.New(fault.Refused, "%s is being promoted", data).
		Keeping("nothing more was applied").Remedy("see %s", fault.Run("status", "--data", data))
}

// LockRefusal returns the refusal for an error of filestorage.AcquireLock. It names the process that holds the lock.
func LockRefusal(ctx context.Context, data string, err error) error {
	var locked *filestorage.LockedError
	if !errors.As(err, &locked) {
		e := fault.New(nil, "cannot create the lock of %s", data).Because(err).Keeping("nothing was changed")
		if errors.Is(err, fs.ErrNotExist) {
			e.Remedy("mount the directory %s, or on a new host create it for the user of ZEO", filepath.Dir(data))
		}
		return e
	}
	e := fault.New(fault.Refused, "%s is in use by %s (a ZEO server, a watch or another run)", data, locked.Holder()).
		Because(err).Keeping("nothing was changed")
	if st, _, _ := ReadState(ctx, data); st.Role == Standby {
		return e.Remedy("identify the process: %s\nif it is ZEO, stop it: this host is a standby\n"+
			"if it is watch, start no second one; only rejoin and repair pause that of the service, so otherwise "+
			"stop watch first", locked.Find())
	}
	return e.Remedy("unless this host is the current master, stop that process, and try again (to identify it: %s)",
		locked.Find())
}

// Diverged returns the divergence of the Data.fs at the path data from its state. how completes the sentence
// "Data.fs does not match its state file:".
func Diverged(data string, st State, how string) error {
	e := fault.New(fault.Diverged, "%s does not match its state file: %s", data, how).Keeping("Data.fs is unchanged")
	if _, err := os.Lstat(data); errors.Is(err, fs.ErrNotExist) {
		e.Keeping("nothing was changed")
		return e.Remedy("if the disk of Data.fs is not mounted, mount it, and try again\n"+
			"if the file is lost, reset this standby with rejoin, then start watch, which builds it again: %s",
			fault.Run("rejoin", "--data", data, "--from", cmp.Or(st.Source, "REPOSITORY")))
	}
	return e.
		Remedy("stop any ZEO server here, then rejoin, which saves and lists the transactions made here, and "+
			"makes this host a standby again: %s\n"+
			"if the master is lost, rejoin and then promote\n"+
			"only if the master is lost, and you prefer the commits made here to its later ones: %s",
			fault.Run("rejoin", "--data", data, "--from", cmp.Or(st.Source, "REPOSITORY")),
			fault.Run("promote", "--no-drain", "--data", data))
}

// Altered returns the divergence of a Data.fs that has other bytes before the position of its state.
func Altered(data string, st State) error {
	err := Diverged(data, st, fmt.Sprintf("its bytes before position %d are not those that were applied",
		st.Applied.Position))
	return fault.New(nil, "").Because(err).Remedy("if no server has written to it, it is damaged; unless the service "+
		"runs it, stop watch; then: %s\n%s", fault.Run("repair", "-f", data, "-r", cmp.Or(st.Source, "REPOSITORY")),
		fault.NextStep(err))
}

// TimeText returns the time of a tid as messages have it.
func TimeText(t filestorage.TID) string { return fault.Time(t.Time()) }
