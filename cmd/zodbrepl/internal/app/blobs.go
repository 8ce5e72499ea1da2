package app

import (
	"context"

	"github.com/urfave/cli/v2"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/node"
)

// BlobOptions say how a command treats blobs, besides their directory.
type BlobOptions struct{ NoBlobs, SkipMissingBlobs, BlobLink bool }

// BlobFlags are the flags of a command that backs up.
func (o *BlobOptions) BlobFlags(dir *string) []cli.Flag {
	return []cli.Flag{
		TextFlag(dir, "blobs", "",
			"back up the blobs from the blob directory `DIR`; by default that of the last backup"),
		BoolFlag(&o.NoBlobs, "no-blobs", "do not back up blobs: another tool backs them up"),
		BoolFlag(&o.SkipMissingBlobs, "skip-missing-blobs",
			"skip blobs that are missing from the blob directory; the repository records them as missing"),
		BoolFlag(&o.BlobLink, "blob-link", "hard-link blobs into the repository instead of copying them, if it is "+
			"on the same file system. Damage to a blob then also damages its backup"),
	}
}

// LastBlobs returns the blob directory that a Data.fs has had: that of its last backup into the repository, or else
// the one that watch has filled. nil: none is known.
func LastBlobs(ctx context.Context, repo backend.Dir, st node.State) (*node.Blobs, error) {
	promoted := 0
	if st.Role == node.Promoted {
		promoted = st.Epoch()
	}
	limit := timeout.Limit{Where: repo, After: backend.FirstAnswer} // this is the first request to the repository
	dir, err := timeout.Get(ctx, limit, func() (string, error) {
		return hints.LastBlobDirectory(ctx, repo, promoted), nil
	}, nil)
	if dir != "" && st.Role != node.Standby {
		return &node.Blobs{Directory: dir}, nil
	}
	return st.Blobs, err
}

// BlobsIn returns what the options say about the blob directory dir. last is its default, and may be nil.
func (o *BlobOptions) BlobsIn(dir string, last *node.Blobs) (incremental.BlobOptions, error) {
	b := incremental.BlobOptions{Directory: dir, None: o.NoBlobs, Link: o.BlobLink, SkipMissing: o.SkipMissingBlobs}
	if last != nil && b.Directory == "" && !b.None {
		b.Directory = last.Directory
	}
	switch {
	case b.Directory != "" && b.None:
		return b, fault.New(fault.Usage, "--blobs and --no-blobs exclude each other")
	case b.Directory == "" && (b.Link || b.SkipMissing):
		return b, fault.New(fault.Usage, "--blob-link and --skip-missing-blobs need --blobs")
	}
	return b, nil
}
