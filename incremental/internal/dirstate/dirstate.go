// Package dirstate detects changes to the directory of a repository and to its log with a few stat calls, so that a
// backup need not list them.
package dirstate

import (
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
)

// Files is what a backup has to know of the repository's own directory to write there.
type Files struct {
	State
	Listed time.Time        `json:"listed_at"`
	Last   repository.Stamp `json:"last"`      // the greatest stamp of any file
	Chain  repository.Stamp `json:"full"`      // the newest full
	Dat    int64            `json:"dat_bytes"` // size of its .dat, which lists exactly the newest chain of the log
}

// ListAgain is how long a backup trusts what it knows of a directory that does not seem to change. A mount may report
// a change late.
const ListAgain = 24 * time.Hour

// Unchanged reports whether the files are still those, as far as two questions tell.
func (f Files) Unchanged(dir backend.Dir) bool {
	now, err := Of(dir)
	if err != nil || now != f.State || time.Since(f.Listed).Abs() > ListAgain {
		return false
	}
	dat, err := os.Stat(dir.Path(string(f.Chain) + layout.DatExt)) // repozo appends to it
	return err == nil && dat.Size() == f.Dat
}

// State is the state of a repository's own directory and of its log: as long as it is the same, no name was made,
// removed or renamed there.
type State struct {
	Device   uint64    `json:"device"`
	Inode    uint64    `json:"inode"`
	Modified time.Time `json:"modified_at"`
	Log      time.Time `json:"log_modified_at"`
}

// Place names the file system that the directory is on. A copy of the repository on another one is another place.
func (d State) Place(dir backend.Dir) string {
	return fmt.Sprintf("%s on device %d", dir, d.Device)
}

// Of returns the state of a repository.
func Of(dir backend.Dir) (State, error) {
	var own, log unix.Stat_t
	if err := unix.Stat(string(dir), &own); err != nil {
		return State{}, fmt.Errorf("repository %s: %w", dir, err)
	}
	if err := unix.Stat(dir.Path(history.Dir), &log); err != nil && err != unix.ENOENT {
		return State{}, fmt.Errorf("repository %s: %w", dir, err)
	}
	return State{uint64(own.Dev), own.Ino, time.Unix(own.Mtim.Unix()).UTC(), time.Unix(log.Mtim.Unix()).UTC()}, nil
}

// Tick is more than any file system's unit of time. Two changes within one unit have the same time.
const Tick = 2 * time.Second

// Mark returns the state in a form that tells every later change: a directory whose last change is too young for that
// gets an earlier time, which no later change can have. It returns the zero directory when this account may not do so.
func Mark(dir backend.Dir) State {
	d, err := Of(dir)
	for path, at := range map[string]time.Time{string(dir): d.Modified, dir.Path(history.Dir): d.Log} {
		if err == nil && time.Since(at) < Tick {
			err = os.Chtimes(path, time.Time{}, time.Now().Add(-2*Tick))
		}
	}
	if err == nil {
		d, err = Of(dir)
	}
	if err != nil {
		return State{}
	}
	return d
}
