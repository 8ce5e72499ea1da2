package main

import (
	"sync"

	"github.com/urfave/cli/v2"

	"zodbrepl/incremental"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// blobOptions say how a command treats blobs, besides their directory.
type blobOptions struct{ noBlobs, skipMissingBlobs, blobLink bool }

// blobFlags are the flags of a command that backs up.
func (o *blobOptions) blobFlags(dir *string) []cli.Flag {
	return []cli.Flag{
		textFlag(dir, "blobs", "", "also back up the blobs, from the blob directory `DIR`"),
		boolFlag(&o.noBlobs, "no-blobs", "do not warn that blobs are not backed up: another tool backs them up"),
		boolFlag(&o.skipMissingBlobs, "skip-missing-blobs",
			"skip blobs that are missing from the blob directory; the repository records them as missing"),
		boolFlag(&o.blobLink, "blob-link", "hard-link blobs into the repository instead of copying them, if it is "+
			"on the same file system. Damage to a blob then also damages its backup"),
	}
}

// blobsIn returns what the options say about the blob directory dir. watched is that of a node that was a standby: the
// backups of a promoted one have its blobs, also if nobody thinks of them during a failover. nil: none is known.
func (o *blobOptions) blobsIn(dir string, watched *node.Blobs) (incremental.BlobOptions, error) {
	b := incremental.BlobOptions{Directory: dir, None: o.noBlobs, Link: o.blobLink, SkipMissing: o.skipMissingBlobs,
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
