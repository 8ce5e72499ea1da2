package repository

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
)

// SetAside renames the history in p to its subdirectory quarantine-<time>, and returns that name; "" if p has no
// history. The subdirectory is a repository then. Nothing is deleted or copied, and p may be a mount point. Blobs,
// findings and lock files stay. Hints go: the host would take the next history for another one, and refuse it.
//
// The caller excludes other writers, as with Lock. The next backup into p continues the history of its targets.
//
// The log goes last, and that of a backend.Dir in one rename. So a crash leaves, at the point:
//
//	in quarantine   after each rename: a log that ends as before, and is refused as before. The next call
//	                continues in the same subdirectory, unless that has a part of the log, or a name is taken
func SetAside(ctx context.Context, p backend.Place) (dir string, err error) {
	names, err := historyFiles(ctx, p, "")
	if err != nil || !slices.ContainsFunc(names, func(name string) bool { return !isHint(name) }) {
		return "", err
	}
	if dir, err = unfinishedQuarantine(ctx, p, names); dir == "" && err == nil {
		dir, err = newQuarantine(ctx, p)
	}
	if err != nil {
		return "", err
	}

	_, isLocal := p.(backend.Dir)
	if first := slices.IndexFunc(names, isInLog); isLocal && first >= 0 {
		names = append(names[:first], history.Dir)
	}
	for _, name := range names {
		err := p.Rename(ctx, name, path.Join(dir, name))
		if isHint(name) && errors.Is(err, fs.ErrExist) { // a directory of hints that was made again after a crash
			err = p.Rename(ctx, name, path.Join(dir, name+"."+string(StampAt(time.Now()))))
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", err
		}
		crashpoint.At(ctx, "in quarantine")
	}
	return dir, nil
}

func isHint(name string) bool  { return path.Dir(name) == layout.HintsDir }
func isInLog(name string) bool { return path.Dir(name) == history.Dir }

// historyFiles lists the history in a directory of src, relative to that directory, with the newest entry last.
func historyFiles(ctx context.Context, src backend.Source, root string) (names []string, err error) {
	for _, dir := range HistoryDirs() {
		entries, err := dirlimit.ListIfAny(ctx, src, path.Join(root, dir))
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			if dir == "" && !IsOfIncrement(e.Name()) || strings.HasSuffix(e.Name(), durable.TempSuffix) {
				continue
			}
			names = append(names, path.Join(dir, e.Name()))
		}
	}
	return names, nil
}

// unfinishedQuarantine returns the subdirectory of an interrupted SetAside if it can take the remaining files, or "".
func unfinishedQuarantine(ctx context.Context, src backend.Source, remaining []string) (newest string, err error) {
	entries, err := src.List(ctx, "")
	if err != nil {
		return "", err
	}
	for _, e := range entries {
		if e.IsDir() && strings.HasPrefix(e.Name(), layout.QuarantinePrefix) {
			newest = max(newest, e.Name())
		}
	}
	if newest == "" || !slices.ContainsFunc(remaining, isInLog) {
		return "", nil
	}

	moved, err := historyFiles(ctx, src, newest)
	if err != nil || slices.ContainsFunc(moved, isInLog) {
		return "", err
	}
	slices.Sort(moved)
	for _, name := range remaining {
		if _, isTaken := slices.BinarySearch(moved, name); isTaken && !isHint(name) {
			return "", nil
		}
	}
	if !isOfLog(ctx, src, moved) {
		return "", ctx.Err()
	}
	return newest, nil
}

// isOfLog reports whether the log of src mentions the oldest data file among some sorted names, if there is one. The
// finished quarantine of a history without a log must not get the files of another.
func isOfLog(ctx context.Context, src backend.Source, names []string) bool {
	i := slices.IndexFunc(names, func(name string) bool { _, isData := ParseFileName(name); return isData })
	if i < 0 {
		return true
	}
	log := ReadLog(src)
	listing, err := log.Listing(ctx)
	if err != nil {
		return false
	}
	for read := range log.Entries(ctx, listing.Entries) {
		if read.Err == nil && read.Record.Data != nil && read.Record.Data.File == names[i] {
			return true
		}
	}
	return false
}

// newQuarantine returns the name of a subdirectory that src does not have.
func newQuarantine(ctx context.Context, src backend.Source) (string, error) {
	for now := time.Now(); ; now = now.Add(time.Second) {
		dir := QuarantineDir(now)
		_, err := src.List(ctx, dir)
		if errors.Is(err, fs.ErrNotExist) {
			return dir, nil
		}
		if err != nil {
			return "", err
		}
	}
}
