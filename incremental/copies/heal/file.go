package heal

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/finding/extent"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// File is a stored file as the log describes it.
type File struct {
	Name   string
	Size   int64 // -1: not known
	SHA256 history.Hash
	// PatchSize and PatchSHA256 describe the other content that a full backup may have; 0: there is none.
	PatchSize   int64
	PatchSHA256 history.Hash

	unlogged *repository.Increment // only a .dat describes it, by its raw bytes
	examined *repository.Increment // see WithEntry
}

// WithEntry returns a data file whose check also decodes it, and compares its transactions with its entry.
func (f File) WithEntry(inc repository.Increment) File {
	f.examined = &inc
	return f
}

// IsDecoded reports whether the check decodes the file, which takes some MiB.
func (f File) IsDecoded() bool { return f.examined != nil || f.unlogged != nil }

// DataOf returns the data file of an increment.
func DataOf(inc repository.Increment) File {
	if inc.Entry == nil {
		f := File{Name: inc.File, Size: -1, unlogged: &inc}
		if strings.HasSuffix(inc.File, "fs") { // it is not compressed
			f.Size = inc.End - inc.Start
		}
		return f
	}
	f := File{Name: inc.File, Size: inc.Entry.Data.StoredSize, SHA256: inc.Entry.Data.StoredSHA256}
	if p := inc.Entry.Data.Patch; p != nil {
		f.PatchSize, f.PatchSHA256 = p.StoredSize, p.StoredSHA256
	}
	return f
}

// Whole returns a full backup whose check accepts no patch.
func (f File) Whole() File { return File{Name: f.Name, Size: f.Size, SHA256: f.SHA256} }

// Patch returns a full backup whose check accepts only its patch.
func (f File) Patch() File { return File{Name: f.Name, Size: f.PatchSize, SHA256: f.PatchSHA256} }

// As returns the content that a stored file of that size must have.
func (f File) As(size int64) File {
	if size > 0 && size == f.PatchSize {
		return f.Patch()
	}
	return f
}

// BlobOf returns the file of a stored blob.
func BlobOf(b blob.Blob) File {
	return File{Name: blob.Store.Path(b.OID, b.TID), Size: b.Size, SHA256: b.SHA256}
}

// MeasureBlob returns a blob with the size and the hash of its file, for one that its list has without them.
func MeasureBlob(ctx context.Context, src backend.Source, id blob.ID) (b blob.Blob, err error) {
	f, err := blob.In(src).OpenBlob(ctx, id)
	if err != nil {
		return b, err
	}
	defer f.Close()
	sum := sha256.New()
	b.ID = id
	b.Size, err = io.Copy(sum, &streams.Meter{Ctx: ctx, R: f})
	sum.Sum(b.SHA256[:0])
	return b, err
}

// Check reads the file in a copy, and returns nil if it is the one that the log describes. If the key does not decrypt
// it, that shows only that it has the size and was stored for that hash, and of a full backup that no byte has
// changed.
func (f File) Check(ctx context.Context, src backend.Source) error {
	err := f.read(ctx, src)
	if sealed, ok := errors.AsType[*backend.SealedError](err); ok {
		err = f.checkSealed(ctx, src, sealed)
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = fault.New(fault.Gap, "%s is missing", fault.Path(src, f.Name))
	}
	if fault.IsDamage(err) {
		return extent.MarkFile(err, f.Name)
	}
	return err
}

// CheckContent is Check for a file of src that is open.
func (f File) CheckContent(ctx context.Context, src backend.Source, content *streams.StableFile) error {
	return f.Check(ctx, fetched{src, content})
}

func (f File) read(ctx context.Context, src backend.Source) error {
	if f.unlogged != nil {
		return f.unlogged.Copy(ctx, src, io.Discard, 0)
	}
	if inc := f.examined; inc != nil {
		if f.PatchSize > 0 { // damage in a base is none of this file
			if isPatch, err := catalog.IsPatch(ctx, src, f.Name); isPatch || err != nil {
				return cmp.Or(err, inc.VerifyStored(ctx, src))
			}
		}
		_, err := Examine(ctx, src, *inc, filestorage.NewChecker(inc.File, inc.Start), io.Discard, 1)
		return err
	}
	stored, err := src.Open(ctx, f.Name)
	if err != nil {
		return err
	}
	defer stored.Close()
	in := &streams.Meter{Ctx: ctx, R: stored, Sum: sha256.New()}
	if f.Size >= 0 {
		in.R = io.LimitReader(stored, f.Size+1)
	}
	if _, err := io.Copy(io.Discard, in); err != nil {
		return err
	}
	f = f.As(in.N)
	return f.compare(src, in.N, history.Hash(in.Sum.Sum(nil)) == f.SHA256)
}

func (f File) checkSealed(ctx context.Context, src backend.Source, sealed *backend.SealedError) error {
	place, ok := src.(backend.Place)
	if !ok {
		return sealed.Of(src.String())
	}
	facts, err := place.Facts(ctx, f.Name)
	if f = f.As(facts.Size); err == nil {
		err = f.compare(src, facts.Size, f.unlogged != nil || sealed.Is(f.SHA256))
	}
	if err != nil || sealed.Verify == nil {
		return err
	}
	return sealed.Verify(ctx)
}

func (f File) compare(src backend.Source, size int64, hasHash bool) error {
	switch {
	case f.Size >= 0 && size != f.Size:
		return fault.New(fault.Corrupt, "%s does not have the %d bytes that the log records", fault.Path(src, f.Name),
			f.Size)
	case !hasHash:
		return fault.New(fault.Corrupt, "%s does not have the hash that the log records", fault.Path(src, f.Name))
	}
	return nil
}
