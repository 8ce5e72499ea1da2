package standby

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"iter"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"zodbrepl/filestorage"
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
	// Store is the repository that is followed when it is a local directory, whose blobs get a second name here in
	// place of a copy, where that can be. "": they are copied.
	Store string
	// Grace is how long a blob stays that a pack of the master has removed.
	Grace time.Duration
}

// DefaultBlobGrace is a sensible BlobOptions.Grace.
const DefaultBlobGrace = 24 * time.Hour

// blobJobs is how many blobs are brought at once: most are small, and the source may be far away.
const blobJobs = 32

// keptFree is how many bytes blobs leave free, for the state: it must be able to tell that the disk is full.
const keptFree = 16 << 20

// useBlobs finds the path of the blob directory of this run. findBlobDirectory looks at the directory, as a promotion
// goes on without it.
func (s *follower) useBlobs(ctx context.Context) error {
	before := s.state.Blobs
	switch {
	case s.blobs.None:
		s.state.Blobs = nil
		return nil
	case s.blobs.Directory == "":
		return nil
	}
	dir, err := filepath.Abs(s.blobs.Directory)
	if err != nil {
		return err
	}
	if repo, err := filepath.Abs(s.blobs.Store); s.blobs.Store != "" && err == nil &&
		strings.HasPrefix(dir+"/", repo+"/") {
		return fault.New(fault.Usage, "the blob directory %s is inside the repository", dir).
			Keeping("nothing was applied").Remedy("specify the blob directory of the standby")
	}
	if before != nil && before.Directory == dir {
		return nil
	}
	s.state.Blobs = &node.Blobs{Directory: dir}
	err = s.askBlobs(ctx, blobAnswer, nil, func() error {
		_, err := filestorage.FindBlobLayout(dir)
		return err
	})
	if errors.Is(err, fault.Unreachable) { // findBlobDirectory returns it
		return nil
	}
	return err
}

// bringBlobs copies the blobs that increments list from the repository into the blob directory. They are durable there
// before the records that name them are in Data.fs, so a run that dies leaves blobs that nobody names yet. all: the
// increments list all blobs that Data.fs will name, and not only new ones.
func (s *follower) bringBlobs(ctx context.Context, all bool, incs ...repository.Increment) error {
	s.brought = nil
	count, size := int64(0), int64(0)
	for _, inc := range incs {
		n, bytes := inc.BlobCount()
		count, size = count+n, size+bytes
	}
	if s.state.Blobs == nil {
		if size > 0 && !s.blobs.None {
			s.leaveOutBlobs(ctx)
		}
		return nil
	}
	t := &tally{}
	if count > 0 {
		bring := s.copyBlobs
		if s.promoting {
			bring = s.tryBlobs
		}
		if err := bring(ctx, incs, t); err != nil {
			return err
		}
	}
	if t.partial {
		s.lacking += count - t.brought.Load() - t.absent.Load()
	}
	b := *s.state.Blobs
	if all {
		b.Whole, b.Lacking = true, 0
	}
	b.Whole = b.Whole && !t.partial
	b.Lacking = max(0, b.Lacking+t.lacking.Load())
	s.brought = &b
	return nil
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
func (s *follower) copyBlobs(ctx context.Context, incs []repository.Increment, t *tally) error {
	if err := s.findBlobDirectory(ctx); err != nil {
		return err
	}
	dir := s.state.Blobs.Directory
	s.logger.Debug("copying blobs", "data", s.data, "directory", dir)
	moved := make(chan struct{}, 1)
	move := func(int64) {
		s.o.Moved()
		select {
		case moved <- struct{}{}:
		default:
		}
	}
	return s.askBlobs(ctx, blobFlush, moved, func() error {
		tree, err := blob.OpenDirectory(dir)
		if err != nil {
			return fault.Unwritable(dir, err, "start watch again unless it is running")
		}
		defer tree.Close()
		from, closer, err := s.blobSource()
		if err != nil {
			return err
		}
		defer closer.Close()
		list := ofSource(repository.AllBlobs(ctx, s.src, incs))
		first := slices.MinFunc(incs, func(a, b repository.Increment) int { return cmp.Compare(a.Start, b.Start) })
		if first.Entry != nil { // the blobs of a journal are all stored, and those of its transactions
			list = t.stored(list, first.Entry.Data.Begins())
		}
		o := blob.Options{Jobs: blobJobs, Link: true, Free: keptFree, Progress: move}
		for b, berr := range tree.Put(ctx, list, from, o) {
			if berr == nil {
				t.brought.Add(1)
				move(0)
				continue
			}
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if berr = s.blobFault(dir, b, berr); err == nil {
				err = berr
			}
			if _, unusable := errors.AsType[*unusableError](berr); !unusable {
				return berr
			}
		}
		return err
	})
}

// tryBlobs is copyBlobs of a promotion, which goes on without the blobs that the repository lacks, or that cannot be
// brought in half of its time: the transactions are worth more, and recover brings blobs later.
func (s *follower) tryBlobs(ctx context.Context, incs []repository.Increment, t *tally) error {
	err := s.blobsFail
	if err == nil {
		limited, cancel := ctx, func() {}
		if deadline, ok := ctx.Deadline(); ok {
			limited, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		}
		err = s.copyBlobs(limited, incs, t)
		_, isOfSource := errors.AsType[*unusableError](err)
		if isOfSource { // one failed read does not show that a blob is lost
			*t = tally{}
			err = s.copyBlobs(limited, incs, t)
		}
		cancel()
		if err == nil || ctx.Err() != nil || isOfSource && errors.Is(err, fs.ErrPermission) {
			return err
		}
		if _, unusable := errors.AsType[*unusableError](err); !unusable {
			s.blobsFail = err // every further attempt would take as long
		}
		s.logger.Warn("the promotion continues without blobs", "data", s.data, "directory",
			s.state.Blobs.Directory, "err", err)
	}
	t.partial = true
	return nil
}

// blobFault returns the error of a blob as the fault of the repository or of the blob directory.
func (s *follower) blobFault(dir string, b blob.Blob, err error) error {
	var reading *blob.ReadError
	switch {
	case b.State == blob.Missing:
		return unusable(fault.New(fault.Gap, "%s is missing the %s, which is in its blob list", s.src, b.ID).
			Remedy("%s\notherwise restore %s from the master's blob directory", fault.FromCopy(s.src.String()),
				blob.Store.Path(b.OID, b.TID)))
	case errors.Is(err, fault.Corrupt), errors.Is(err, fault.Gap):
		return unusable(fault.New(nil, "cannot copy a blob from %s", s.src).Because(err))
	case errors.As(err, &reading):
		return &unusableError{node.Unreadable(reading.Err)}
	}
	return fault.Unwritable(dir, err, "start watch again unless it is running").Keeping("Data.fs is unchanged")
}

// blobSource returns the store of the repository. A local one gives files, which can be linked.
func (s *follower) blobSource() (blob.Source, io.Closer, error) {
	if s.blobs.Store == "" {
		return blob.In(s.src), io.NopCloser(nil), nil
	}
	store, err := blob.Open(s.blobs.Store, blob.Store)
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

// completeBlobs brings the blobs of all that is applied, when the blob directory is new.
func (s *follower) completeBlobs(ctx context.Context) error {
	if s.state.Blobs == nil || s.state.Applied.Position == 0 {
		return nil
	}
	if err := s.findBlobDirectory(ctx); err != nil || s.state.Blobs.Whole {
		return err
	}
	last, ok, err := s.log.NewestIncrement(ctx, s.state.Applied.Entry)
	if err != nil || !ok {
		return unreadable(ctx, err)
	}
	chain, missing, err := repository.ChainTo(ctx, s.log, incrementOf(last))
	if err != nil {
		return unreadable(ctx, err)
	}
	if missing != "" {
		return unusable(fault.New(fault.Gap, "cannot determine the blobs of the transactions already applied: %s",
			missing).
			Remedy("make a full backup on the master and ship it: zodbrepl backup --full"))
	}
	s.logger.Info("copying blobs for transactions already applied", "data", s.data, "directory",
		s.state.Blobs.Directory)
	if err := s.bringBlobs(ctx, true, chain...); err != nil {
		return err
	}
	st := s.state
	st.Blobs = s.brought
	return s.setState(st)
}
