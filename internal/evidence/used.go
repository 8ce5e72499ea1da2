package evidence

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/durable"
	"zodbrepl/internal/nodename"
)

// Used is the record of the copies that have had backups of a Data.fs. It tells an emptied copy from a new one. It is
// beside Data.fs, because all other records go with the repository.
//
// Each run adds what it lacks. So a crash, or a race with another process, costs at most a name until the next run.
type Used struct{ Data string }

const (
	usedExt = ".zodbrepl-copies"
	maxUsed = 1000 // of each role; a script may give each backup a new directory
)

// usedCopies has hashes of the addresses, the oldest first. After NoteNewHost it has no repository.
type usedCopies struct {
	usedBy
	Repositories []string `json:"repositories,omitempty"`
	Targets      []string `json:"targets,omitempty"`
}

// usedBy tells whose the record is. A rename changes the host, a pack the inode of Data.fs, and a clone both.
type usedBy struct {
	Host  string `json:"host"`
	Inode uint64 `json:"inode"`
}

// usedMu is held while a record changes: a live backup ships to its targets at the same time.
var usedMu sync.Mutex

func (u Used) by() usedBy {
	var data unix.Stat_t
	_ = unix.Stat(u.Data, &data) // during a pack the host must do
	host, _ := nodename.Get()    // without a name no backup runs
	return usedBy{host, data.Ino}
}

// read ignores the record of another host, whose paths name other disks.
func (u Used) read() (all usedCopies, _ error) {
	b, err := durable.ReadFile(u.Data+usedExt, 1<<20)
	if err == nil {
		err = json.Unmarshal(b, &all)
	}
	if by := u.by(); err == nil && all.Host != by.Host && all.Inode != by.Inode {
		return usedCopies{}, fs.ErrNotExist
	}
	return all, err
}

// change replaces the record if edit returns true. That must fail no backup: the directory may be read-only.
func (u Used) change(edit func(all *usedCopies, unread error) bool) {
	usedMu.Lock()
	defer usedMu.Unlock()
	if all, err := u.read(); edit(&all, err) {
		all.usedBy = u.by()
		b, _ := json.Marshal(all) // it has only plain values
		_ = durable.WriteQuietly(u.Data+usedExt, u.Data, append(b, '\n'))
	}
}

func hashOf(where string) string { return fmt.Sprintf("%.8x", sha256.Sum256([]byte(identity(where)))) }

func has(hashes []string, where string) bool { return slices.Contains(hashes, hashOf(where)) }

func add(hashes *[]string, where string) (isNew bool) {
	if isNew = !has(*hashes, where); isNew {
		*hashes = append((*hashes)[max(0, len(*hashes)+1-maxUsed):], hashOf(where))
	}
	return isNew
}

// NoteRepository records a backup into a repository.
func (u Used) NoteRepository(repo backend.Dir) {
	u.change(func(all *usedCopies, unread error) bool {
		return add(&all.Repositories, repo.String()) || unread != nil || all.usedBy != u.by()
	})
}

// NoteTarget records a shipment, unless its source is itself a target.
func (u Used) NoteTarget(o Of) {
	u.change(func(all *usedCopies, _ error) bool {
		return has(all.Repositories, o.Repository.String()) && add(&all.Targets, o.Copy)
	})
}

// Had reports whether the repository or one of its targets has had backups. If the record cannot be read, it may have.
func (u Used) Had(o Of) bool {
	all, err := u.read()
	isOwn := o == OfOwn(o.Repository)
	if err != nil { // a user who only ships needs no access there, and then has recorded no target
		return !errors.Is(err, fs.ErrNotExist) && (isOwn || !errors.Is(err, fs.ErrPermission))
	}
	return has(all.Repositories, o.Repository.String()) && (isOwn || has(all.Targets, o.Copy))
}

// NoteNewHost records that Data.fs was recovered from a target to replace a lost host, unless a record has survived.
func (u Used) NoteNewHost(target string) {
	u.change(func(all *usedCopies, unread error) bool {
		return errors.Is(unread, fs.ErrNotExist) && add(&all.Targets, target)
	})
}

// IsNewHost reports whether this host replaces a lost one, by NoteNewHost or by the caller's claim, and has not backed
// up since. That is unknown where a backup can leave no record.
func (u Used) IsNewHost(isClaimed bool) bool {
	all, err := u.read()
	isUnused := err == nil && len(all.Repositories) == 0 || isClaimed && errors.Is(err, fs.ErrNotExist)
	return isUnused && unix.Faccessat(unix.AT_FDCWD, filepath.Dir(u.Data), unix.W_OK, unix.AT_EACCESS) == nil
}
