package legacy

import (
	"cmp"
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

// view is a repository that has files of the first release, as it was last listed. It is not changed.
type view struct {
	*files   // nil: they do not continue its log
	unstored map[history.Name]derived
	isMarked bool
	// isOvertaken: the log ends with an entry of today, and only a later epoch continues it.
	isOvertaken bool
	newest      stamp // of its manifests
}

// files is what the old files of a repository hold.
type files struct {
	versions  map[string]version
	manifests map[stamp]found
	notices
	lineage string
	entries map[history.Name]derived
	broken  error // see derivation
}

// version tells whether a file has changed.
type version struct{ size, modified int64 }

// views has the view of each such repository by its name. A command opens a log many times and lists it once, and a
// watch must not read all manifests at each look.
var views sync.Map

func lastView(src backend.Source) *view {
	v, _ := views.Load(src.String())
	known, _ := v.(*view)
	return known
}

// viewOf returns the view of a repository whose old files continue its log, else nil.
func viewOf(src backend.Source) *view {
	if v := lastView(src); v != nil && v.files != nil {
		return v
	}
	return nil
}

// IsContinued reports whether old files continued the log of a repository when List looked last. Then a name that
// does not exist is not the end of the log.
func IsContinued(src backend.Source) bool { return viewOf(src) != nil }

// WasMigrated reports whether List has found that the migration of a repository has begun.
func WasMigrated(src backend.Source) bool {
	v := lastView(src)
	return v != nil && v.isMarked
}

// Broken returns why manifests have no entries that follow the last increment of the log, or nil.
func Broken(src backend.Source) error {
	if v := viewOf(src); v != nil && !v.isOvertaken {
		return v.broken
	}
	return nil
}

// Unlogged returns an error of the kind Gap if a repository has increments of the first release that its log lacks,
// as far as List has seen. epoch and last are those of a standby that has applied the whole log.
func Unlogged(ctx context.Context, src backend.Source, epoch int, last string) error {
	if err := Broken(src); err != nil {
		return fault.New(fault.Gap, "%s", err).Remedy("%s", fault.NextStep(err))
	}
	v := lastView(src)
	if v == nil || v.files != nil || v.newest <= stamp(last) {
		return nil
	}
	m, _, err := readManifest(ctx, src, v.newest)
	if err != nil || m.Epoch < epoch { // it is stale, or a later listing tells
		return nil
	}
	return fault.New(fault.Gap, "%s/%s has no entry: release %s on %s has written it after the migration", src, m.File,
		Release, recorded(m.Host)).
		Remedy("on that host, upgrade every copy of zodbrepl, also the one that cron runs; then back up and ship: %s",
			fault.Run("backup"))
}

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

// look returns the view of a repository, nil if it has nothing of the first release.
func look(ctx context.Context, src backend.Source, stored history.Listing, isMarked bool) (*view, error) {
	if len(stored.Entries) > 0 && !isMarked {
		return nil, nil
	}
	v := &view{unstored: make(map[history.Name]derived), isMarked: isMarked}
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
		case isHead && err != nil: // its reader reports it
			return v, nil
		case isHead && !e.IsMigrated():
			return v, v.addLaterEpochs(ctx, src, e)
		case err != nil || !e.IsMigrated() || e.Kind.Closes():
			ended[name.Epoch] = name.Number
		}
	}
	var err error
	if v.files, err = readFiles(ctx, src); v.files == nil && !isMarked || err != nil {
		return nil, err
	}
	if v.files == nil {
		return v, nil
	}
	for name, e := range v.entries {
		_, isStored := slices.BinarySearchFunc(stored.Entries, name, history.Name.Compare)
		last, isEnded := ended[name.Epoch]
		isPruned := slices.ContainsFunc(stored.Pruned, func(r history.Range) bool { return r.Has(name) })
		if !isStored && !isPruned && (!isEnded || name.Number < last) {
			v.unstored[name] = e
		}
	}
	return v, nil
}

// addLaterEpochs continues a log that ends with an entry of today, if a standby of the first release was promoted.
func (v *view) addLaterEpochs(ctx context.Context, src backend.Source, head *history.Entry) error {
	listed, err := src.List(ctx, "")
	if err != nil {
		return err
	}
	var names []string
	for _, e := range listed {
		if s, ok := stampOf(e.Name(), ManifestExt); ok {
			v.newest = s
		} else if IsNotice(e.Name()) {
			names = append(names, e.Name())
		}
	}
	n, err := readNotices(ctx, src, names)
	seen := n.highest(head.Lineage)
	if err != nil || seen.Epoch <= head.Epoch {
		return err
	}
	f, err := readFiles(ctx, src)
	if err != nil {
		return err
	}
	v.files, v.isOvertaken = cmp.Or(f, &files{}), true
	closed := closedByFence(head, seen)
	for _, name := range slices.Backward(slices.SortedFunc(maps.Keys(v.entries), history.Name.Compare)) {
		if name.Epoch <= head.Epoch || v.lineage != head.Lineage {
			break
		}
		v.unstored[name] = v.entries[name]
		if zero, err := history.Decode(name, v.entries[name].doc); name.Number == 0 && err == nil {
			closed = history.ClosedFor(zero, head.Ref())
		}
	}
	if !head.Kind.Closes() {
		doc, err := closed.Encode()
		v.unstored[closed.Name] = derived{doc: doc, err: err}
	}
	return nil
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
	for _, e := range listed {
		s, isManifest := stampOf(e.Name(), ManifestExt)
		if !isManifest && !IsNotice(e.Name()) {
			continue
		}
		if fi, err := e.Info(); err == nil {
			f.versions[e.Name()] = version{fi.Size(), fi.ModTime().UnixNano()}
		}
		if names = append(names, e.Name()); isManifest {
			manifests = append(manifests, found{stamp: s})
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
	f.lineage, f.entries, f.broken = d.lineage, d.entries, d.broken
	return f, nil
}
