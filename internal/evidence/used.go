package evidence

import (
	"encoding/json"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/durable"
)

// Used is the record of the copies into which this host has put backups of a Data.fs. It tells an emptied copy from a
// new one. It is beside Data.fs, because all other records go with the repository.
//
// Each run adds what it lacks. So a crash, or a race with another process, costs at most a name until the next run.
type Used struct{ Data string }

const (
	usedExt = ".zodbrepl-copies"
	maxUsed = 1000 // of each role; a script may give each backup a new directory
)

// usedCopies has the IDs of the copies, the oldest first. Both lists are empty after NoteNewHost.
type usedCopies struct {
	Repositories []string `json:"repositories,omitempty"`
	Targets      []string `json:"targets,omitempty"`
}

// usedMu is held while a record changes: a live backup ships to its targets at the same time.
var usedMu sync.Mutex

func (u Used) read() (all usedCopies, _ error) {
	b, err := durable.ReadFile(u.Data+usedExt, 1<<20)
	if err == nil {
		err = json.Unmarshal(b, &all)
	}
	return all, err
}

// change replaces the record if edit returns true. That must fail no backup: the directory may be read-only.
func (u Used) change(edit func(all *usedCopies, unread error) bool) {
	usedMu.Lock()
	defer usedMu.Unlock()
	if all, err := u.read(); edit(&all, err) {
		b, _ := json.Marshal(all) // it has only strings
		_ = durable.WriteQuietly(u.Data+usedExt, u.Data, append(b, '\n'))
	}
}

func add(ids *[]string, o Of) (isNew bool) {
	if isNew = !slices.Contains(*ids, o.ID()); isNew {
		*ids = append((*ids)[max(0, len(*ids)+1-maxUsed):], o.ID())
	}
	return isNew
}

func (c usedCopies) has(repo backend.Dir) bool {
	return slices.Contains(c.Repositories, OfOwn(repo).ID())
}

// NoteRepository records a backup into a repository.
func (u Used) NoteRepository(repo backend.Dir) {
	u.change(func(all *usedCopies, unread error) bool { return add(&all.Repositories, OfOwn(repo)) || unread != nil })
}

// NoteTarget records a shipment, unless its source is itself a target.
func (u Used) NoteTarget(o Of) {
	u.change(func(all *usedCopies, _ error) bool { return all.has(o.Repository) && add(&all.Targets, o) })
}

// Had reports whether the repository or one of its targets has had backups. If the record cannot be read, it may have.
func (u Used) Had(o Of) bool {
	all, err := u.read()
	isOwn := o == OfOwn(o.Repository)
	if err != nil { // a user who only ships needs no access there, and then has recorded no target
		return !errors.Is(err, fs.ErrNotExist) && (isOwn || !errors.Is(err, fs.ErrPermission))
	}
	return all.has(o.Repository) && (isOwn || slices.Contains(all.Targets, o.ID()))
}

// NoteNewHost records that Data.fs was recovered to replace a lost host, unless a record has survived.
func (u Used) NoteNewHost() {
	u.change(func(_ *usedCopies, unread error) bool { return errors.Is(unread, fs.ErrNotExist) })
}

// IsNewHost reports whether this host replaces a lost one, by NoteNewHost or by the caller's claim, and has not backed
// up since. That is unknown where a backup can leave no record.
func (u Used) IsNewHost(isClaimed bool) bool {
	all, err := u.read()
	isUnused := err == nil && len(all.Repositories) == 0 || isClaimed && errors.Is(err, fs.ErrNotExist)
	return isUnused && unix.Faccessat(unix.AT_FDCWD, filepath.Dir(u.Data), unix.W_OK, unix.AT_EACCESS) == nil
}
