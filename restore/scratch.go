package restore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

// MakeScratch makes a directory for the files of a command in parent, where only this user can read them. remove
// removes it. A process that dies leaves it, without the lock that it holds, and the next call removes it.
func MakeScratch(parent, command string) (dir string, remove func() error, err error) {
	dir = filepath.Join(parent, fmt.Sprintf("zodbrepl-%s-%d", command, os.Geteuid()))
	busy := fault.New(fault.Busy, "another zodbrepl %s is running in %s", command, dir).
		Remedy("wait until that run has finished\notherwise give another directory: --scratch DIR")
	if old, err := lockDir(dir); err == nil {
		err = os.RemoveAll(dir)
		old.Close()
		if err != nil {
			return "", nil, unusableScratch(dir, err)
		}
	} else if errors.Is(err, unix.EWOULDBLOCK) {
		return "", nil, busy
	} else if !errors.Is(err, fs.ErrNotExist) {
		return "", nil, unusableScratch(dir, err)
	}
	made, err := durable.MakeDir(dir)
	if err != nil {
		return "", nil, unusableScratch(dir, err)
	}
	made.Close()
	lock, err := lockDir(dir) // unless another drill has taken it for one that was left
	if err != nil {
		return "", nil, busy
	}
	return dir, func() error { return errors.Join(removeTree(dir), lock.Close()) }, nil
}

// removalJobs is how many directories are removed at once. Each removal waits for the disk most of the time.
const removalJobs = 16

// removeTree is os.RemoveAll for a tree of many small directories, such as a blob directory.
func removeTree(dir string) error {
	slots := make(chan struct{}, removalJobs)
	var remove func(dir string) error
	remove = func(dir string) error {
		entries, _ := os.ReadDir(dir) // RemoveAll reports what is wrong
		var below sync.WaitGroup
		for _, e := range entries {
			if !e.IsDir() {
				continue
			}
			select {
			case slots <- struct{}{}:
				below.Go(func() {
					_ = remove(filepath.Join(dir, e.Name()))
					<-slots
				})
			default:
				_ = remove(filepath.Join(dir, e.Name()))
			}
		}
		below.Wait()
		return os.RemoveAll(dir)
	}
	return remove(dir)
}

func unusableScratch(dir string, err error) *fault.Error {
	return fault.New(nil, "the scratch directory %s", dir).Because(err).
		Remedy("give a directory that has free space and that this user may write to: --scratch DIR")
}

// lockDir opens a directory and takes its lock, which ends with the process.
func lockDir(path string) (*os.File, error) {
	parent, err := durable.OpenDir(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	defer parent.Close()
	dir, err := durable.OpenAt(parent, filepath.Base(path), os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	err = unix.Flock(int(dir.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if err == nil && !isAt(dir, path) { // whoever had the lock has removed it
		err = unix.EWOULDBLOCK
	}
	if err != nil {
		dir.Close()
		return nil, err
	}
	return dir, nil
}

func isAt(dir *os.File, path string) bool {
	one, err1 := dir.Stat()
	other, err2 := os.Lstat(path)
	return err1 == nil && err2 == nil && os.SameFile(one, other)
}
