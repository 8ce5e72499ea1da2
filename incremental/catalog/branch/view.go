package branch

import (
	"cmp"
	"context"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog/readonce"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/journal"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

// view is a repository without what follows an entry.
type view struct {
	backend.Source
	head   history.Name
	stamp  repository.Stamp  // of the last increment; "": data files are not hidden by their stamps
	stored map[string]string // the names under which files are stored now, by their former names
	hidden map[string]bool   // data files of other entries, which have no later stamp
}

// In returns the repository p, of which b is a branch, as it was at the end of that branch. It is for readers only.
func (b Branch) In(ctx context.Context, p backend.Place) (backend.Place, error) {
	v := &view{Source: p, head: b.Head.Name, stored: maps.Clone(b.journals), hidden: map[string]bool{}}
	if err := v.findFiles(ctx, b.Head); err != nil {
		return nil, err
	}
	return &place{Place: p, view: v}, nil
}

// findFiles determines which stored files are the increments and the blob lists of the branch.
func (v *view) findFiles(ctx context.Context, head history.Record) error {
	log := repository.ReadLog(v.Source)
	newest, _, err := log.NewestIncrement(ctx, head.Ref())
	if err != nil || newest.Entry == nil {
		return err
	}
	v.stamp = repository.StampOf(newest.Data.File)
	if err := v.hideLater(ctx, log); err != nil {
		return err
	}

	files, err := v.Source.List(ctx, "")
	if err != nil {
		return err
	}
	versions := map[string][]string{} // of the names that are in quarantine
	oldest := v.stamp
	for _, f := range files {
		if name, number := durable.CutQuarantine(f.Name()); number > 0 && repository.StampOf(name) != "" {
			versions[name] = append(versions[name], f.Name())
			oldest = min(oldest, repository.StampOf(name))
		}
	}
	for name := range v.hidden {
		oldest = min(oldest, repository.StampOf(name))
	}

	for r, ok := newest, true; ok && repository.StampOf(r.Data.File) >= oldest; {
		v.chooseFiles(ctx, r, versions)
		if r.Previous == nil {
			break
		}
		if r, ok, err = log.NewestIncrement(ctx, *r.Previous); err != nil {
			return err
		}
	}
	return nil
}

// hideLater hides the files of later entries whose stamps do not show that. The clock of the next master may be slow.
func (v *view) hideLater(ctx context.Context, log *history.Log) error {
	listing, err := log.Listing(ctx)
	if err != nil {
		return err
	}
	done := 0 // the epoch whose stamps are later from here on
	for _, name := range listing.Entries {
		if name.Compare(v.head) <= 0 || name.Epoch == done {
			continue
		}
		r, err := log.Read(ctx, name)
		switch {
		case fault.IsUnusable(err), err == nil && r.Data == nil:
		case err != nil:
			return err
		case repository.StampOf(r.Data.File) > v.stamp:
			done = name.Epoch
		default:
			v.hidden[r.Data.File] = true
			if r.Data.Blobs != nil {
				v.hidden[r.Data.Blobs.File] = true
			}
		}
	}
	return nil
}

// chooseFiles finds the files of an entry of the branch among their versions in quarantine.
func (v *view) chooseFiles(ctx context.Context, r history.Record, versions map[string][]string) {
	inc, _ := repository.IncrementOf(r) // it fails only without data
	if !inc.Empty() {
		v.choose(inc.File, versions[inc.File], func() error { return inc.VerifyStored(ctx, v) })
	}
	if list := r.Data.Blobs; list != nil {
		v.choose(list.File, versions[list.File], func() error { return repository.CheckBlobs(ctx, v, inc) })
	}
}

// choose lets a name open the first of its stored versions that passes a check, or else the first one: the reader
// reports the damage.
func (v *view) choose(name string, quarantined []string, check func() error) {
	delete(v.hidden, name)
	if len(quarantined) == 0 {
		return
	}
	for _, stored := range append(slices.Clip(quarantined), name) {
		if v.stored[name] = stored; check() == nil {
			return
		}
	}
	v.stored[name] = quarantined[0]
}

// hides reports whether a file is of a later time than the branch. A .dat may list such files, and the log has all
// that a reader needs.
func (v *view) hides(name string) bool {
	switch dir, base := path.Split(name); dir {
	case history.Dir + "/", journal.Dir + "/":
		stem, _, _ := strings.Cut(base, ".")
		entry, err := history.ParseName(stem)
		return err == nil && (entry.Compare(v.head) > 0 || dir == journal.Dir+"/" && stem != base)
	case "":
		stamp := repository.StampOf(base)
		return stamp != "" && (v.stamp != "" && stamp > v.stamp || v.hidden[base] ||
			strings.HasSuffix(base, layout.DatExt) || strings.HasSuffix(base, durable.QuarantineSuffix))
	}
	return false
}

// Open implements backend.Source.
func (v *view) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if v.hides(name) {
		return nil, backend.NotExist(v, "open", name)
	}
	return v.Source.Open(ctx, cmp.Or(v.stored[name], name))
}

// List implements backend.Source.
func (v *view) List(ctx context.Context, dir string) ([]fs.DirEntry, error) {
	files, err := v.Source.List(ctx, dir)
	if dir != "" && dir != history.Dir && dir != journal.Dir {
		return files, err
	}

	former := map[string]string{}
	for name, stored := range v.stored {
		former[stored] = name
	}
	var shown []fs.DirEntry
	for _, f := range files {
		name := path.Join(dir, f.Name())
		if stem, isMark := journal.CutAside(name); isMark {
			name = durable.QuarantineName(stem, 1)
		}
		switch was := former[name]; {
		case was != "" && !v.hides(was):
			shown = append(shown, renamed{f, path.Base(was)})
		case v.stored[name] == "" && !v.hides(name):
			shown = append(shown, f)
		}
	}
	slices.SortFunc(shown, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	return shown, err
}

// renamed is a file under its former name.
type renamed struct {
	fs.DirEntry
	name string
}

// Name implements fs.DirEntry.
func (r renamed) Name() string { return r.name }

// place is a view for the readers that take a Place.
type place struct {
	backend.Place
	view *view
}

// Is reports whether a repository is a result of Branch.In.
func Is(src backend.Source) bool {
	_, ok := src.(*place)
	return ok
}

// Open implements backend.Source.
func (p *place) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	return p.view.Open(ctx, name)
}

// List implements backend.Source.
func (p *place) List(ctx context.Context, dir string) ([]fs.DirEntry, error) {
	return p.view.List(ctx, dir)
}

// Store implements readonce.Keeper.
func (p *place) Store() *readonce.Store { return readonce.StoreOf(p.view.Source) }
