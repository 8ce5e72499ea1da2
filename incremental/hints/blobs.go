package hints

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// BlobLook is what a backup has found when it compared the blob directory with the newest chain, by names and sizes.
type BlobLook struct {
	lookedAt
	// Lacking counts the blobs that the repository has, and the directory lacks or has with another size. First is one
	// of them, with its size in the repository.
	Lacking int64   `json:"lacking_blob_count,omitempty"`
	First   blob.ID `json:"first_lacking_blob,omitzero"`
	Size    int64   `json:"first_lacking_bytes,omitempty"`
	// Larger is true if the file of First is larger than its backup. Such a blob is First before any other.
	Larger bool `json:"first_is_larger,omitempty"`
	// Recorded is true if the record of findings has the result. See Own.MoveFindings.
	Recorded bool `json:"recorded,omitempty"`
}

// Err returns the problem of a blob directory that is missing blobs of the repository, or nil.
func (l BlobLook) Err(repo backend.Dir) error {
	if l.Lacking == 0 {
		return nil
	}
	return fault.New(fault.Gap, "the blob directory %s is missing %s that Data.fs refers to, or has the wrong size "+
		"for them", l.Directory, fault.Count(l.Lacking, "blob")).
		Remedy("%s", repository.RestoreBlobsStep(repo.String(), l.Directory))
}

// lookedAt is what a BlobLook is good for. When one of these is another, the next backup looks again.
type lookedAt struct {
	Directory string       `json:"directory,omitempty"`
	Boot      string       `json:"boot_id,omitempty"`
	Epoch     int          `json:"epoch,omitempty"`
	Chain     history.Name `json:"chain,omitzero"`
}

// Covers reports whether l is of the same directory, boot, epoch and chain as other, so that it need not be repeated.
func (l BlobLook) Covers(other BlobLook) bool { return l.lookedAt == other.lookedAt }

// LastBlobLook returns what the last backup of this host into the repository knows of its blob directory.
func LastBlobLook(ctx context.Context, repo backend.Dir) BlobLook {
	return ReadOwn(ctx, repo).Look
}

// LastBlobDirectory returns the blob directory of this host's last backup into the repository, or "" if that had none.
// promoted is the epoch of a promoted node, else 0: an earlier epoch may be that of another Data.fs.
func LastBlobDirectory(ctx context.Context, repo backend.Dir, promoted int) string {
	look := LastBlobLook(ctx, repo)
	if look.Chain == (history.Name{}) || look.Epoch < promoted { // a backup without a directory keeps only its path
		return ""
	}
	return look.Directory
}

// BlobSample names a few blobs that the repository got with its newest chain. If one of them is gone, so are others:
// blobs/ was removed, or its disk is not mounted. To look for all of them at each run would take too long.
type BlobSample struct {
	Epoch int          `json:"epoch,omitempty"`
	Chain history.Name `json:"chain,omitzero"`
	Blobs []blob.ID    `json:"blobs,omitempty"`
}

const sampledBlobs = 8

// Add adds a blob of an increment. The first of the chain stays: later ones may have been written below a mount point.
func (s *BlobSample) Add(e history.Record, id blob.ID) {
	if !s.isOf(e) {
		*s = BlobSample{Epoch: e.Name.Epoch, Chain: e.Data.Chain}
	}
	s.Blobs = append(slices.Clone(s.Blobs), id)
	if len(s.Blobs) > sampledBlobs {
		s.Blobs = slices.Delete(s.Blobs, 1, 2)
	}
}

// isOf reports whether the sample is of the chain that an increment belongs to. Nothing removes blobs of the newest
// chain, unless a promotion has made its increments stale.
func (s *BlobSample) isOf(e history.Record) bool {
	return s.Epoch == e.Name.Epoch && s.Chain == e.Data.Chain
}

// CheckSample is BlobSample.Check for the sample of the last backup of this host into the repository.
func CheckSample(ctx context.Context, repo backend.Dir, newest history.Record) error {
	sample := ReadOwn(ctx, repo).Sample
	return sample.Check(repo, newest)
}

// Covers reports whether the sample has a blob of the chain of newest, the last increment.
func (s *BlobSample) Covers(newest history.Record) bool { return s.isOf(newest) && len(s.Blobs) > 0 }

// Check returns an error when the repository has lost a blob of the sample. newest is its last increment.
func (s *BlobSample) Check(repo backend.Dir, newest history.Record) error {
	if !s.isOf(newest) {
		return nil
	}
	for _, id := range s.Blobs {
		path := repo.Path(blob.Store.Path(id.OID, id.TID))
		if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
			return fault.New(fault.Gap, "%s has lost blobs, for example %s", repo, path).
				Remedy("if %s is a separate file system, mount it\n%s\n"+
					"if the blobs are lost, back them up again: %s",
					repo.Path("blobs"), fault.FromCopy(repo.String()), fault.Run("backup", "--full", "--blobs", "DIR"))
		}
	}
	return nil
}
