package diskusage

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"zodbrepl/incremental/blob"
	"zodbrepl/restore/browse/graph"
)

// The kinds of a Leftover.
const (
	UnnamedBlobs = "unnamed-blobs" // files in the blob directory that no record names
	OldBlobs     = "old-blobs"     // the blobs that the last pack has removed
	OldData      = "old-data"      // the Data.fs before the last pack
)

// Leftover is space beside a database that is no part of it.
type Leftover struct {
	Kind  string `json:"leftover_kind"`
	Path  string `json:"path"`
	Files int64  `json:"file_count"`
	Size  int64  `json:"size_bytes"`
}

func (l *Leftover) add(size int64) { l.Files, l.Size = l.Files+1, l.Size+size }

// findLeftovers adds what else fills the disk of a Data.fs, all of whose records were counted.
func (u *usage) findLeftovers(ctx context.Context) {
	data, blobs := u.search.Data, filepath.Clean(u.search.Blobs)
	if strings.HasSuffix(data, ".old") { // the blob directory is that of the packed file
		return
	}
	mayBeAnothers := u.search.IsBlobsGuessed && (u.named == nil || u.Unsized > 0)
	if u.search.Blobs != "" && !mayBeAnothers {
		if u.Worst() == nil { // else a record that cannot be read may name any file
			u.addLeftover(u.unnamedBlobs(blobs))
		}
		u.addLeftover(oldBlobs(ctx, blobs))
	}

	old := Leftover{Kind: OldData, Path: data + ".old"}
	fi, err := os.Stat(old.Path)
	if err == nil {
		old.add(fi.Size())
	}
	u.addLeftover(old, err)
}

// addLeftover only warns of an error: a user who may read the database need not be able to read all beside it.
func (u *usage) addLeftover(l Leftover, err error) {
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		u.Warn("the other space in %s is not known: %v", l.Path, err)
	} else if l.Files > 0 {
		u.Leftovers = append(u.Leftovers, l)
	}
}

// blobFile is a file in the blob directory.
type blobFile struct {
	blob.ID
	size int64
}

// startListing lists the blob directory while the records are counted. The result waits for that listing.
func startListing(ctx context.Context, dir string) func() ([]blobFile, error) {
	var all []blobFile
	add := func(name string, entry fs.DirEntry) error {
		oid, tid, isBlob := graph.ParseBlobPath(name)
		if !isBlob {
			return nil
		}
		fi, err := entry.Info()
		if err == nil {
			all = append(all, blobFile{blob.ID{OID: oid, TID: tid}, fi.Size()})
		}
		return err
	}

	list := sync.OnceValues(func() ([]blobFile, error) {
		err := walkFiles(ctx, dir, add)
		return all, err
	})
	go list()
	return list
}

// unnamedBlobs counts the files that the scan has not met. A commit that has failed leaves such a file, and so does a
// pack of a copy of Data.fs.
func (u *usage) unnamedBlobs(dir string) (Leftover, error) {
	l := Leftover{Kind: UnnamedBlobs, Path: dir}
	slices.SortFunc(u.named, blob.ID.Compare)
	files, err := u.blobFiles()
	for _, f := range files {
		_, isNamed := slices.BinarySearchFunc(u.named, f.ID, blob.ID.Compare)
		if !isNamed && f.TID <= u.LastTID { // else a server may have committed it since
			l.add(f.size)
		}
	}
	return l, err
}

// oldBlobs counts the files of blobs.old that take space of their own. A pack also links all that it keeps there.
func oldBlobs(ctx context.Context, dir string) (Leftover, error) {
	l := Leftover{Kind: OldBlobs, Path: dir + ".old"}
	err := walkFiles(ctx, l.Path, func(name string, entry fs.DirEntry) error {
		old, err := entry.Info()
		if err != nil || !strings.HasSuffix(name, ".blob") {
			return err
		}
		if kept, err := os.Stat(filepath.Join(dir, name)); err != nil || !os.SameFile(old, kept) {
			l.add(old.Size())
		}
		return nil
	})
	return l, err
}

// walkFiles calls each with the files below a directory. It skips what a pack removes meanwhile.
func walkFiles(ctx context.Context, dir string, each func(name string, entry fs.DirEntry) error) error {
	return fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			err = each(name, entry)
		}
		if errors.Is(err, fs.ErrNotExist) || err == nil {
			return ctx.Err()
		}
		return err
	})
}
