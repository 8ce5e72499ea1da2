package audit

import (
	"context"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/streams"
)

// listed is a copy whose log and directory are listed once. Entries and blob lists are most of the requests, so it
// takes them from the master's repository if both have the same history, and a file of that name and size. The hashes
// in the log show whether that was right.
type listed struct {
	backend.Source
	dirs   map[string][]fs.DirEntry
	own    backend.Dir // "": every file is read from the copy
	doubts map[string]bool
	// hasOtherEnd: the last entry is not known to be one of the master's repository.
	hasOtherEnd bool
	// recorded is the last entry that this host has published there. altered is its hash now, if that is another.
	recorded history.Ref
	altered  history.Hash
}

func (ex *examiner) list(ctx context.Context) (l *listed, err error) {
	l = &listed{Source: ex.metered(), doubts: maps.Clone(ex.doubts)}
	if err := hints.ForgetLogs(ctx, ex.Repository, ex.of.Ends(ctx).Damaged()); err != nil {
		return nil, err
	}
	l.recorded = hints.ReadOwn(ctx, ex.Repository).Log.Head
	if !ex.IsOwn {
		l.recorded = hints.OfTarget(ctx, ex.Repository, ex.Place.String()).Log.Head
	}
	if err := l.listDirs(ctx); err != nil {
		return nil, err
	}
	for _, e := range slices.Backward(l.dirs[history.Dir]) {
		name, err := history.ParseName(e.Name())
		if err != nil {
			continue
		}
		there, damage := repository.ReadLog(l.Source).Read(ctx, name)
		if damage != nil && !heal.IsLost(damage) {
			return nil, damage
		}
		isUnexpected := damage == nil && name == l.recorded.Name && there.Ref() != l.recorded
		switch here, err := repository.ReadLog(ex.Repository).Read(ctx, name); {
		case ex.IsOwn, err == nil && heal.AreTwins(here, there):
			if isUnexpected {
				l.altered = there.SHA256
			}
		case err != nil || damage == nil && here.Ref() != there.Ref():
			l.hasOtherEnd = damage != nil || !ex.closesForOwn(ctx, there)
		case damage == nil && !ex.isSuspected:
			l.own = ex.Repository
		}
		break
	}
	return l, nil
}

func (l *listed) listDirs(ctx context.Context) (err error) {
	l.dirs = map[string][]fs.DirEntry{}
	for _, dir := range []string{history.Dir, ""} { // an entry is created after its files
		if l.dirs[dir], err = dirlimit.ListIfAny(ctx, l.Source, dir); err != nil {
			return err
		}
	}
	return nil
}

// closesForOwn reports whether an entry closes its epoch for a promotion that the master's repository has. Each log
// has a closing entry of its own.
func (ex *examiner) closesForOwn(ctx context.Context, e history.Record) bool {
	if !e.Kind.Closes() {
		return false
	}
	next, err := repository.ReadLog(ex.Repository).Read(ctx, history.Name{Epoch: e.Epoch + 1})
	return err == nil && next.Promotion != nil && next.Promotion.ID == e.Promotion.ID
}

// List implements backend.Source.
func (l *listed) List(ctx context.Context, dir string) ([]fs.DirEntry, error) {
	if entries := l.dirs[dir]; len(entries) > 0 {
		return entries, nil
	}
	return l.Source.List(ctx, dir)
}

// Open implements backend.Source.
func (l *listed) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if l.own != "" && !l.doubts[name] && (isEntry(name) && !l.endsEpoch(name) || path.Ext(name) == ".blobs") {
		if here, err := os.Lstat(l.own.Path(name)); err == nil && here.Size() == l.size(name) {
			if f, err := l.own.Open(ctx, name); err == nil {
				return f, nil
			}
		}
	}
	return l.Source.Open(ctx, name)
}

// OpenBeginning implements streams.BeginningOpener.
func (l *listed) OpenBeginning(ctx context.Context, name string, bytes int64) (io.ReadCloser, error) {
	return streams.OpenBeginning(ctx, l.Source, name, bytes)
}

// endsEpoch reports whether an entry is the last one before a promotion. Each log makes that entry itself.
func (l *listed) endsEpoch(file string) bool {
	name, err := history.ParseName(path.Base(file))
	promoted := history.Name{Epoch: name.Epoch + 1}
	return err == nil && l.size(promoted.Path()) != absent && l.size(name.Next().Path()) == absent
}

// isUnlikeOwn reports whether the listing shows a file that cannot be read, or has another size in the repository.
func (l *listed) isUnlikeOwn(name string) bool {
	if size := l.size(name); size == unusable || l.own == "" {
		return size == unusable
	}
	here, err := os.Lstat(l.own.Path(name))
	return err == nil && here.Size() != l.size(name)
}

func isEntry(name string) bool { return strings.HasPrefix(name, history.Dir+"/") }

// size returns that of an entry or of a file in the directory itself: see sizeIn.
func (l *listed) size(name string) int64 { return sizeIn(l.dirs[dirOf(name)], path.Base(name)) }

func dirOf(name string) string { return name[:max(strings.LastIndex(name, "/"), 0)] }

// The results of sizeIn for a file that cannot be read at once.
const (
	absent   = -2
	unusable = -3
)

// sizeIn returns the size of a file in a sorted listing.
func sizeIn(entries []fs.DirEntry, name string) int64 {
	switch fi := infoIn(entries, name); {
	case fi == nil:
		return absent
	case !fi.Mode().IsRegular() || backend.IsFrozen(fi):
		return unusable
	default:
		return fi.Size()
	}
}

// infoIn returns nil for a file that is not listed, or was removed since.
func infoIn(entries []fs.DirEntry, name string) fs.FileInfo {
	i, ok := slices.BinarySearchFunc(entries, name, func(e fs.DirEntry, name string) int {
		return strings.Compare(e.Name(), name)
	})
	if !ok {
		return nil
	}
	fi, _ := entries[i].Info()
	return fi
}
