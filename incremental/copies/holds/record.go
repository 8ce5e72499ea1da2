package holds

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"path"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
)

// File is the name of the record in a copy. It exists only while there are holds.
const File = "findings/prune.held"

const (
	format    = 1
	maxRecord = 16 << 20

	// overdue is the time for which a chain may be held without a warning.
	overdue = 7 * 24 * time.Hour
	// lapse is the age at which a record no longer counts: the copy is not pruned any more.
	lapse = 32 * 24 * time.Hour
)

// Record has the holds that the last prune of a copy has obeyed.
type Record struct {
	Format int       `json:"format"`
	At     time.Time `json:"pruned_at"`
	// Keep has the values of the --keep options of that prune, by their names.
	Keep  map[string]string `json:"keep"`
	Holds []Hold            `json:"holds"`
}

// IsOverdue reports whether two prunes that were a week apart have kept the same chain.
func (r Record) IsOverdue(h Hold) bool { return r.At.Sub(h.Since()) >= overdue }

// Read returns the record of a copy, or the zero value if it has none that counts.
func Read(ctx context.Context, src backend.Source, now time.Time) (Record, error) {
	if exists, err := exists(ctx, src); err != nil || !exists {
		return Record{}, err
	}

	var r Record
	b, err := backend.ReadSmall(ctx, src, File, maxRecord)
	if err == nil {
		err = json.Unmarshal(b, &r)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return Record{}, nil
	case r.Format > format:
		return Record{}, fault.Later(nil, fault.Path(src, File)+": a record of holds", r.Format, format)
	case err != nil || r.Format != format:
		return Record{}, fault.New(nil, "cannot read which expired backups %s keeps", src).Because(err).
			Remedy("the next prune of that copy replaces %s", fault.Path(src, File))
	case now.Sub(r.At) > lapse:
		return Record{}, nil
	}
	return r, nil
}

// exists asks for the listing that a reader of findings has anyway.
func exists(ctx context.Context, src backend.Source) (bool, error) {
	entries, err := src.List(ctx, path.Dir(File))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == path.Base(File) }), err
}

// Store replaces the record of a copy atomically, or removes it if there is no hold. Its loss costs the ages of the
// holds, and removes no chain.
func (r Record) Store(ctx context.Context, p backend.Place) error {
	if len(r.Holds) == 0 {
		if exists, err := exists(ctx, p); err != nil || !exists {
			return err
		}
		if err := p.Remove(ctx, File); !errors.Is(err, fs.ErrPermission) {
			return err
		}
		r.Holds = []Hold{} // for an account that may not delete
	}

	r.Format = format
	r.At = r.At.UTC().Truncate(time.Second)
	b, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	return backend.WriteFile(ctx, p, File, append(b, '\n'))
}

// StoreShortened is Store for a record from which holds were deleted. It needs no free space, because those holds may
// have filled the disk: the old record then gives up its space. If a crash or another writer prevents the new record,
// the next prune stores one.
func (r Record) StoreShortened(ctx context.Context, p backend.Place) error {
	if err := r.Store(ctx, p); !fault.MayBeFull(err) {
		return err
	}
	if err := p.Remove(ctx, File); err != nil {
		return err
	}
	if err := r.Store(ctx, p); !fault.MayBeFull(err) {
		return err
	}
	return nil
}
