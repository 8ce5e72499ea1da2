package timeline

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/moment"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/restore"
	"zodbrepl/restore/diff"
)

// Saved describes a file that rejoin has saved: a whole Data.fs, or only its end. An end is read together with a base,
// which is any Data.fs or chain that has the same bytes up to the last common transaction:
//
//	base    | common transactions | those of the new master ...
//	saved                         | lost transactions |
type Saved struct {
	Data   string          // the Data.fs from which it was taken
	Common filestorage.TID // the last transaction that the new master has too
	IsEnd  bool
}

// ErrNoBase is matched by the error about a saved end whose base was not found.
var ErrNoBase = errors.Join(ErrNotFound, fault.Gap)

// SavedAt returns nil unless rejoin has saved the file at a path. An end is known by its head, a whole Data.fs only by
// its name.
func SavedAt(path string) *Saved {
	if path == "" {
		return nil
	}

	var saved *Saved
	dir, name := filepath.Split(path)
	if data, rest, ok := strings.Cut(name, diff.DivergedExt); ok {
		tid, _, _ := strings.Cut(rest, ".")
		if common, err := moment.ParseTID(tid); err == nil || tid == filestorage.TID(0).String() {
			saved = &Saved{Data: dir + data, Common: common}
		}
	}

	_, head, closer, err := diff.OpenData(path)
	if err != nil { // Each reports it
		return saved
	}
	defer closer.Close()
	switch {
	case head == nil:
		return saved
	case saved == nil:
		return &Saved{Data: head.Data, Common: head.LastTID, IsEnd: true}
	}
	return &Saved{Data: saved.Data, Common: head.LastTID, IsEnd: true}
}

// IsSavedEnd reports whether the file at a path is the saved end of a Data.fs.
func IsSavedEnd(path string) bool {
	saved := SavedAt(path)
	return saved != nil && saved.IsEnd
}

// useSaved calls use with a file that rejoin has saved. The base of an end is from the repository if there is one, and
// else from this host.
func (s *Source) useSaved(ctx context.Context, use func(*File) error) error {
	file, head, closer, err := diff.OpenData(s.Data)
	if err != nil {
		return err
	}
	defer closer.Close()

	if head == nil {
		f, err := s.openFile(ctx, file, file, 0)
		if err != nil {
			return err
		}
		return use(f)
	}
	if s.Repository != nil {
		return s.useWithChain(ctx, savedEnd{file, head}, use)
	}

	var unread error
	for _, path := range []string{s.saved.Data, head.Data, s.saved.Data + ".old"} {
		base, closer, err := filestorage.Open(path)
		isBase := false
		if err == nil {
			defer closer.Close()
			isBase, err = head.Holds(base)
		}
		if isBase {
			f, err := s.openJoined(ctx, base, savedEnd{file, head})
			if err != nil {
				return err
			}
			return use(f)
		}
		if path == s.saved.Data {
			unread = err
		}
	}
	return s.noBase(s.saved.Data).Because(unread)
}

type savedEnd struct {
	*filestorage.File
	head *diff.Diverged
}

// useWithChain takes the base from the backups. A chain after a pack may have the common transaction, but at another
// position.
func (s *Source) useWithChain(ctx context.Context, end savedEnd, use func(*File) error) error {
	o := s.snapshotOptions()
	o.At = catalog.MomentAt(s.saved.Common)
	o.Others = s.Others // without the needs: the base must have the same bytes, so no chain replaces another
	isBase := false
	err := restore.Snapshots(ctx, o, func(c *restore.Snapshot) (more bool, err error) {
		isBase, err = end.head.Holds(c.File)
		if err != nil {
			return false, err
		}
		if !isBase {
			last, _, err := c.File.LastBefore(c.End)
			return last.TID >= s.saved.Common, err
		}

		f, err := s.openJoined(ctx, c.File, end)
		if err != nil {
			return false, err
		}
		f.Repository, f.Damage, f.describe = c.Source, c.Damage, c.Describe
		return false, use(f)
	})
	if err == nil && !isBase {
		return s.noBase(s.Repository.String())
	}
	return err
}

func (s *Source) noBase(where string) *fault.Error {
	return fault.New(ErrNoBase, "%s has only the transactions after %s, and the database that they continue is not "+
		"in %s", s.Data, s.saved.Common, where).
		Remedy("with -r, give a copy that has the chain from the time of the failover, such as the former master's "+
			"repository\nif there is none, take the uploaded files from %s", s.Data+diff.BlobsExt)
}

// openJoined opens the Data.fs that the former master had. A damaged end is read too: there is no other copy of it.
func (s *Source) openJoined(ctx context.Context, base *filestorage.File, end savedEnd) (*File, error) {
	head := end.head
	raw := end.Section(head.Position-head.Before, head.Position+head.Bytes)
	sum, err := streams.HexSum(sha256.New(), &streams.Meter{Ctx: ctx, R: raw})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.Data, err)
	}

	whole, err := filestorage.NewFile(joined{base, end.File}, s.Data)
	if err != nil {
		return nil, err
	}
	if err := s.requireGivenTID(ctx, whole); err != nil {
		return nil, err
	}
	f, err := s.openFile(ctx, whole, whole, 0)
	if err == nil && sum != head.SHA256 {
		f.Altered = fault.New(fault.Corrupt, "%s differs from the hash in its head", s.Data).
			Remedy("check the content that was read from it; if the file is a copy, copy it again")
	}
	return f, err
}

// requireGivenTID returns an error if the moment was given by a tid that a file is known not to have. The error does
// not match catalog.ErrMomentMissing: each base has the same transactions, so no other copy can help.
func (s *Source) requireGivenTID(ctx context.Context, f *filestorage.File) error {
	tid := s.At.GivenTID()
	if tid == 0 {
		return nil
	}
	if _, has, err := f.FindTID(ctx, tid); has || err != nil { // the search reports damage
		return nil
	}
	missing := catalog.NoSuchTransaction(s.Data, tid)
	return fault.New(fault.Gap, "%v", missing).Remedy("%s", fault.NextStep(missing))
}

// joined is a base, and a saved end from its first position on.
type joined struct {
	base io.ReaderAt
	end  *filestorage.File
}

// Size implements filestorage.Reader.
func (j joined) Size() (int64, error) { return j.end.Size() }

// ReadAt implements io.ReaderAt.
func (j joined) ReadAt(p []byte, pos int64) (int, error) {
	inBase := j.end.First() - pos
	switch {
	case inBase <= 0:
		return j.end.ReadAt(p, pos)
	case inBase >= int64(len(p)):
		return j.base.ReadAt(p, pos)
	}

	n, err := j.base.ReadAt(p[:inBase], pos)
	if int64(n) < inBase {
		return n, err
	}
	rest, err := j.end.ReadAt(p[n:], j.end.First())
	return n + rest, err
}
