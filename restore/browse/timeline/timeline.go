// Package timeline opens the states of one database for reading: a Data.fs if that has the moment, and else the chains
// of a repository, from the newest to the oldest.
//
//	s := timeline.Source{Data: "Data.fs", Repository: repo, Scratch: "/var/tmp"}
//	err := s.Each(ctx, func(f *timeline.File) (more bool, err error) { ... f.Locate(ctx, path) ... })
//
// The Data.fs may be a file that rejoin has saved: see [Saved].
//
// It changes and locks neither. Only a chain needs scratch space, and only one at a time.
package timeline

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/diff"
)

// ErrNotFound is matched by the error about an object that no state of a search has.
var ErrNotFound = errors.New("not found")

// ErrNoObject is the ErrNotFound about a path that leads to a value within a record.
var ErrNoObject = fmt.Errorf("%w: no persistent object", ErrNotFound)

// Source says where the states are. It needs Data or Repository.
type Source struct {
	Data, Blobs string // a Data.fs, which a server may be using, and its blob directory
	Repository  backend.Source
	// BlobStore has the blobs of a Data that is read without a Repository; may be nil.
	BlobStore backend.Source
	Scratch   string
	At        catalog.Moment
	// IsExact asks for At as the backups have it. Otherwise At is zero, and Data is read to its end.
	IsExact bool
	// UsesIndex reads the index file of Data instead of all its headers. A graph.Map cannot be made then.
	UsesIndex bool
	// NeedsIntact reads the backups in place of a Data that is known to be damaged, if they have all its transactions.
	// So does IsExact.
	NeedsIntact bool
	Jobs        int
	Seen        *restore.Seen
	// Others have earlier chains too; may be nil.
	Others catalog.OtherCopies
	// Needs say which chains may be skipped; nil: only the beginnings of later ones.
	Needs *catalog.SearchNeeds

	Log      *slog.Logger
	Progress backend.Progress  // may be nil
	Tell     func(line string) // gets what a waiting person should know

	saved *Saved // nil: rejoin has not saved Data
}

// File is a Data.fs or a chain, up to the moment.
type File struct {
	graph.View
	Chain repository.Stamp // "": it is Source.Data
	// Repository is the copy that has the chain, or the backups of Source.Data; nil: there is none.
	Repository backend.Source
	// Fulls are the full backups of Repository, the oldest first; nil: none are known.
	Fulls []repository.Increment
	// Damage is the error about a chain that was made of a damaged Data.fs; nil: none is known.
	Damage error
	// Doubt says why the file may be missing the last transactions up to the moment; nil: nothing suggests that.
	Doubt error
	// Altered is the error about a Data.fs or a saved file that is known to differ from its hashes.
	Altered error

	describe func(context.Context, []blob.Blob) error // nil: there is no repository
	trees    *Trees
}

// Each calls use with the file that has the moment, and while that returns true, with those of the time before. A file
// is valid until use returns. The errors are those of use and of restore.Snapshots.
func (s Source) Each(ctx context.Context, use func(*File) (more bool, err error)) error {
	trees := OpenTrees(s.Blobs)
	defer trees.Close()
	s.saved = SavedAt(s.Data)
	if s.saved != nil && (s.saved.IsEnd || s.Repository == nil) {
		trees.add(s.Data + diff.BlobsExt)
		return s.useSaved(ctx, func(f *File) error {
			f.trees = trees
			if err := s.attachBlobStore(ctx, f); err != nil {
				return err
			}
			_, err := use(f)
			return err
		})
	}

	o := s.snapshotOptions()
	var doubt error
	if s.Data != "" {
		f, closer, err := s.openData(ctx)
		switch {
		case err == nil:
			defer closer.Close()
			f.trees, o.Beside = trees, f.File()
			if err := s.attachBlobStore(ctx, f); err != nil {
				return err
			}
			if more, err := use(f); !more || err != nil || !s.HasBackups() {
				return err
			}
		case s.Repository == nil && !s.acceptsAnyCopy() || ctx.Err() != nil:
			return err
		case errors.Is(err, fault.Gap), errors.Is(err, fs.ErrNotExist), errors.Is(err, errBackupIsBetter):
		case s.IsExact:
			s.Log.Warn("Data.fs cannot be read: using its backups", "data", s.Data, "err", err)
		default:
			doubt = Unusable(err)
		}
	}
	if err := backend.RequireUnsealed(s.Repository); err != nil {
		return err
	}
	return restore.Snapshots(ctx, o, func(c *restore.Snapshot) (ok bool, err error) {
		f := &File{View: graph.NewView(c.File, c.Index, c.End), Chain: c.Chain, Repository: c.Source,
			Fulls: c.Fulls(), Damage: c.Damage, Doubt: doubt, describe: c.Describe, trees: trees}
		if s.At.TID != 0 {
			if f.View, ok, err = f.UpTo(ctx, s.At.TID); !ok {
				return true, err
			}
		}
		return use(f)
	})
}

// Unusable returns the problem of an answer that is from the backups, because Data.fs has failed with an error.
func Unusable(err error) error {
	return fault.New(nil, "Data.fs may have a later state, but only its backups can be used").Because(err).
		Remedy("to ask for the state of the last backup, add --at latest")
}

// HasBackups reports whether there is a repository, or another copy.
func (s *Source) HasBackups() bool { return s.Repository != nil || s.Others != nil }

func (s *Source) acceptsAnyCopy() bool {
	return s.Others != nil && s.Needs != nil && s.Needs.AcceptsAnyCopy
}

func (s *Source) snapshotOptions() restore.SnapshotOptions {
	announce := func(chain repository.Stamp, size int64) {
		s.Tell(fmt.Sprintf("reading the chain %s into %s of scratch space in %s", chain, units.Bytes(size), s.Scratch))
	}
	announceSearch := func(chains int, size int64) {
		s.Tell(fmt.Sprintf("the search goes on in %s, and reads at most %s; Ctrl-C ends it",
			fault.Count(chains, "earlier chain"), units.Bytes(size)))
	}
	return restore.SnapshotOptions{Source: s.Repository, Others: s.Others, Needs: s.Needs, At: s.At,
		Scratch: s.Scratch,
		Jobs:    s.Jobs, Log: s.Log, Progress: s.Progress, Seen: s.Seen, Earlier: true, Announce: announce,
		AnnounceSearch: announceSearch}
}

// PackedTo returns the last transaction that a pack has changed, unless it is not after since. Else it returns 0.
func (f *File) PackedTo(ctx context.Context, since filestorage.TID) (filestorage.TID, error) {
	before, ok, err := f.UpTo(ctx, since)
	if ok || err != nil {
		return 0, err
	}
	t, _, err := before.Last()
	return t.TID, err
}
