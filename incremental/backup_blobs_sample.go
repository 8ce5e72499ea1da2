package incremental

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
)

// BlobSample names a few blobs that the repository got with its newest chain. If one of them is gone, so are others:
// blobs/ was removed, or its disk is not mounted. To look for all of them at each run would take too long.
type BlobSample struct {
	Epoch int          `json:"epoch,omitempty"`
	Chain history.Name `json:"chain,omitzero"`
	Blobs []blob.ID    `json:"blobs,omitempty"`
}

const sampledBlobs = 8

// add adds a blob of an increment. The first of the chain stays: later ones may have been written below a mount point.
func (s *BlobSample) add(e history.Record, id blob.ID) {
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

// FindBlobProblem returns an error when the last backup of this host into the repository has failed because blobs are
// missing on the master, or when the repository has lost blobs of its newest chain. It looks for a few of them. newest
// is the last increment.
func FindBlobProblem(ctx context.Context, repo backend.Dir, newest history.Record) error {
	hint := ReadHint(ctx, repo, ownHint)
	if missing := hint.Told[aboutMissing]; missing != "" {
		return fault.New(fault.Corrupt, "the last backup has failed: %s", missing).Remedy(bringBack)
	}
	return hint.Sample.check(repo, newest)
}

func (s *BlobSample) check(repo backend.Dir, newest history.Record) error {
	if !s.isOf(newest) {
		return nil
	}
	for _, id := range s.Blobs {
		path := repo.Path(blob.Store.Path(id.OID, id.TID))
		if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
			return fault.New(fault.Gap, "%s has lost blobs that it had, %s for example", repo, path).
				Remedy("mount %s, if it is a disk of its own; if they are lost, bring them again: zodbrepl backup "+
					"--full --blobs DIR", repo.Path("blobs"))
		}
	}
	return nil
}

// lookAtStore warns if the repository has lost blobs.
func (b *backup) lookAtStore() {
	b.hint.holds(aboutMissing, "")
	var err error
	if b.last != nil {
		err = b.hint.Sample.check(b.Repository, *b.last.Entry)
	}
	why := ""
	if err != nil {
		why = "lost"
	}
	b.hint.Warn(b.Log, "blob store", why, "the repository is not complete", "err", err, "next", fault.Next(err))
}
