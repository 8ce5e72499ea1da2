package hints

import (
	"context"
	"net/url"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
)

const locksPrefix = "locks-"

// Locking is the hint about the object locks of a target: hints/locks-<16 hex>.
type Locking struct {
	Header
	Locks  Locks       `json:"locks,omitzero"`
	Hidden HiddenFiles `json:"hidden_files,omitzero"`

	file string
}

// ReadLocking returns the hint about the object locks of the target with a name, as transport.TargetName gives it.
func ReadLocking(ctx context.Context, repo backend.Source, name string) Locking {
	file := locksPrefix + TargetID(name)
	h := read[Locking](ctx, repo, file)
	h.file = file
	return h
}

// Write replaces the hint in a repository.
func (h Locking) Write(ctx context.Context, repo backend.Dir) error {
	return write(ctx, repo, h.file, &h)
}

// Locks is how far the object locks of a target are extended. Its times are those of the store.
type Locks struct {
	Target  string `json:"target"`            // its URL
	Days    int    `json:"days"`              // of lock=
	Failure string `json:"failure,omitempty"` // of the last extension
	// Chain is the oldest chain that may have got an increment after Done.
	Chain history.Name `json:"full,omitzero"`
	Done  LockPass     `json:"done,omitzero"`
	// Begun is an unfinished pass, and Reached the position of the last file that it has locked.
	Begun   LockPass `json:"begun,omitzero"`
	Reached string   `json:"reached,omitempty"`
}

// LockPass says that all files which the recovery point Head needs were locked at Since or later.
type LockPass struct {
	Since time.Time   `json:"since"`
	Head  history.Ref `json:"head"`
}

// HiddenFiles says that damage has hidden files from a pass, which is owed to them after the repair.
type HiddenFiles struct {
	Chain history.Name `json:"full,omitzero"` // the oldest chain of that pass
	Seen  time.Time    `json:"seen_at"`       // when the damage was last seen, by the clock of the host
}

// LocksOf returns how far this host has extended the locks of a target, the zero value if it sets none there.
func LocksOf(ctx context.Context, repo, target backend.Source) Locks {
	if !backend.AbilitiesOf(target).Has(backend.StoresObjects) {
		return Locks{}
	}
	for _, file := range filesWithPrefix(ctx, repo, locksPrefix) {
		if h := read[Locking](ctx, repo, file); isSameBucket(h.Locks.Target, target.String()) {
			return h.Locks
		}
	}
	return Locks{}
}

// isSameBucket reports whether two canonical URLs name the same prefix, with whichever account, key and lock.
func isSameBucket(a, b string) bool {
	x, errA := url.Parse(a)
	y, errB := url.Parse(b)
	return errA == nil && errB == nil && x.Host == y.Host && x.Path == y.Path &&
		x.Query().Get("endpoint") == y.Query().Get("endpoint")
}
