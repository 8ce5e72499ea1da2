package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/blobstore"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

const (
	namedBlobs    = 5    // blobs that a warning names: it is one line
	reportedBlobs = 1000 // damaged blobs that are reported one by one
	// comparedBlobs is how many blobs are compared with the store at once, 24 bytes each. More take another pass over
	// the lists.
	comparedBlobs = 1 << 19
)

// blobCheck compares the blobs that the repository lists with those that it has.
type blobCheck struct {
	*verifier
	incs  []repository.Increment
	count int // of the blobs in their lists
	bad   map[blob.ID]bool

	lacksLists bool // see dropUnreadable

	directory *blob.Tree  // the blob directory of Options; nil: none
	current   blob.IDList // sorted: the blobs that it must have. Those that a pack has removed may linger
	mu        sync.Mutex  // guards the two below
	damaged   int         // blobs in the directory whose content is not the listed one
	firstErr  error       // of one of them
}

// blobs checks that the repository has every blob that it lists as stored, with its size, and unless Quick also with
// its hash. It adds a warning for what it lists without content, and for what it has and does not list.
func (v *verifier) blobs(ctx context.Context) error {
	c := blobCheck{verifier: v, incs: append(v.withBlobs, v.past.Stale...), bad: make(map[blob.ID]bool)}
	if err := c.addJournal(ctx); err != nil {
		return err
	}
	lines := int64(0)
	for _, inc := range c.incs {
		n, _ := inc.BlobCount()
		lines += n
	}
	if lines == 0 {
		return nil
	}
	if c.list(ctx) != nil {
		c.dropUnreadable(ctx)
		if err := cmp.Or(ctx.Err(), c.list(ctx)); err != nil {
			return err
		}
	}
	if err := c.compare(ctx); err != nil {
		return err
	}
	if v.Blobs != "" {
		var err error
		if c.directory, err = blob.OpenDirectory(v.Blobs); err == nil {
			defer c.directory.Close()
			err = c.compareDirectory(ctx)
		}
		switch {
		case err == nil:
		case ctx.Err() != nil:
			return err
		case c.lacksLists && v.found.incomplete && c.directory != nil:
			v.found.unlisted, c.directory = err, nil
		case v.Live == nil:
			return err
		default: // the repository is verified all the same
			v.Live.Unread, c.directory = err, nil
		}
	}
	if v.Quick && !isSealed(v.repo.Source()) || v.turn.cut {
		return nil
	}
	return c.read(ctx)
}

// addJournal adds the journal to the increments whose blobs are checked.
func (c *blobCheck) addJournal(ctx context.Context) error {
	if live, err := c.past.Journal(ctx, c.repo.Source()); err == nil {
		c.incs = append(slices.Clip(c.incs), live)
	} else if !errors.Is(err, fault.Diverged) && !fault.IsDamage(err) && !errors.Is(err, backend.ErrSealed) {
		return err // the others are no part of the history, or are reported elsewhere
	}
	return nil
}

// dropUnreadable leaves out the increments whose lists cannot be read, so that the other blobs are verified. Such a
// list is usually reported with its increment, but an earlier turn may have read that. Stale increments are no part of
// the history, and a journal may have been sealed meanwhile.
func (c *blobCheck) dropUnreadable(ctx context.Context) {
	all := c.incs
	c.incs = nil
	for i, inc := range all {
		err := repository.CheckBlobs(ctx, c.repo.Source(), inc)
		isExcused := i >= len(c.withBlobs) && (fault.IsDamage(err) || errors.Is(err, fs.ErrNotExist))
		if c.lacksLists = c.lacksLists || err != nil; err == nil {
			c.incs = append(c.incs, inc)
		} else if isExcused && i < len(c.withBlobs)+len(c.past.Stale) {
			c.res.Warnings = append(c.res.Warnings, fmt.Sprintf("the blobs of %s, which a promotion has left out of "+
				"the history, were not verified: %v", inc.File, err))
		} else if !isExcused && !c.found.incomplete && ctx.Err() == nil {
			c.problems([]repository.Problem{{File: inc.File, Err: err}})
		}
	}
}

// list reads the lists, and counts their blobs.
func (c *blobCheck) list(ctx context.Context) error {
	c.res.Blobs, c.res.BlobBytes = 0, 0
	c.count = 0
	for b, err := range repository.AllBlobs(ctx, c.repo.Source(), c.incs) {
		if err != nil {
			return err
		}
		c.count++
		if b.State == blob.Stored {
			c.res.Blobs++
			c.res.BlobBytes += b.Size
		}
	}
	return nil
}

// compareShares is blobstore.Compare for all listed blobs, in bounded memory.
func (c *blobCheck) compareShares(ctx context.Context, bad func(blobstore.Expected, error),
	strange func(string, fs.DirEntry)) error {
	var known []blobstore.Expected
	for share := range blobstore.Shares(c.count, comparedBlobs) {
		known = slices.Grow(known[:0], c.count/share.Of+c.count/100) // a slice that grows takes twice the memory
		for b, err := range repository.AllBlobs(ctx, c.repo.Source(), c.incs) {
			if err != nil {
				return err
			}
			if share.Has(b.OID) {
				known = append(known, blobstore.Expect(b))
			}
		}
		if err := share.Compare(ctx, c.repo.Source(), known, bad, strange); err != nil {
			return err
		}
	}
	return nil
}

// compare compares the names and sizes in the store with the lists.
func (c *blobCheck) compare(ctx context.Context) error {
	var strange, missing []string
	unlisted, elsewhere, lacked := 0, 0, 0
	lost := func(k blobstore.Expected, err error) {
		switch k.State() {
		case blob.Packed:
		case blob.Elsewhere:
			elsewhere++
		case blob.Missing:
			if lacked++; lacked <= namedBlobs {
				missing = append(missing, k.ID.String())
			}
		default:
			c.report(k.ID, err)
		}
	}
	err := c.compareShares(ctx, lost, func(name string, e fs.DirEntry) {
		if tid, err := blobstore.TIDOf(e); err == nil && c.past.EndsBefore(tid) {
			return
		}
		if c.Live != nil && c.Blobs != "" && strings.HasSuffix(name, durable.QuarantineSuffix) {
			return // the run that has replaced it has reported that
		}
		if unlisted++; unlisted <= namedBlobs {
			strange = append(strange, name)
		}
	})
	if elsewhere > 0 {
		c.res.Warnings = append(c.res.Warnings, fmt.Sprintf("the repository is missing %s, because a backup ran "+
			"without --blobs; the next backup with --blobs copies those that still exist",
			fault.Count(elsewhere, "blob")))
	}
	if lacked > 0 {
		c.res.HasOmissions = true
		c.res.Warnings = append(c.res.Warnings, fmt.Sprintf("the blob directory was missing %s when Data.fs was "+
			"backed up: %s", fault.Count(lacked, "blob"), nameSome(missing, lacked)))
	}
	// A lost entry hides its list, and a lost increment the lists of the rest of its chain.
	isHidden := c.lacksLists || c.lacksEntries || errors.Is(c.first, fault.Gap)
	isPruning := slices.ContainsFunc(c.past.Listing.Entries, c.past.Listing.Removed) // the entries go last
	if unlisted > 0 && !isHidden && !isPruning {
		c.res.Warnings = append(c.res.Warnings, fmt.Sprintf("no blob list refers to %s in blobs/ (quarantined, or "+
			"left by an unpublished backup or a removed increment); zodbrepl prune --orphans removes them: %s",
			fault.Count(unlisted, "file"), nameSome(strange, unlisted)))
	}
	return err
}

// nameSome returns the names, and how many more there are.
func nameSome(names []string, all int) string {
	text := strings.Join(names, ", ")
	if more := all - len(names); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

func (c *blobCheck) noteDamage(id blob.ID) {
	if c.Damaged != nil {
		c.Damaged(id.OID)
	}
}

func (c *blobCheck) report(id blob.ID, err error) {
	c.noteDamage(id)
	c.bad[id] = true
	if len(c.bad) <= reportedBlobs {
		c.problems([]repository.Problem{{File: blob.Store.Path(id.OID, id.TID), Err: err}})
	} else {
		c.fail(blob.Store.Path(id.OID, id.TID), err)
	}
}

// read reads every stored blob and compares its hash, also that of the file which the blob directory has of it.
func (c *blobCheck) read(ctx context.Context) error {
	before := c.total
	check := func(ctx context.Context, b blob.Blob) error {
		if b.State != blob.Stored {
			return nil
		}
		if !c.Quick {
			c.readDirectory(ctx, b)
		}
		if c.bad[b.ID] {
			return nil
		}
		if isSealed(c.repo.Source()) {
			return checkSealedBlob(ctx, c.repo.Source(), b)
		}
		return blob.Check(ctx, blob.In(c.repo.Source()), b)
	}
	bad := make(map[blob.ID]error)
	done := int64(0)
	for b, err := range blob.Parallel(ctx, c.turn.listed(repository.AllBlobs(ctx, c.repo.Source(), c.incs)),
		blobstore.Jobs, check) {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			bad[b.ID] = err
		}
		if done += b.Size; c.Progress != nil {
			c.Progress(before+done, before+c.res.BlobBytes)
		}
	}
	for id, err := range bad { // only now, as check reads what is bad
		c.report(id, err)
	}
	c.reportDirectory()
	return nil
}

// reportDirectory counts the damage that readDirectory has found as one fault.
func (c *blobCheck) reportDirectory() {
	if c.damaged > 0 {
		err := fault.New(fault.Corrupt, "the blob directory %s has %s", c.Blobs,
			fault.Count(c.damaged, "damaged or unreadable blob")).Because(c.firstErr).
			Remedy("restore the blobs from the repository, which renames the files that differ to *.quarantine (the "+
				"server may keep running): %s",
				fault.Run("recover", "-r", c.repo.Source(), "--blobs", c.Blobs, "--skip-missing-blobs"))
		c.found.blobContent = err
		if !c.found.compared { // a pack explains the missing blobs, but not these
			c.found.compared, c.found.blobSizes = true, err
		}
		c.failBlobs(err)
	}
}

// readDirectory compares the content of a blob in the blob directory with the list. It passes over a blob that the
// directory lacks: compareDirectory counts those that it should have.
func (c *blobCheck) readDirectory(ctx context.Context, b blob.Blob) {
	i := c.current.Find(b.ID)
	isCurrent := i < c.current.Len() && *c.current.At(i) == b.ID
	if !isCurrent && !c.past.EndsBefore(b.TID) || c.directory == nil {
		return
	}
	if has, err := c.directory.Has(b); err != nil || !has {
		return
	}
	err := blob.Check(ctx, c.directory, b)
	if err == nil || errors.Is(err, fs.ErrNotExist) || ctx.Err() != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.Live != nil && errors.Is(err, fs.ErrPermission) {
		c.Live.Unread, c.found.compared = err, c.found.blobSizes != nil
		return
	}
	c.noteDamage(b.ID)
	if c.damaged++; c.firstErr == nil {
		c.firstErr = fmt.Errorf("the first is %s: %w", c.directory.Path(b.ID), err)
	}
}

// compareDirectory checks that the blob directory has the blobs that the newest chain names, with their size: those of
// the Data.fs that was backed up last.
func (c *blobCheck) compareDirectory(ctx context.Context) error {
	newest, err := c.newest(ctx)
	whole := newest.Increments
	if c.Live != nil && c.StandbyEntry != (history.Name{}) {
		newest.Increments = slices.DeleteFunc(slices.Clone(newest.Increments), func(inc repository.Increment) bool {
			return inc.Entry == nil || inc.Entry.Compare(c.StandbyEntry) > 0
		})
	}
	if err != nil {
		return err
	} else if len(newest.Increments) == 0 {
		return c.expectContent(ctx, whole)
	}
	count, onlyGone := 0, true
	var first error
	var lost []blob.ID
	for b, err := range repository.AllBlobs(ctx, c.repo.Source(), newest.Increments) {
		if err != nil {
			return err
		}
		if b.State == blob.Missing || b.State == blob.Packed {
			continue
		}
		c.current.Add(b.ID)
		has, err := c.directory.Has(b)
		if err != nil {
			return err
		}
		if !has {
			_, err := os.Lstat(c.directory.Path(b.ID))
			onlyGone = onlyGone && errors.Is(err, fs.ErrNotExist)
			if count < reportedBlobs {
				lost = append(lost, b.ID)
			}
			if count++; first == nil {
				first = fmt.Errorf("the first is %s", c.directory.Path(b.ID))
			}
		}
	}
	if count > 0 {
		isPacked := onlyGone && !blob.IsBare(c.Blobs) && wasPackedSince(newest.Last(), c.liveStandby())
		how, next := "", repository.RestoreBlobsStep(c.repo.Source().String(), c.Blobs)
		if !onlyGone {
			how = ", or the files have a different size or are unreadable for their owner"
		} else if isPacked || c.Live == nil { // then Data.fs may be elsewhere
			next = fault.Stepf("if Data.fs was packed since the last backup, make a backup first\n%s", next)
		}
		err := fault.New(fault.Gap, "%s is missing %s that the newest chain refers to%s", c.Blobs,
			fault.Count(count, "blob"), how).Because(first).Remedy("%s", next)
		if !isPacked || c.Live == nil {
			c.failBlobs(err)
		}
		if isPacked {
			return nil // this shows neither damage nor that there is none
		}
		c.found.blobSizes = err
		for _, id := range lost {
			c.noteDamage(id)
		}
	}
	c.found.compared = true
	return nil
}

// expectContent is for a standby that has yet to apply a chain: it will keep those of the blobs that it has already.
func (c *blobCheck) expectContent(ctx context.Context, chain []repository.Increment) error {
	for b, err := range repository.AllBlobs(ctx, c.repo.Source(), chain) {
		if err != nil {
			return err
		}
		c.current.Add(b.ID)
	}
	return nil
}

// liveStandby returns the Data.fs of a standby whose blobs are compared up to its own position, or "".
func (v *verifier) liveStandby() string {
	if v.Live == nil {
		return ""
	}
	return v.StandbyData
}

// wasPackedSince reports whether the Data.fs of an increment can be read, and no longer ends that increment with the
// same bytes. A pack replaces Data.fs first, and then removes blobs. path is "" for that of the master.
func wasPackedSince(inc repository.Increment, path string) bool {
	if inc.Entry == nil {
		return false
	}
	data, closer, err := filestorage.Open(cmp.Or(path, inc.Entry.Entry.Path))
	if err != nil {
		return false
	}
	defer closer.Close()
	holds, err := inc.Boundary().Holds(data)
	return !holds && err == nil
}
