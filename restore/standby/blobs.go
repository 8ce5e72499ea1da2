package standby

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"iter"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// BlobOptions say where a standby has its blobs.
type BlobOptions struct {
	// Directory is the blob directory, which is made when it is missing. "": that of the run before.
	Directory string
	None      bool // other means bring the blobs here
	// Store is the repository that is followed when it is a local directory. Copies share blocks with it, where the
	// file system can do that. "": it is none.
	Store string
	Link  bool // the blobs of Store get a second name here in place of a copy, where that can be
	// Grace is how long a blob stays that a pack of the master has removed.
	Grace time.Duration
}

// DefaultBlobGrace is a sensible BlobOptions.Grace.
const DefaultBlobGrace = 24 * time.Hour

// blobJobs is how many blobs are brought at once: most are small, and the source may be far away.
const blobJobs = 32

// keptFree is how many bytes blobs leave free, for the state: it must be able to tell that the disk is full.
const keptFree = 16 << 20

// blobCopier fills the blob directory of a standby from the repository. The state has the path of that directory. A
// method that gets the state file may write it: a new directory is recorded before its first blob.
type blobCopier struct {
	// A goroutine that hangs in the blob directory may read these fields at any time after useBlobs.
	data      string // path of Data.fs
	src       backend.Place
	options   BlobOptions
	promoting bool // blobs that cannot be copied are given up
	accepts   bool // the node accepts a handover, so it must know whether blobs are left out
	searches  bool // examine may read the entries of the whole chain: too much for each run from cron
	disk      *blobDisk
	observer  Observer
	logger    *slog.Logger

	lacking  int64 // blobs that a promotion went on without
	failure  error // why the promotion copies no more blobs
	isNew    bool  // this run has got another directory than the state had, and has not completed it
	shared   bool  // the permissions of the blob directory's marks were checked
	leftOut  bool  // the repository has blobs, and this node has neither a directory nor BlobOptions.None
	switched bool  // this run has changed State.NoBlobs
	examined bool  // examine has updated the finding about blobs that are left out

	// compared is the last blob up to which failed attempts have verified the files, so that a retry does not read
	// them all again. Only the function of disk.ask uses it.
	compared blob.ID
}

// useBlobs puts the path of this run's blob directory into st. findDirectory looks at the directory, as a promotion
// goes on without it.
func (c *blobCopier) useBlobs(ctx context.Context, st *node.State) error {
	before := st.Blobs
	isNone := c.options.None || c.promoting && st.NoBlobs && c.options.Directory == ""
	c.switched = c.switched || isNone != st.NoBlobs
	st.NoBlobs = isNone
	switch {
	case c.options.None:
		st.Blobs = nil
		return nil
	case c.options.Directory == "":
		return nil
	}
	dir, err := filepath.Abs(c.options.Directory)
	if err != nil {
		return err
	}
	if repo, err := filepath.Abs(c.options.Store); c.options.Store != "" && err == nil &&
		strings.HasPrefix(dir+"/", repo+"/") {
		return fault.New(fault.Usage, "the blob directory %s is inside the repository", dir).
			Keeping("nothing was applied").Remedy("specify the blob directory of the standby")
	}
	if before != nil && before.Directory == dir {
		return nil
	}
	st.Blobs = &node.Blobs{Directory: dir}
	c.isNew = !c.promoting
	err = c.disk.ask(ctx, dir, blobAnswer, nil, func() error {
		_, err := filestorage.FindBlobLayout(dir)
		return err
	})
	if errors.Is(err, fault.Unreachable) { // findDirectory returns it
		return nil
	}
	return err
}

// bring copies the blobs that increments list from the repository into the blob directory. They are durable there
// before the records that name them are in Data.fs, so a run that dies leaves blobs that nobody names yet. all: the
// increments list all blobs that Data.fs will name, and not only new ones.
//
// It returns the record of the blob directory for the state that claims the increments; nil without a directory.
func (c *blobCopier) bring(ctx context.Context, state *stateFile, all bool, incs ...repository.Increment) (
	*node.Blobs, error) {
	count, size := int64(0), int64(0)
	for _, inc := range incs {
		n, bytes := inc.BlobCount()
		count, size = count+n, size+bytes
	}
	if state.current.Blobs == nil {
		if size > 0 && !state.current.NoBlobs && !state.isDry {
			c.leaveOutBlobs(ctx)
		}
		return nil, nil
	}
	t := &tally{}
	if count > 0 {
		bring := c.copyBlobs
		if c.promoting {
			bring = c.tryBlobs
		}
		if err := bring(ctx, state, incs, t); err != nil {
			return nil, err
		}
	}
	if t.partial {
		c.lacking += count - t.brought.Load() - t.absent.Load()
	}
	b := *state.current.Blobs
	if all {
		b.Whole = true
		b.Lacking = 0
		c.isNew = false
	}
	b.Whole = b.Whole && !t.partial
	b.Lacking = max(0, b.Lacking+t.lacking.Load())
	return &b, nil
}

// tally counts blobs while they are brought, perhaps by a goroutine that was left behind.
type tally struct {
	brought atomic.Int64
	absent  atomic.Int64 // lines of blobs whose content the repository does not have
	// lacking is by how many more Data.fs names that were never in the repository. A list may also have blobs of
	// earlier increments, whose content came later.
	lacking atomic.Int64
	partial bool // a promotion has given up
}

// stored yields the blobs of a list whose content the repository has, and counts the others. first is the first
// transaction of the increments that have the list.
func (t *tally) stored(list iter.Seq2[blob.Blob, error], first filestorage.TID) iter.Seq2[blob.Blob, error] {
	return func(yield func(blob.Blob, error) bool) {
		for b, err := range list {
			if err == nil {
				lacks := b.State == blob.Elsewhere || b.State == blob.Missing
				switch earlier := b.TID < first; {
				case lacks && !earlier:
					t.lacking.Add(1)
				case !lacks && earlier:
					t.lacking.Add(-1)
				}
				if b.State != blob.Stored {
					t.absent.Add(1)
					continue
				}
			}
			if !yield(b, err) {
				return
			}
		}
	}
}

// copyBlobs copies all blobs that it can, and returns the first error.
func (c *blobCopier) copyBlobs(ctx context.Context, state *stateFile, incs []repository.Increment, t *tally) error {
	if err := c.findDirectory(ctx, state); err != nil {
		return err
	}
	dir := state.current.Blobs.Directory
	c.logger.Debug("copying blobs", "data", c.data, "directory", dir)
	known := state.current.Applied.LastTID // this host has copied or written the blobs up to it
	if c.isNew {
		known = 0
	}
	moved := make(chan struct{}, 1)
	move := func(int64) {
		c.observer.Moved()
		select {
		case moved <- struct{}{}:
		default:
		}
	}
	return c.disk.ask(ctx, dir, blobFlush, moved, func() error {
		tree, err := blob.OpenDirectory(dir)
		if err != nil {
			return fault.Unwritable(dir, err, "start watch again unless it is running")
		}
		defer tree.Close()
		from, closer, err := c.blobSource()
		if err != nil {
			return err
		}
		defer closer.Close()
		list := ofSource(repository.AllBlobs(ctx, c.src, incs))
		first := slices.MinFunc(incs, func(a, b repository.Increment) int { return cmp.Compare(a.Start, b.Start) })
		if first.Entry != nil { // the blobs of a journal are all stored, and those of its transactions
			list = t.stored(list, first.Entry.Data.Begins())
		}
		compared := c.compared
		have := func(b blob.Blob) (bool, error) {
			if b.TID <= known || known == 0 && b.Compare(compared) <= 0 {
				return tree.Has(b)
			}
			match, err := tree.Compare(ctx, b, move)
			return match == blob.Same, err
		}
		o := blob.Options{Jobs: blobJobs, Link: c.options.Link, Free: keptFree, Have: have, Progress: move}
		isVerified := true // each file so far
		for b, berr := range tree.Put(ctx, list, from, o) {
			if berr != nil && isVerified {
				stays, err := tree.Has(blob.Blob{ID: b.ID, State: blob.Elsewhere})
				isVerified = !stays && err == nil
			}
			if isVerified && b.Compare(c.compared) > 0 {
				c.compared = b.ID
			}
			if berr == nil {
				t.brought.Add(1)
				move(0)
				continue
			}
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if berr = c.blobFault(dir, b, berr); err == nil {
				err = berr
			}
			if _, unusable := errors.AsType[*unusableError](berr); !unusable {
				return berr
			}
		}
		if err == nil {
			c.compared = blob.ID{}
		}
		return err
	})
}

// tryBlobs is copyBlobs of a promotion, which goes on without the blobs that the repository lacks, or that cannot be
// brought in half of its time: the transactions are worth more, and recover brings blobs later.
func (c *blobCopier) tryBlobs(ctx context.Context, state *stateFile, incs []repository.Increment, t *tally) error {
	err := c.failure
	if err == nil {
		limited, cancel := ctx, func() {}
		if deadline, ok := ctx.Deadline(); ok {
			limited, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		}
		err = c.copyBlobs(limited, state, incs, t)
		_, isOfSource := errors.AsType[*unusableError](err)
		if isOfSource { // one failed read does not show that a blob is lost
			*t = tally{}
			err = c.copyBlobs(limited, state, incs, t)
		}
		cancel()
		if err == nil || ctx.Err() != nil || isOfSource && errors.Is(err, fs.ErrPermission) {
			return err
		}
		if _, unusable := errors.AsType[*unusableError](err); !unusable {
			c.failure = err // every further attempt would take as long
		}
		c.logger.Warn("the promotion continues without blobs", "data", c.data, "directory",
			state.current.Blobs.Directory, "err", err)
	}
	t.partial = true
	return nil
}

// blobFault returns the error of a blob as the fault of the repository or of the blob directory.
func (c *blobCopier) blobFault(dir string, b blob.Blob, err error) error {
	var reading *blob.ReadError
	switch {
	case b.State == blob.Missing:
		return unusable(fault.New(fault.Gap, "%s is missing the %s, which is in its blob list", c.src, b.ID).
			Remedy("%s\notherwise restore %s from the master's blob directory", fault.FromCopy(c.src.String()),
				blob.Store.Path(b.OID, b.TID)))
	case errors.Is(err, fault.Corrupt), errors.Is(err, fault.Gap):
		return unusable(fault.New(nil, "cannot copy a blob from %s", c.src).Because(err))
	case errors.As(err, &reading):
		return &unusableError{node.Unreadable(reading.Err)}
	}
	return fault.Unwritable(dir, err, "start watch again unless it is running").Keeping("Data.fs is unchanged")
}

// blobSource returns the store of the repository. A local one gives files, whose blocks or inodes can be shared.
func (c *blobCopier) blobSource() (blob.Source, io.Closer, error) {
	if c.options.Store == "" {
		return blob.In(c.src), io.NopCloser(nil), nil
	}
	store, err := blob.Open(c.options.Store, blob.Store)
	if err != nil {
		return nil, nil, &unusableError{node.Unreadable(err)}
	}
	return store, store, nil
}

// ofSource marks the errors of a blob list as those of the source, as Put marks those of a blob.
func ofSource(list iter.Seq2[blob.Blob, error]) iter.Seq2[blob.Blob, error] {
	return func(yield func(blob.Blob, error) bool) {
		for b, err := range list {
			if err != nil {
				err = &blob.ReadError{Err: err}
			}
			if !yield(b, err) {
				return
			}
		}
	}
}
