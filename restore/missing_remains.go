package restore

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

// MayStart reports whether a server may start on a Data.fs that exists, and on its blob directory, which may be "". It
// returns false without an error for an empty file that is to be recovered as a missing one, and an error for the
// other remains of a lost volume or a failed copy.
//
// A file of the site that ends as a server leaves it is accepted here: see RefuseOutdated.
// copies opens the repository and its targets. It is not called for such a file if that was ever packed.
func MayStart(ctx context.Context, data, blobs string, copies func() ([]backend.Source, error)) (bool, error) {
	copies = sync.OnceValues(copies)
	if vacant, err := isVacant(data); err != nil {
		return false, err
	} else if vacant {
		newest, unread := newestOf(ctx, copies)
		if newest != nil && newest.Upto != 0 || unread != nil {
			return false, nil // the recovery reports a copy that cannot be read
		}
		err := refuseOld(ctx, data, 0)
		return err == nil, err
	}
	if err := refuseDamaged(ctx, data); err != nil {
		return false, err
	}
	f, closer, err := filestorage.Open(data)
	if err != nil {
		return false, unusable(data, err)
	}
	defer closer.Close()
	ext, err := f.LastCommit(ctx)
	if err != nil {
		return false, unusable(data, err)
	}
	last, hasOne, err := f.LastBefore(ext.End)
	if err != nil {
		return false, unusable(data, err)
	}
	isNew := !hasOne || last.Pos == f.First() && last.Status != filestorage.StatusPacked // ZODB has begun a database
	isNew = isNew || beginsAfterBackups(ctx, f, copies)
	if isNew || ext.Tail != filestorage.TailClean && !isVote(f, ext.End, ext.End+ext.InFlight) {
		err = refuseOlder(ctx, f, copies)
	}
	if err == nil && blobs != "" {
		err = refuseLostBlobs(ctx, f, ext.End, blobs)
	}
	return err == nil, err
}

// beginsAfterBackups reports whether a Data.fs was never packed, and begins after the last increment of the first
// copy that has one: a server has started on an empty volume. A copy that cannot be read does not keep a site down;
// the next backup refuses such a file.
func beginsAfterBackups(ctx context.Context, f *filestorage.File, copies func() ([]backend.Source, error)) bool {
	first, err := f.TransactionAt(f.First())
	if err != nil || first.Status == filestorage.StatusPacked { // with an index, a server runs despite that damage
		return false
	}
	all, _ := copies()
	for _, src := range all {
		if r := lastIncrement(ctx, src); r.Entry != nil && r.Data.LastTID != 0 {
			return first.TID > r.Data.LastTID
		}
	}
	return false
}

// lastIncrement returns the zero Record if the log has no increment, or cannot be read.
func lastIncrement(ctx context.Context, src backend.Source) history.Record {
	log := repository.ReadLog(src)
	if sight := log.Sight(ctx, history.Line{}, history.Hint{}); len(sight.Epochs) > 0 {
		if r, ok, _ := log.NewestIncrement(ctx, sight.Line().At); ok {
			return r
		}
	}
	return history.Record{}
}

func unusable(data string, err error) error {
	return fault.New(nil, "cannot determine whether %s is complete", data).Because(err).Keeping("nothing was written").
		Remedy("examine it: %s\nto recover the database instead, rename the file and start again: mv %s %s",
			fault.Run("check-fs", "-f", data), fault.Quote(data), fault.Quote(unusedName(data)))
}

// refuseDamaged returns an error for a Data.fs with known damage on which no server has run yet, so that a restart
// does not accept what the recovery has reported. A recovery removes the scratch file that every FileStorage leaves.
func refuseDamaged(ctx context.Context, data string) error {
	scratch := data + durable.TempSuffix
	if _, err := os.Lstat(scratch); err == nil {
		return nil
	}
	record := finding.Open(ctx, data, nil)
	for _, f := range record.All() {
		if f.Kind == finding.DamagedData || f.Kind == finding.AlteredData {
			return fault.New(fault.Corrupt, "%s is known to be damaged", data).Because(f.Err()).
				Keeping("nothing was written").
				Remedy("%s\nto start on the damaged file, run as the server's user: touch %s",
					fault.NextStep(f.Err()), fault.Quote(scratch))
		}
	}
	return record.Err()
}

// newestOf returns the most recent of the copies that can be read and are not new, or nil, and the first failure.
func newestOf(ctx context.Context, copies func() ([]backend.Source, error)) (newest *catalog.Copy, unread error) {
	all, unread := copies()
	for _, src := range all {
		switch c, err := catalog.Examine(ctx, src); {
		case err != nil:
			unread = cmp.Or(unread, err)
		case c == nil:
		case c.Unusable != nil:
			unread = cmp.Or(unread, c.Unusable)
		case newest == nil || catalog.Compare(c.Location, newest.Location) > 0:
			newest = c
		}
	}
	return newest, unread
}

// refuseOlder returns an error if a Data.fs is missing the newest backed-up transaction. One readable copy is enough:
// a power cut may leave a torn end, and the server must then start also while a target is down.
func refuseOlder(ctx context.Context, f *filestorage.File, copies func() ([]backend.Source, error)) error {
	newest, unread := newestOf(ctx, copies)
	if newest == nil && unread != nil {
		return fault.New(nil, "%s may be incomplete, and no backup can be compared with it", f.Name()).Because(unread).
			Keeping("nothing was written").Remedy("make the repository or a target readable, and start again")
	}
	if newest == nil || newest.Upto == 0 {
		return nil
	}
	ext, err := f.Committed(ctx, f.First()) // now, since a server may have committed what was backed up meanwhile
	if err != nil {
		return unusable(f.Name(), err)
	}
	c := continuity.Descent(f, newest.Source, lastIncrement(ctx, newest.Source))
	c.Newest.TID, c.Budget = newest.Upto, continuity.Glance
	switch v, err := c.Decide(ctx); {
	case err != nil:
		return unusable(f.Name(), err)
	case ext.Last < newest.Upto && c.Newest.Is != continuity.Present: // it ends too early, whatever marks it has
	case v.Descends(), v.Relation != continuity.RolledBack && c.Newest.Is == continuity.Packable:
		return nil
	}
	return fault.New(fault.Diverged, "%s is incomplete or a new database: it is missing transaction %s (%s), which "+
		"%s has", f.Name(), newest.Upto, fault.Time(newest.Upto.Time()), newest.Source).Keeping("nothing was written").
		Remedy("to recover the database, rename the file and start again: mv %s %s\n"+
			"to continue without the missing transactions: %s", fault.Quote(f.Name()),
			fault.Quote(unusedName(f.Name())), fault.Run("backup", "--replaced"))
}

// refuseLostBlobs returns an error if the blob directory has no blob at all, although Data.fs refers to blobs before
// the position end, or if its recovery was interrupted.
func refuseLostBlobs(ctx context.Context, f *filestorage.File, end int64, blobs string) error {
	_, err := os.Lstat(blob.IncompletePath(blobs))
	if err == nil {
		return fault.New(fault.Corrupt, "the recovery of the blob directory %s is incomplete", blobs).
			Keeping("nothing was written").
			Remedy("complete it: %s\nto start without the blobs, add --no-blobs",
				fault.Run("recover", "--blobs", blobs))
	}
	isUsed := false
	if errors.Is(err, fs.ErrNotExist) {
		isUsed, err = isUsedForBlobs(blobs)
	}
	if isUsed {
		return nil
	} else if err != nil {
		return fault.New(nil, "cannot read the blob directory %s", blobs).Because(err).Keeping("nothing was written")
	}
	named, err := incremental.NamedBlobs(ctx, f, f.First(), end)
	if err != nil {
		return unusable(f.Name(), err)
	}
	for range named {
		return fault.New(fault.Corrupt, "%s refers to blobs, and the blob directory %s is missing or empty", f.Name(),
			blobs).Keeping("nothing was written").
			Remedy("mount its volume; if the blobs are lost, restore them: %s\n"+
				"to start without them, add --no-blobs", fault.Run("recover", "--blobs", blobs))
	}
	return nil
}

// isUsedForBlobs reports whether a directory has more than ZODB creates when it opens an empty one.
func isUsedForBlobs(dir string) (bool, error) {
	d, err := durable.OpenDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	defer d.Close()
	for {
		names, err := d.Readdirnames(64)
		if slices.ContainsFunc(names, func(n string) bool { return strings.HasPrefix(n, "0x") }) {
			return true, nil
		}
		if err == io.EOF {
			return false, nil
		} else if err != nil {
			return false, err
		}
	}
}
