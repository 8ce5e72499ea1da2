package repository

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/internal/crashpoint"
	"zodbrepl/internal/durable"
)

// OpenLog returns the log of the repository in p. It does no I/O.
func OpenLog(p backend.Place) *history.Log {
	return history.Open(logPlace{Source: p, create: p.Create})
}

// ReadLog returns the log of the repository in src for reading. It does no I/O.
func ReadLog(src backend.Source) *history.Log {
	return history.Open(logPlace{Source: src, create: func(context.Context, string, []byte) error {
		return errors.New("the log was opened for reading")
	}})
}

// logPlace is the log of a repository as package history uses it.
type logPlace struct {
	backend.Source
	create func(ctx context.Context, name string, content []byte) error
}

func (p logPlace) Read(ctx context.Context, name history.Name) ([]byte, error) {
	return backend.ReadSmall(ctx, p.Source, name.Path(), history.MaxEntry)
}

func (p logPlace) Create(ctx context.Context, name history.Name, content []byte) error {
	return p.create(ctx, name.Path(), content)
}

func (p logPlace) Hole(ctx context.Context, name history.Name) (bool, error) {
	_, err := backend.ReadSmall(ctx, p.Source, name.Path()+holeExt, history.MaxEntry)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// holeExt ends the name of an empty file beside the entry behind which entries are missing.
const holeExt = ".hole"

// MarkHole tells the readers of a log that the entries behind that one will be missing, although later ones exist.
// They would take the first name that does not exist for the end of the log.
func MarkHole(ctx context.Context, p backend.Place, behind history.Name) error {
	return p.Create(ctx, behind.Path()+holeExt, nil)
}

// List ignores names that are no entries, such as the temporary file of an entry that is being created.
func (p logPlace) List(ctx context.Context) (l history.Listing, err error) {
	names, err := p.names(ctx, history.Dir)
	if err != nil {
		return l, err
	}
	for _, n := range names {
		if name, err := history.ParseName(n); err == nil {
			l.Entries = append(l.Entries, name)
		}
	}
	slices.SortFunc(l.Entries, history.Name.Compare)
	if names, err = p.names(ctx, layout.PrunedDir); err != nil {
		return l, err
	}
	for _, n := range names {
		first, last, _ := strings.Cut(n, "_")
		a, err1 := history.ParseName(first)
		b, err2 := history.ParseName(last)
		if err1 == nil && err2 == nil {
			l.Pruned = append(l.Pruned, history.Range{First: a, Last: b})
		}
	}
	return l, nil
}

func (p logPlace) names(ctx context.Context, dir string) ([]string, error) {
	entries, err := p.Source.List(ctx, dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil // a repository that has no such directory yet
	}
	names := make([]string, 0, len(entries))
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names, err
}

// QuarantineStale renames the data of the entries behind fork in its epoch to quarantine: they are stale, so they are
// no part of the history, and repozo, which goes by the names of files, must not take them for it. It returns the new
// names. Entries stay.
func QuarantineStale(ctx context.Context, p backend.Place, log *history.Log, fork history.Ref) (renamed []string,
	err error) {
	listing, err := log.Listing(ctx)
	if err != nil {
		return nil, err
	}
	var files []string
	for _, name := range listing.Entries {
		if name.Epoch != fork.Epoch || name.Number <= fork.Number {
			continue
		}
		r, err := log.Read(ctx, name)
		if err != nil {
			return nil, err
		}
		if r.Data != nil && !r.Data.Empty() {
			files = append(files, r.Data.File)
		}
	}
	return QuarantineFiles(ctx, p, files)
}

// Quarantine renames data files to names that nobody reads, and returns those names; "" when there is no such file.
func Quarantine(ctx context.Context, p backend.Place, names ...string) (string, error) {
	renamed, err := QuarantineFiles(ctx, p, names)
	return strings.Join(renamed, ", "), err
}

// QuarantineFiles renames data files to names that nobody reads, and returns those names. At every moment repozo reads
// a state that was backed up: first the lines of the deltas leave their .dat, then the files go, the newest first. A
// crash leaves, at each point:
//
//	dat mended    the files under their names, and the .dat without some of them
//	quarantined   some of the files renamed; the next call renames the others
func QuarantineFiles(ctx context.Context, p backend.Place, files []string) (renamed []string, err error) {
	repo, err := Open(ctx, p)
	if err != nil {
		return nil, err
	}
	files = slices.DeleteFunc(slices.Clone(files), func(f string) bool { return !repo.Has(f) })
	if err := backend.Require(p, backend.CanRename, "quarantine"); err != nil && len(files) > 0 {
		return nil, err
	}
	slices.Sort(files)
	if err := repo.RemoveDatLines(ctx, p, files); err != nil {
		return nil, err
	}
	for _, file := range slices.Backward(files) {
		names := []string{file}
		inc, _ := ParseFileName(file)
		// One second may have a full of ours and one of repozo's: the .dat is that of the full that it lists.
		lines, _, _ := repo.Dat(ctx, inc.Stamp)
		if inc.Kind == history.Full && (len(lines) == 0 || lines.Lists(file)) {
			names = append(names, string(inc.Stamp)+layout.DatExt)
		}
		for _, name := range names {
			to := durable.QuarantineName(name, 1)
			for n := 2; repo.Has(to); n++ { // it has one from before
				to = durable.QuarantineName(name, n)
			}
			if err := p.Rename(ctx, name, to); errors.Is(err, fs.ErrNotExist) {
				continue
			} else if err != nil {
				return renamed, err
			}
			renamed = append(renamed, to)
			crashpoint.At(ctx, "quarantined")
		}
	}
	return renamed, nil
}

// RemoveDatLines removes the lines of deltas from the .dat of their chains, in p, the place of r.
func (r *Repository) RemoveDatLines(ctx context.Context, p backend.Place, files []string) error {
	gone := make(map[string]bool, len(files))
	for _, file := range files {
		gone[file] = true
	}
	for _, file := range files {
		full := r.fullOf(StampOf(file))
		lines, _, err := r.Dat(ctx, full)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		rest := slices.DeleteFunc(slices.Clone(lines), func(l DatLine) bool {
			return l.Start > 0 && gone[l.File]
		})
		if err != nil || len(rest) == len(lines) { // what is no .dat lists nothing
			continue
		}
		if err := backend.WriteFile(ctx, p, string(full)+layout.DatExt, rest.Bytes()); err != nil {
			return err
		}
		r.dats[full] = datFile{lines: rest}
		crashpoint.At(ctx, "dat mended")
	}
	return nil
}

// PrunedSince reports whether retention may have removed something from a repository since a time.
func PrunedSince(dir backend.Dir, t time.Time) bool {
	names, err := os.ReadDir(dir.Path(layout.PrunedDir))
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(names) == 0 {
		return false
	}
	fi, err := os.Stat(dir.Path(layout.PrunedDir))
	return err != nil || fi.ModTime().After(t)
}
