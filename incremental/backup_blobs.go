package incremental

import "sync"

// BlobOptions says what a backup does with the blobs that Data.fs names.
type BlobOptions struct {
	// Directory is the blob directory. Without it the blobs are listed, but not stored.
	Directory string
	None      bool // they are kept by other means: without a directory, no warning is given
	// Told is done when a warning was given that blobs are left out. The backups of one command share it; nil: this
	// backup has its own.
	Told     *sync.Once
	Required bool // unless None is set, new blobs without a directory are an error, and not a warning
	Link     bool // they get a second name in the repository in place of a copy, where that can be
	// Deep reads the blobs that the repository has, and brings those again that it has lost or that are damaged.
	// Without it only a full does so, and goes by names and sizes.
	Deep bool
	// SkipMissing backs up without the blobs that the directory lacks. Without it they are an error.
	SkipMissing bool
	// Progress receives how many of how many blobs are in the repository, and the size of those in bytes; nil: nobody
	// does. The calls come one after the other.
	Progress func(done, total, bytes int64)
}
