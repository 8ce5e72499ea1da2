package auditstate

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/diskspace"
)

// The path of the master's repository may show another disk, or an empty mount point. The records of each are on that
// disk, so only Used can compare them.

// usedDisk is about the disk that has had the last backup at the path of a repository.
type usedDisk struct {
	// First is the first entry that was published after the disk came. The log of any earlier disk ends before it.
	First history.Name    `json:"first_entry,omitzero"`
	Mount diskspace.Mount `json:"mount,omitzero"`
}

func (u Used) disk(ctx context.Context, repo backend.Dir) usedDisk {
	all, _ := u.read(ctx, repo) // the zero value claims nothing
	return all.Disks[hashOf(repo.String())]
}

// setDisk reports whether the record has changed. It removes the disks of forgotten repositories.
func (all *usedCopies) setDisk(repo backend.Dir, edit func(*usedDisk)) bool {
	key := hashOf(repo.String())
	disk := all.Disks[key]
	edit(&disk)
	if disk == all.Disks[key] {
		return false
	}

	maps.DeleteFunc(all.Disks, func(key string, _ usedDisk) bool { return !slices.Contains(all.Repositories, key) })
	if all.Disks == nil {
		all.Disks = map[string]usedDisk{}
	}
	all.Disks[key] = disk
	return true
}

// NoteDisk records that the log of the repository was begun, copied or continued by other means than this host's
// backups, and that next is about to follow.
func (u Used) NoteDisk(ctx context.Context, repo backend.Dir, next history.Name) {
	u.change(ctx, repo, func(all *usedCopies, unread error) bool {
		isKnown := unread == nil && has(all.Repositories, repo.String()) // else no earlier disk is known
		return isKnown && all.setDisk(repo, func(d *usedDisk) { d.First = next })
	})
}

// FirstOfLastDisk returns the entry of NoteDisk, or zero. A repository that ends before it has been away.
func (u Used) FirstOfLastDisk(ctx context.Context, repo backend.Dir) history.Name {
	return u.disk(ctx, repo).First
}

// Away returns the refusal of a target that is ahead only because the repository has been away, and otherwise nil.
// The next backup continues the target's log. v is the verdict on a shipment, and head the repository's last entry.
func (u Used) Away(ctx context.Context, v history.Verdict, repo backend.Dir, head history.Ref,
	target *history.Log) error {
	if v.Rule != history.WentBack {
		return nil
	}
	first := u.FirstOfLastDisk(ctx, repo)
	if head.Epoch != first.Epoch || head.Compare(first) >= 0 || hints.ReadOwn(ctx, repo).Log.Head.Compare(first) >= 0 {
		return nil
	}
	there, err := target.Read(ctx, head.Name)
	if isShared := err == nil && there.Ref() == head; !isShared && !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return fault.New(fault.Diverged, "the repository %s has been away, and is missing the backups of that time", repo).
		Keeping("nothing was sent").
		Remedy("back up, which continues the history that the targets hold: %s", fault.Run("backup"))
}

// NoteEmptied is Of.NoteEmptied for the repository.
func (u Used) NoteEmptied(ctx context.Context, repo backend.Dir) error {
	return OfOwn(repo).NoteEmptied(ctx, u.emptied(ctx, repo))
}

// NoteIfUnmounted is NoteEmptied for a repository that has a log, if that is on the disk below its mount point.
func (u Used) NoteIfUnmounted(ctx context.Context, repo backend.Dir) error {
	if h := u.emptied(ctx, repo); h.MissingMount != "" {
		return OfOwn(repo).NoteEmptied(ctx, h)
	}
	return nil
}

// MissingMount returns the mount point that the repository was below at its last backup, if nothing is mounted there.
func (u Used) MissingMount(ctx context.Context, repo backend.Dir) string {
	return u.emptied(ctx, repo).MissingMount
}

func (u Used) emptied(ctx context.Context, repo backend.Dir) Healing {
	return EmptiedOn(diskspace.MountOf(repo.String()), u.disk(ctx, repo).Mount)
}
