package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"log/slog"
	"sync"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/node"
)

// BlobCheck tells how many of the blobs that Data.fs names are in its blob directory, by their names and sizes.
type BlobCheck struct {
	Found   int64  `json:"found_blob_count"`
	Lacking int64  `json:"lacking_blob_count,omitempty"`
	First   string `json:"first_lacking_path,omitempty"` // where one of them should be
	// Problem is why not all were looked for; "": all were.
	Problem string `json:"problem,omitempty"`
	Next    string `json:"remedy,omitempty"`

	givenUp int64 // of Lacking: the master's backups have recorded them as lost
	isGone  bool  // the directory does not exist
}

// DefaultBlobLimit is PromoteOptions.BlobLimit when that is 0.
const DefaultBlobLimit = 2 * time.Second

// checkBlobs looks for the blobs that the Data.fs of a new master names, and warns if some are missing. It returns nil
// for a node without a known blob directory. It is called when the server runs, and ends within the limit, also when
// the directory hangs.
func checkBlobs(ctx context.Context, data string, src backend.Place, limit time.Duration,
	log *slog.Logger) *BlobCheck {
	st, _, err := node.ReadState(ctx, data)
	if err != nil || st.Blobs == nil || len(st.Zeros) == 0 {
		return nil
	}
	limit = cmp.Or(limit, DefaultBlobLimit)
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	dir, l := st.Blobs.Directory, &blobLook{}
	err = timeout.Do(ctx, timeout.Limit{Where: timeout.Path(dir)}, func() error { return l.look(ctx, data, src, st) })
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.BlobCheck
	c.isGone = errors.Is(err, fs.ErrNotExist)
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("timed out after %s", limit)
	}
	from := "REPOSITORY"
	if src != nil {
		from = src.String()
	}
	var next fault.Step
	switch {
	case c.Lacking > 0 || err != nil && c.Found == 0:
		next = repository.RestoreBlobsStep(from, dir)
	case err != nil:
		next = fault.Stepf("%s", fault.Run("verify", "--quick", "-r", from, "--blobs", dir))
	}
	if c.Next = next.String(); err != nil {
		c.Problem = err.Error()
	}
	switch {
	case c.Lacking > 0:
		log.Warn("blobs that Data.fs refers to are missing",
			"data", data, "directory", dir, "blobs", c.Lacking, "file", c.First, "next", next)
	case err != nil:
		log.Warn("cannot check whether all blobs that Data.fs refers to exist", "data", data, "directory", dir,
			"err", err, "next", next)
	}
	return &c
}

// blobLook is one look at a blob directory, perhaps by a goroutine that was left behind.
type blobLook struct {
	mu sync.Mutex
	BlobCheck
}

// look goes by the lists of the repository, which have the sizes. Without them, Data.fs tells which blobs it names.
func (l *blobLook) look(ctx context.Context, data string, src backend.Place, st node.State) error {
	tree, err := blob.OpenDirectory(st.Blobs.Directory)
	if err != nil {
		return err
	}
	defer tree.Close()
	f, closer, err := filestorage.Open(data)
	if err != nil {
		return err
	}
	defer closer.Close()
	if src != nil {
		err = l.compare(ctx, tree, listedBlobs(ctx, src, st, f))
		if err == nil || ctx.Err() != nil {
			return err
		}
	}
	unknown := func(blob.ID) (bool, error) {
		return false, errors.New("the records are transformed, and the blob lists of the repository cannot be read")
	}
	named, err := incremental.FindBlobs(ctx, f, filestorage.MagicSize, st.Applied.Position, unknown)
	if err != nil {
		return err
	}
	return l.compare(ctx, tree, named)
}

// compare counts the blobs that the tree has, and the others.
func (l *blobLook) compare(ctx context.Context, tree *blob.Tree, named iter.Seq2[blob.Blob, error]) error {
	l.mu.Lock()
	l.BlobCheck = BlobCheck{}
	l.mu.Unlock()
	lacks := errors.New("the blob is missing")
	look := func(_ context.Context, b blob.Blob) error {
		if has, err := tree.Has(b); err != nil || !has {
			return lacks
		}
		return nil
	}
	for b, err := range blob.Parallel(ctx, named, blobJobs, look) {
		l.mu.Lock()
		switch err {
		case nil:
			l.Found++
		case lacks:
			l.Lacking++
			if b.State == blob.Missing {
				l.givenUp++
			}
			l.First = cmp.Or(l.First, tree.Path(b.ID))
		}
		l.mu.Unlock()
		if err != nil && err != lacks {
			return err
		}
	}
	return ctx.Err()
}

// listedBlobs yields the blobs that the transactions before a promotion name, by the lists of the increments, the
// newest first: what was brought last is missing most easily. Before them come those that Data.fs names after the last
// increment: a journal has brought that part.
func listedBlobs(ctx context.Context, src backend.Source, st node.State, data *filestorage.File) (
	all iter.Seq2[blob.Blob, error]) {
	return func(yield func(blob.Blob, error) bool) {
		at, end := *st.Zeros[len(st.Zeros)-1].Previous, st.Applied.Position
		for log := repository.ReadLog(src); ; {
			r, ok, err := log.NewestIncrement(ctx, at)
			if err == nil && !ok {
				err = fmt.Errorf("%s is missing an increment that led to %s", src, at.Name)
			}
			if err != nil {
				yield(blob.Blob{}, err)
				return
			}
			inc := incrementOf(r)
			if inc.End < end {
				named, err := incremental.FindBlobs(ctx, data, inc.End, end, blob.InDirectory(st.Blobs.Directory))
				if err != nil {
					yield(blob.Blob{}, err)
					return
				}
				for b := range named {
					if !yield(b, nil) {
						return
					}
				}
			}
			end = 0
			for b, err := range repository.Blobs(ctx, src, inc) {
				if err == nil && (b.State == blob.Packed || b.TID < r.Data.Begins()) { // of an earlier increment
					continue
				}
				if !yield(b, err) || err != nil {
					return
				}
			}
			if r.Kind == history.Full {
				return
			}
			at = *r.Previous
		}
	}
}
