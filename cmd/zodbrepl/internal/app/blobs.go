package app

import (
	"sync"

	"github.com/urfave/cli/v2"

	"zodbrepl/incremental"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// BlobOptions say how a command treats blobs, besides their directory.
type BlobOptions struct{ NoBlobs, SkipMissingBlobs, BlobLink bool }

// BlobFlags are the flags of a command that backs up.
func (o *BlobOptions) BlobFlags(dir *string) []cli.Flag {
	return []cli.Flag{
		TextFlag(dir, "blobs", "", "also back up the blobs, from the blob directory `DIR`"),
		BoolFlag(&o.NoBlobs, "no-blobs", "do not warn that blobs are not backed up: another tool backs them up"),
		BoolFlag(&o.SkipMissingBlobs, "skip-missing-blobs",
			"skip blobs that are missing from the blob directory; the repository records them as missing"),
		BoolFlag(&o.BlobLink, "blob-link", "hard-link blobs into the repository instead of copying them, if it is "+
			"on the same file system. Damage to a blob then also damages its backup"),
	}
}

// BlobsIn returns what the options say about the blob directory dir. watched is that of a node that was a standby: the
// backups of a promoted one have its blobs, also if nobody thinks of them during a failover. nil: none is known.
func (o *BlobOptions) BlobsIn(dir string, watched *node.Blobs) (incremental.BlobOptions, error) {
	b := incremental.BlobOptions{Directory: dir, None: o.NoBlobs, Link: o.BlobLink, SkipMissing: o.SkipMissingBlobs,
		Told: new(sync.Once)}
	if watched != nil && b.Directory == "" && !b.None {
		b.Directory = watched.Directory
	}
	switch {
	case b.Directory != "" && b.None:
		return b, fault.New(fault.Usage, "--blobs and --no-blobs exclude each other")
	case b.Directory == "" && (b.Link || b.SkipMissing):
		return b, fault.New(fault.Usage, "--blob-link and --skip-missing-blobs need --blobs")
	}
	return b, nil
}
