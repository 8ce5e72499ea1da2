package standby

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/google/uuid"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/node"
)

// idFile is in the blob directory of a standby, with a random id that the state has, too. So an empty mount point, or
// another directory in its place, is not filled: its blobs would be hidden, or missing, later.
const idFile = ".zodbrepl"

// The time that the blob directory has for an answer, and to make a blob durable.
const (
	blobAnswer = 20 * time.Second
	blobFlush  = 5 * time.Minute
)

// blobDisk bounds the calls to a blob directory. All its users share one, so that no call begins while another hangs.
type blobDisk struct{ wary timeout.Wary }

// ask runs do, which uses the blob directory dir, and returns an error when nothing has moved there for the limit:
// the directory hangs.
func (d *blobDisk) ask(ctx context.Context, dir string, limit time.Duration, moved <-chan struct{},
	do func() error) error {
	return d.wary.Do(ctx, timeout.Limit{Where: timeout.Path(dir), After: limit, Moved: moved}, do)
}

// findDirectory refuses a blob directory that is not the one that was filled before. It makes and marks a new one
// before the first blob is brought.
func (c *blobCopier) findDirectory(ctx context.Context, state *stateFile) error {
	b := *state.current.Blobs
	id, share := "", !c.shared
	err := c.disk.ask(ctx, b.Directory, blobAnswer, nil, func() (err error) {
		if err = durable.MustBeMounted(b.Directory); err == nil { // a copy from before the mount has the id, too
			id, err = readBlobID(b.Directory)
		}
		if err == nil && id != "" && share { // earlier releases made these files for their owner alone
			err = shareMarks(b.Directory)
		}
		return err
	})
	c.shared = err == nil
	switch {
	case err != nil:
		return node.NoBlobDirectory(b.Directory, err)
	case id != "" && id == b.ID:
		return nil
	case b.ID != "":
		return node.NoBlobDirectory(b.Directory, nil)
	}
	err = c.disk.ask(ctx, b.Directory, blobFlush, nil, func() (err error) {
		b.ID, err = markBlobDirectory(b.Directory, id)
		return err
	})
	if err != nil {
		return c.blobFault(b.Directory, blob.Blob{}, err)
	}
	st := state.current
	st.Blobs = &b
	st.Role = node.Standby
	return state.write(st)
}

// CheckBlobDirectory returns an error unless the blob directory of a standby is the one that watch has filled.
func CheckBlobDirectory(b node.Blobs) error {
	if id, err := readBlobID(b.Directory); err != nil || id != b.ID {
		return node.NoBlobDirectory(b.Directory, err)
	}
	return nil
}

// readBlobID returns the id of a blob directory; "" when there is none.
func readBlobID(dir string) (string, error) {
	id, err := durable.ReadFile(filepath.Join(dir, idFile), 1<<10)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(id)), err
}

// markBlobDirectory makes what a blob directory lacks, and gives it an id unless it has one.
func markBlobDirectory(dir, id string) (string, error) {
	layout, err := filestorage.FindBlobLayout(dir)
	if err == nil {
		err = filestorage.MakeBlobDir(dir, layout)
	}
	if err != nil || id != "" {
		return id, err
	}
	id = uuid.NewString()
	err = durable.WriteFile(filepath.Join(dir, idFile), filepath.Join(dir, filestorage.BlobLayoutFile),
		[]byte(id+"\n"))
	if err != nil {
		return "", err
	}
	return id, shareMarks(dir)
}

// shareMarks lets everyone who can read the blobs read the other files of their directory.
func shareMarks(dir string) error {
	for _, name := range []string{filestorage.BlobLayoutFile, idFile} {
		if err := durable.Share(filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
