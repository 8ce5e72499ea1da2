package audit

import (
	"context"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/history"
)

// oldLists has the blobs of the full backups of old chains, so that each of their lists is read once. One file has
// each blob once, however many chains there are. If that file is lost, the lists are read again.
type oldLists struct {
	store backend.Dir
	file  string // the memo whose hash is zero
	open  func() auditstate.Union
	lock  func(context.Context) (*backend.Lock, error) // for a change of the file

	isOff  bool                      // the file is not wanted, or cannot be written
	stored []auditstate.List         // in the file
	needed map[auditstate.List]blobs // each with its blobs as the copy has them
}

func (ex *examiner) oldLists(ctx context.Context, m memos) *oldLists {
	o := &oldLists{store: m.Repository, file: m.name(ctx, history.Ref{}), lock: ex.lockHealing, isOff: m.isOff,
		needed: map[auditstate.List]blobs{}}
	o.open = func() auditstate.Union { return auditstate.OpenUnion(ctx, o.store, o.file) }
	if !o.isOff {
		u := o.open()
		defer u.Close()
		o.stored = u.Lists
	}
	return o
}

// add makes the blobs of a list a part of the result of blobs, and reports whether it could. It reads only a new list.
func (o *oldLists) add(ctx context.Context, l auditstate.List, list blobs) bool {
	if !slices.Contains(o.stored, l) && (o.isOff || !o.save(ctx, l, list)) {
		return false
	}
	o.needed[l] = list
	return true
}

func (o *oldLists) save(ctx context.Context, l auditstate.List, list blobs) bool {
	lock, err := o.lock(ctx)
	if err != nil {
		o.isOff = true
		return false
	}
	defer lock.Close()
	u := o.open()
	defer u.Close()
	if o.stored = u.Lists; slices.Contains(u.Lists, l) { // another run has added it
		return true
	}

	var unread error
	err = u.SaveWith(ctx, o.store, o.file, l, func(yield func(blob.Blob, error) bool) {
		list(func(b blob.Blob, err error) bool {
			unread = err
			return yield(b, err)
		})
	})
	if err != nil {
		o.isOff = unread == nil
		return false
	}
	o.stored = append(o.stored, l)
	return true
}

func (o *oldLists) isNeeded(l auditstate.List) bool { return o.needed[l] != nil }

// blobs returns the blobs of the added lists, which can be read until done is called. Another run may have replaced
// the file meanwhile, so a list that is missing there is read from the copy.
func (o *oldLists) blobs() (lists []blobs, done func()) {
	if len(o.needed) == 0 {
		return nil, func() {}
	}
	u := o.open()
	lists = []blobs{u.Blobs(o.isNeeded)}
	for l, list := range o.needed {
		if !slices.Contains(u.Lists, l) {
			lists = append(lists, list)
		}
	}
	return lists, u.Close
}

// sweep forgets the lists of the chains that are gone. If that fails, they only take space.
func (o *oldLists) sweep(ctx context.Context) {
	isGone := func(l auditstate.List) bool { return !o.isNeeded(l) }
	if !slices.ContainsFunc(o.stored, isGone) {
		return
	}
	lock, err := o.lock(ctx)
	if err != nil {
		return
	}
	defer lock.Close()
	u := o.open()
	defer u.Close()
	if u.SaveOnly(ctx, o.store, o.file, o.isNeeded) == nil {
		o.stored = slices.DeleteFunc(o.stored, isGone)
	}
}
