package auditstate

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/internal/sys/nodename"
)

// Used is the record of the copies that have had backups of a Data.fs. It tells an emptied copy from a new one. It is
// outside the repository, because all other records go with that.
//
// Each run adds what it lacks. So a crash, or a race with another process, costs at most a name until the next run.
type Used struct {
	Data  string
	Blobs string // the absolute path of its blob directory, for NoteRepository; "": not known
}

const maxUsed = 1000 // of each role; a script may give each backup a new directory

// usedCopies has hashes of the addresses, the oldest first. After NoteNewHost it has no repository.
type usedCopies struct {
	usedBy
	Repositories []string `json:"repositories,omitempty"`
	Targets      []string `json:"targets,omitempty"`
	Blobs        string   `json:"blob_directory,omitempty"`
	// Disks are by the hashes in Repositories.
	Disks map[string]usedDisk `json:"disks,omitempty"`
	// Noted, in a state directory, is a time by which each known log of the repository had begun.
	Noted time.Time `json:"noted_at,omitzero"`
}

// usedBy tells whose the record is. A rename changes the host, a pack the inode of Data.fs, and a clone both.
type usedBy struct {
	Host  string `json:"host"`
	Inode uint64 `json:"inode"`
}

func (u Used) by(ctx context.Context) usedBy {
	var data unix.Stat_t
	_ = unix.Stat(u.Data, &data) // during a pack the host must do
	host, _ := nodename.Get(ctx) // without a name no backup runs
	return usedBy{host, data.Ino}
}

func has(hashes []string, where string) bool { return slices.Contains(hashes, hashOf(where)) }

func add(hashes *[]string, where string) (isNew bool) {
	if isNew = !has(*hashes, where); isNew {
		*hashes = append((*hashes)[max(0, len(*hashes)+1-maxUsed):], hashOf(where))
	}
	return isNew
}

// NoteRepository records a backup into a repository. A state directory may go with its container, so the repository
// is marked unless the record is beside Data.fs.
func (u Used) NoteRepository(ctx context.Context, repo backend.Dir) {
	mount := diskspace.MountOf(repo.String())
	_ = OfOwn(repo).NoteMounted(ctx, mount) // else the next backup does
	isNoted := u.change(ctx, repo, func(all *usedCopies, unread error) bool {
		isNewLog := !u.isBesideData() && all.noteLog(ctx, repo)
		isNewDir := u.Blobs != "" && u.Blobs != all.Blobs
		all.Blobs = cmp.Or(u.Blobs, all.Blobs)
		isNew := add(&all.Repositories, repo.String())
		isMoved := all.setDisk(repo, func(d *usedDisk) { d.Mount = cmp.Or(mount, d.Mount) })
		return isNew || isMoved || isNewLog || isNewDir || unread != nil || all.usedBy != u.by(ctx)
	})
	if !isNoted || !u.isBesideData() {
		mark(repo)
	}
}

// BlobDirectory returns the one that was last backed up with this Data.fs; "": not known.
func (u Used) BlobDirectory(ctx context.Context) string {
	all, _ := u.readFile(ctx, u.Data+usedExt)
	return all.Blobs
}

// NodeName returns the name under which this host has last backed up this Data.fs; "": not known.
func (u Used) NodeName(ctx context.Context) string {
	all, _ := u.readFile(ctx, u.Data+usedExt)
	return all.Host
}

// noteLog finds a log that was begun by a backup which could not see this record, and makes up for its warning. An
// older log is that of a rotated disk.
func (all *usedCopies) noteLog(ctx context.Context, repo backend.Dir) (isNew bool) {
	first, err := repository.ReadLog(repo).Read(ctx, history.Name{Epoch: 1})
	if !all.Noted.IsZero() {
		if err != nil || !first.Created.After(all.Noted) {
			return false
		}
		if OfOwn(repo).NoteEmptied(ctx, Healing{WasEmpty: true}) != nil {
			return false
		}
	}
	all.Noted = clock.Now(ctx)
	if err == nil && first.Created.After(all.Noted) {
		all.Noted = first.Created
	}
	return true
}

// NoteTarget records a shipment, unless its source is itself a target.
func (u Used) NoteTarget(ctx context.Context, o Of) {
	u.change(ctx, o.Repository, func(all *usedCopies, _ error) bool {
		return has(all.Repositories, o.Repository.String()) && add(&all.Targets, o.Copy)
	})
}

// ForgetTarget undoes NoteTarget, so that an empty directory at that address is a new target.
func (u Used) ForgetTarget(ctx context.Context, o Of) {
	u.change(ctx, o.Repository, func(all *usedCopies, unread error) bool {
		wasUsed := unread == nil && has(all.Targets, o.Copy)
		all.Targets = slices.DeleteFunc(all.Targets, func(hash string) bool { return hash == hashOf(o.Copy) })
		return wasUsed
	})
}

// Had reports whether the repository or one of its targets has had backups. If the record cannot be read, it may have.
func (u Used) Had(ctx context.Context, o Of) bool {
	return u.mayList(ctx, o) || o == OfOwn(o.Repository) && isMarked(o.Repository)
}

// Lacks reports whether this user finds the repository in no record, though a backup has tried to make one. An audit
// or the mark shows that: earlier releases leave neither.
func (u Used) Lacks(ctx context.Context, repo backend.Dir, wasAudited bool) bool {
	return (wasAudited || isMarked(repo)) && !u.mayList(ctx, OfOwn(repo))
}

func (u Used) mayList(ctx context.Context, o Of) bool {
	all, err := u.read(ctx, o.Repository)
	isOwn := o == OfOwn(o.Repository)
	if err != nil { // a user who only ships needs no access there, and then has recorded no target
		return !errors.Is(err, fs.ErrNotExist) && (isOwn || !errors.Is(err, fs.ErrPermission))
	}
	return has(all.Repositories, o.Repository.String()) && (isOwn || has(all.Targets, o.Copy))
}

// NoteNewHost records that Data.fs was recovered from a target to replace a lost host, unless a record has survived.
func (u Used) NoteNewHost(ctx context.Context, target string) {
	u.change(ctx, "", func(all *usedCopies, unread error) bool {
		return errors.Is(unread, fs.ErrNotExist) && add(&all.Targets, target)
	})
}

// IsNewHost reports whether this host replaces a lost one, by NoteNewHost or by the caller's claim, and has not backed
// up since. That is unknown where a backup can leave no record beside Data.fs.
func (u Used) IsNewHost(ctx context.Context, isClaimed bool) bool {
	all, err := u.read(ctx, "")
	isUnused := err == nil && len(all.Repositories) == 0 || isClaimed && errors.Is(err, fs.ErrNotExist)
	return isUnused && u.isBesideData()
}
