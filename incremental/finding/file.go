package finding

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
)

// Format is the format of the stored findings that this program reads and writes.
const Format = 1

const (
	fileExt    = ".json"
	readTries  = 3
	maxFiles   = 200     // in a directory: there is one for each kind and depth
	maxProblem = 4 << 10 // bytes; an escape in JSON takes 6
)

// document is the content of a file. A reader ignores keys that it does not know.
type document struct {
	Format int `json:"format"`
	Finding
	Steps [][]string `json:"remedy_parts,omitempty"` // see fault.Step.Parts
	storedExtent
	IsPutOff bool `json:"is_put_off,omitempty"` // see fault.PutOff
}

// directory holds findings, each in a file KIND.DEPTH.RANDOM.json; see Kind.ext for the exception.
type directory struct {
	place backend.Source
	name  string
}

func (d directory) String() string {
	return fault.Path(strings.TrimSuffix(d.place.String(), "/"), d.name)
}

// file is a stored finding. If it cannot be read, its name still gives the kind and the depth.
type file struct {
	Finding
	in     directory // without a place: it is not stored in this record
	name   string
	err    error
	mayRun bool // it announces an examination, and does not count yet
}

func (f file) path() string { return f.in.name + "/" + f.name }

// read returns the files of a directory. If one is removed meanwhile, its replacement may be missing from the listing,
// so the directory is listed again.
func (d directory) read(ctx context.Context) (files []file, err error) {
	for range readTries {
		files, err = d.readOnce(ctx)
		if !slices.ContainsFunc(files, func(f file) bool { return errors.Is(f.err, fs.ErrNotExist) }) {
			break
		}
	}
	return files, err
}

func (d directory) readOnce(ctx context.Context) (files []file, err error) {
	entries, err := d.place.List(ctx, d.name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	cleared := d.cleared(ctx, entries)
	if err == nil && len(entries)-2*len(cleared) > maxFiles {
		err = fmt.Errorf("it has more than %d files", maxFiles)
	}
	if err != nil {
		return nil, fault.New(nil, "cannot read the findings in %s", d).Because(err)
	}
	for _, e := range entries {
		if f, ok := parseName(e.Name()); ok && !cleared[e.Name()] { // other names are temporary, or foreign
			counts := true
			switch f.in = d; {
			case f.isRunning():
				counts = f.readKilled(ctx)
			case f.isBegun():
				counts = f.readBegun(ctx, e)
			default:
				f.err = f.read(ctx)
			}
			if counts {
				files = append(files, f)
			}
		}
	}
	return files, nil
}

// clearedExt follows the name of a finding in the name of a mark. An account that may not delete in a bucket creates
// the mark instead.
const clearedExt = ".cleared"

// cleared returns the names of the findings that have a mark. If the place is encrypted, a name may be forged.
func (d directory) cleared(ctx context.Context, entries []fs.DirEntry) map[string]bool {
	names, traits := map[string]bool{}, backend.AbilitiesOf(d.place)
	for _, e := range entries {
		name, ok := strings.CutSuffix(e.Name(), clearedExt)
		if ok = ok && traits.Has(backend.StoresObjects); ok && traits.Has(backend.IsEncrypted) {
			_, err := backend.ReadSmall(ctx, d.place, d.name+"/"+e.Name(), backend.MaxCreate)
			ok = err == nil
		}
		if ok {
			names[name] = true
		}
	}
	return names
}

func parseName(name string) (f file, ok bool) {
	parts := strings.Split(name, ".")
	exts := []string{Kind(parts[0]).ext(), runningExt, begunExt}
	if len(parts) != 4 || !slices.Contains(exts, "."+parts[3]) || parts[0] == "" {
		return file{}, false
	}
	depth, err := strconv.Atoi(parts[1])
	return file{Finding: Finding{Kind: Kind(parts[0]), Depth: Depth(depth)}, name: name}, err == nil
}

func (f *file) read(ctx context.Context) error {
	where := f.in.String() + "/" + f.name
	b, err := backend.ReadSmall(ctx, f.in.place, f.path(), backend.MaxCreate)
	if err != nil {
		return fault.New(nil, "cannot read the finding %s", where).Because(err)
	}
	var doc document
	err = json.Unmarshal(b, &doc)
	switch {
	case doc.Format > Format:
		return fault.Later(nil, where+": a finding", doc.Format, Format)
	case err != nil || doc.Format != Format || doc.Kind != f.Kind || doc.Depth != f.Depth:
		return fault.New(nil, "the finding %s is damaged", where).Because(err).
			Remedy("repeat the examination that clears this kind of finding; the manual lists them under " +
				"\"Findings\"")
	}
	f.Finding = doc.Finding.WithExtent(doc.extentAt(doc.Depth))
	f.next = fault.FromParts(doc.Steps)
	f.isPutOff = doc.IsPutOff
	return nil
}

// write stores a finding in a new file.
func (d directory) write(ctx context.Context, found Finding, ext string) (file, error) {
	place, ok := d.place.(backend.Place)
	if !ok {
		return file{}, fmt.Errorf("%s is open for reading only", d.place)
	}
	var id [8]byte
	rand.Read(id[:]) // never fails
	f := file{Finding: found, in: d, name: fmt.Sprintf("%s.%d.%x%s", found.Kind, found.Depth, id, ext)}
	b, err := found.marshal()
	if err != nil {
		return file{}, err
	}
	return f, place.Create(ctx, f.path(), b)
}

func (f Finding) marshal() ([]byte, error) {
	b, err := json.MarshalIndent(document{Format, f, f.next.Parts(), storedExtentOf(f.extent), f.isPutOff}, "", "  ")
	return append(b, '\n'), err
}

func (f file) remove(ctx context.Context) error {
	switch place := f.in.place.(type) {
	case nil:
		return nil
	case backend.Place:
		err := place.Remove(ctx, f.path())
		if errors.Is(err, fs.ErrPermission) && backend.AbilitiesOf(place).Has(backend.StoresObjects) {
			if f.isBegun() {
				return backend.WriteFile(ctx, place, f.path(), nil)
			}
			return place.Create(ctx, f.path()+clearedExt, []byte("cleared\n"))
		}
		return err
	}
	return fmt.Errorf("%s is open for reading only", f.in.place)
}
