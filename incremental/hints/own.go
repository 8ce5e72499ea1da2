package hints

import (
	"context"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/dirstate"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// Own is the hint of this host's backups into a repository: hints/own.
type Own struct {
	Header
	SeenLog
	// Exclusive is the directory that was verified to create names exclusively. See backend.ProveExclusive.
	Exclusive string `json:"exclusive,omitempty"`
	// Tidy is the repository's own directory as a backup left it that had listed it, or knew it, and left nothing to
	// settle there.
	Tidy dirstate.Files `json:"tidy,omitzero"`
	// Compared is the Data.fs that was compared whole with the chain, and has all of its bytes up to Boundary. It
	// proves as much as the source in an entry: with the same inode and the same boundary, the file is taken for the
	// one that was compared.
	Compared SourceFile          `json:"compared,omitzero"`
	Boundary repository.Boundary `json:"boundary,omitzero"`
	// UncomparedEpoch began with a full backup that is still to be compared with the chain before it; 0: none.
	UncomparedEpoch int `json:"uncompared_epoch,omitempty"`
	// Rollback is the stored file of the last full backup that was a rollback. It may have no entry yet.
	Rollback string `json:"rollback_file,omitempty"`
	// Blobs is the increment up to which the repository has the blobs of the newest chain.
	Blobs history.Ref `json:"blobs,omitzero"`
	// Examined is the increment up to which that chain lists the blobs of transformed records.
	Examined history.Ref `json:"blobs_examined,omitzero"`
	// Lacking lists the first blobs of that chain that were missing from the blob directory. Later runs check whether
	// one of them is back.
	Lacking []blob.ID `json:"lacking_blobs,omitempty"`
	// Look is the result of the last comparison of the blob directory with that chain.
	Look BlobLook `json:"blob_look,omitzero"`
	// Sample has a few of the blobs that the repository should have.
	Sample BlobSample `json:"blob_sample,omitzero"`
	// Magic has the first bytes of the Data.fs in the newest chain.
	Magic ChainMagic `json:"magic,omitzero"`
	// Chain is the newest chain, as the policy for full backups sees it.
	Chain ChainSize `json:"chain,omitzero"`

	// FailedSearch identifies, by its epoch, day and copies, the last search in which a promoted host found no copy
	// with the chain that it had applied as a standby. "" lets the next backup search again.
	FailedSearch string `json:"-"`
	// TriedHealing identifies the last healing of the repository after which a backup has tried to compare Data.fs
	// with an earlier chain.
	TriedHealing string `json:"-"`

	unmoved unmovedFindings
}

// ReadOwn returns the hint of this host's backups into a repository.
func ReadOwn(ctx context.Context, repo backend.Source) Own {
	return read[Own](ctx, repo, layout.OwnHint)
}

// Write replaces the hint in a repository.
func (h Own) Write(ctx context.Context, repo backend.Dir) error {
	return write(ctx, repo, layout.OwnHint, &h)
}

// CheckLost returns an error for a repository without a log if this host has seen an entry there. No standby would
// follow a new history in its place, and a former master could take the place of its successor. The host backs up data
// and blobs there; blobs may be "".
func (h Own) CheckLost(repo backend.Source, data, blobs string) error {
	if h.Log.Head.Name == (history.Name{}) {
		return nil
	}
	where := repo.String()
	again := fault.Run("backup", "-f", data, "-r", where)
	if blobs != "" {
		again = again.With("--blobs", blobs)
	}
	return fault.New(fault.Gap, "the log of %s is lost: its directory log/ is empty or missing", where).
		Keeping("nothing was written; recover can still use the backup files that are left").
		Remedy("if a target has this history, restore the log from the target: %s\n"+
			"if you have a copy of %s, restore it\n"+
			"only if there is no copy, begin a new history, which no existing standby follows: %s, then back "+
			"up again", again.With("--target", "TARGET"), where+"/"+history.Dir,
			fault.Run("retire", where, "--discard", "-r", where))
}

// SourceFile identifies the Data.fs that a backup has read. A pack or a recovery gives the path another inode.
type SourceFile struct {
	Path   string `json:"data"`
	Device uint64 `json:"device"`
	Inode  uint64 `json:"inode"`
}

// ChainMagic is the magic with which the full of a chain begins.
type ChainMagic struct {
	Chain history.Name `json:"full"`
	Magic string       `json:"magic"`
	Good  history.Name `json:"good_chain,omitzero"` // see history.Data.GoodChain
}

// ChainSize is what the policy for full backups needs to know of the newest chain. The hint has it, so that a backup
// reads no entry for that.
type ChainSize struct {
	Chain  history.Name `json:"full,omitzero"`
	Full   time.Time    `json:"full_at,omitzero"` // when it was made; after a wrong clock the stamps stay ahead
	Bytes  int64        `json:"full_stored_bytes,omitempty"`
	Deltas int64        `json:"delta_stored_bytes,omitempty"`
	Due    time.Time    `json:"due_since,omitzero"` // when a full was found due
	Tried  time.Time    `json:"tried_at,omitzero"`  // when the last full that was due was begun
}
