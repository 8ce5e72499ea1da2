package legacy

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"sync"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// markerName is an empty file in the log of a repository whose migration has begun.
const markerName = "migrated"

// view is a repository whose manifests continue its log, as it was last listed. It is not changed.
type view struct {
	*files
	unstored map[history.Name]derived
	isMarked bool
}

// files is what the old files of a repository hold.
type files struct {
	versions  map[string]version
	manifests map[stamp]found
	notices
	lineage string
	entries map[history.Name]derived
}

// version tells whether a file has changed.
type version struct{ size, modified int64 }

// views has the view of each such repository by its name. A command opens a log many times and lists it once, and a
// watch must not read all manifests at each look.
var views sync.Map

func viewOf(src backend.Source) *view {
	v, _ := views.Load(src.String())
	known, _ := v.(*view)
	return known
}

// IsContinued reports whether manifests continued the log of a repository when List looked last. Then a name that
// does not exist is not the end of the log.
func IsContinued(src backend.Source) bool { return viewOf(src) != nil }

// List adds the entries that the old files of a repository stand for to the sorted names of those that are stored.
// names are all files of the log's directory. It costs nothing for a log that zodbrepl has begun.
func List(ctx context.Context, src backend.Source, stored history.Listing, names []string) ([]history.Name, error) {
	v, err := look(ctx, src, stored, slices.Contains(names, markerName))
	switch {
	case err != nil:
		return nil, err
	case v == nil:
		views.Delete(src.String())
		return stored.Entries, nil
	}
	views.Store(src.String(), v)
	all := slices.AppendSeq(stored.Entries, maps.Keys(v.unstored))
	slices.SortFunc(all, history.Name.Compare)
	return all, nil
}

// Read returns an entry that List has added, or why it is damaged. The error is fs.ErrNotExist for every other name.
func Read(src backend.Source, name history.Name) ([]byte, error) {
	if v := viewOf(src); v != nil {
		if e, ok := v.unstored[name]; ok {
			return e.doc, e.err
		}
	}
	return nil, fs.ErrNotExist
}

// look returns the view of a repository, nil if its stored log is all that there is.
func look(ctx context.Context, src backend.Source, stored history.Listing, isMarked bool) (*view, error) {
	if len(stored.Entries) > 0 && !isMarked {
		return nil, nil
	}
	ended := make(map[int]int64) // the last number of each epoch that no manifest continues
	for i, name := range slices.Backward(stored.Entries) {
		isHead := i == len(stored.Entries)-1
		if !isHead && stored.Entries[i+1].Epoch == name.Epoch {
			continue
		}
		e, err := readStored(ctx, src, name)
		switch {
		case err != nil && !errors.Is(err, fault.Corrupt):
			return nil, err
		case isHead && (err != nil || !e.IsMigrated()): // the reader of a damaged entry reports it
			return nil, nil
		case err != nil || !e.IsMigrated() || e.Kind.Closes():
			ended[name.Epoch] = name.Number
		}
	}
	f, err := readFiles(ctx, src)
	if f == nil {
		return nil, err
	}
	v := &view{files: f, unstored: make(map[history.Name]derived), isMarked: isMarked}
	for name, e := range f.entries {
		_, isStored := slices.BinarySearchFunc(stored.Entries, name, history.Name.Compare)
		last, isEnded := ended[name.Epoch]
		isPruned := slices.ContainsFunc(stored.Pruned, func(r history.Range) bool { return r.Has(name) })
		if !isStored && !isPruned && (!isEnded || name.Number < last) {
			v.unstored[name] = e
		}
	}
	return v, nil
}

func readStored(ctx context.Context, src backend.Source, name history.Name) (*history.Entry, error) {
	doc, err := backend.ReadSmall(ctx, src, name.Path(), history.MaxEntry)
	if err != nil {
		return nil, err
	}
	return history.Decode(name, doc)
}

// jobs is the number of files that are read or written at the same time.
const jobs = 16

// readFiles reads the old files of a repository that have changed since its view was made. It returns nil for one
// without a manifest.
func readFiles(ctx context.Context, src backend.Source) (*files, error) {
	listed, err := src.List(ctx, "")
	if err != nil {
		return nil, err
	}
	f, before := &files{versions: make(map[string]version), manifests: make(map[stamp]found)}, &files{}
	if v := viewOf(src); v != nil {
		before = v.files
	}
	var names []string
	var manifests []found
	for i, e := range listed {
		s, isManifest := stampOf(e.Name(), ManifestExt)
		if !isManifest && !IsNotice(e.Name()) {
			continue
		}
		if fi, err := e.Info(); err == nil {
			f.versions[e.Name()] = version{fi.Size(), fi.ModTime().UnixNano()}
		}
		if names = append(names, e.Name()); isManifest {
			isFull := func(e fs.DirEntry) bool { return isFullName(e.Name(), s) }
			manifests = append(manifests, found{stamp: s, isFull: slices.ContainsFunc(listed[max(0, i-4):i], isFull)})
		}
	}
	if len(manifests) == 0 {
		return nil, nil
	}
	if len(f.versions) == len(names) && maps.Equal(f.versions, before.versions) {
		return before, nil
	}
	read := func(ctx context.Context, m found) found {
		name := string(m.stamp) + ManifestExt
		if same, ok := before.manifests[m.stamp]; ok && same.err == nil && before.versions[name] == f.versions[name] {
			return same
		}
		m.manifest, _, m.err = readManifest(ctx, src, m.stamp)
		return m
	}
	var present []found
	for _, m := range streams.Ahead(ctx, slices.Values(manifests), jobs, read) {
		switch {
		case errors.Is(m.err, fs.ErrNotExist): // it was set aside since the listing
		case m.err != nil && !errors.Is(m.err, fault.Corrupt):
			return nil, m.err
		default:
			present, f.manifests[m.stamp] = append(present, m), m
		}
	}
	if f.notices, err = readNotices(ctx, src, names); err != nil || len(present) == 0 {
		return nil, err
	}
	d := derive(src, present, f.notices)
	f.lineage, f.entries = d.lineage, d.entries
	return f, nil
}
