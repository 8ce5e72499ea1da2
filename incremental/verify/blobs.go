package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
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
