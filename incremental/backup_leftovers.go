package incremental

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/internal/locked"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

// removeDead removes what a run that died left half-written: its temporary files, but not repozo's tmp.tmp, and the
// .dat of an increment that never got its name. Its list of blobs is kept in hints/.
func (t *tidying) removeDead(ctx context.Context) error {
	entries, err := t.Repository.List(ctx, history.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	var dead, half, lists []string // of the log, and of the repository's own directory
	for _, e := range entries {
		if backend.IsCreateTemp(e.Name()) {
			dead = append(dead, t.Repository.Path(history.Dir+"/"+e.Name()))
		}
	}
	newest := repository.Stamp("") // of the increments, also of those in quarantine
	for _, name := range slices.Backward(t.listing.Names()) {
		isNewer := repository.IsKnownName(name) && repository.StampOf(name) > newest
		switch {
		case strings.HasSuffix(name, layout.BlobsExt) && isNewer:
			lists = append(lists, name)
		case locked.IsTemporary(name), backend.IsCreateTemp(name), strings.HasSuffix(name, layout.DatExt) && isNewer:
			half = append(half, t.Repository.Path(name))
		case !slices.Contains([]string{durable.TempSuffix, layout.DatExt, layout.BlobsExt}, filepath.Ext(name)):
			newest = max(newest, repository.StampOf(name))
		}
	}
	if len(lists) > 0 { // one may be the only file of an increment; a damaged log does not tell which
		past, err := t.listing.Past(ctx)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		lists = slices.DeleteFunc(lists, func(name string) bool {
			return err != nil || len(past.Problems) > 0 || past.Mentions(name)
		})
	}
	if len(dead)+len(half)+len(lists) == 0 {
		return nil
	}
	t.dir.Announce()
	for _, list := range lists {
		if err := t.dir.KeepList(ctx, list); err != nil {
			return err
		}
	}
	return errors.Join(durable.Remove(dead...), durable.Remove(half...), t.list(ctx))
}

// quarantineStale renames the data of entries that a promotion did not have.
func (t *tidying) quarantineStale(ctx context.Context) error {
	past, err := t.listing.Past(ctx)
	if err != nil {
		return err
	}
	stale := slices.DeleteFunc(past.StaleFiles(), func(file string) bool { return !t.listing.Has(file) })
	return t.quarantine(ctx, "the increment is stale: the promoted host did not have it", stale...)
}

// quarantine renames increments that are no part of the history.
func (t *tidying) quarantine(ctx context.Context, why string, files ...string) error {
	if len(files) == 0 {
		return nil
	}
	t.dir.Announce()
	renamed, err := repository.QuarantineFiles(ctx, t.Repository, files)
	for _, name := range renamed {
		t.Log.Warn("an increment is in quarantine; remove it when you are sure that nobody needs it", "increment",
			t.Repository.Path(name), "reason", why)
	}
	return errors.Join(err, t.list(ctx))
}

var errDatUnread = errors.New("the .dat of the newest chain cannot be read")

// mendDat makes the .dat of the newest chain list what the log has of it. Lines of repozo's own increments stay where
// the log has nothing.
func (t *tidying) mendDat(ctx context.Context) error {
	past, err := t.listing.Past(ctx)
	files := t.listing.NewestFiles()
	if err != nil || len(files) == 0 {
		return err
	}
	var want repository.Dat
	full := repository.StampOf(files[0])
	chain := history.Name{}
	for _, inc := range past.Increments {
		if inc.Kind == history.Full && inc.Stamp == full { // repozo may have made a full in the same second
			chain = inc.Entry.Name
		}
		if inc.Entry.Data.Chain == chain && !inc.Empty() {
			want = append(want, inc.DatLine())
		}
	}
	lines, size, err := t.listing.Dat(ctx, full) // none when the file is damaged
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil && !errors.Is(err, fault.Corrupt): // it may have the only hashes of increments of repozo
		return fault.New(nil, "").Because(fmt.Errorf("%w: %w", errDatUnread, err)).Keeping("nothing new was written").
			Remedy("fix the cause, or begin a new chain: %s", fault.Run("backup", "--full"))
	case len(want) == 0 && size >= 0:
		return nil
	}
	ours := want
	for _, l := range lines {
		contradicts := func(own repository.DatLine) bool {
			return l.File == own.File || l.Start < own.End && own.Start < l.End
		}
		if !slices.ContainsFunc(ours, contradicts) {
			want = append(want, l)
		}
	}
	slices.SortStableFunc(want, func(a, b repository.DatLine) int { return cmp.Compare(a.End, b.End) })
	if err == nil && size >= 0 && slices.Equal(want, lines) {
		return nil
	}
	t.Log.Warn("the .dat file does not match the log: rewriting it", "repository", t.Repository, "chain", full)
	return t.writeDat(ctx, full, want)
}

// completeOrphans looks in the newest chain for increments that neither an entry nor the .dat knows. A run that died
// leaves one, ours or repozo's. If it is whole and fits between its neighbours it is given its line in the .dat:
// Data.fs may have been packed since, so nobody else may have its transactions. Otherwise it is renamed to quarantine,
// where repozo does not see it, but never removed.
//
// An increment of the log stays, also where repozo takes it for a part of another chain: repozo may have given a full
// an earlier stamp than ours. The next backup is a full then, and its chain is the newest for both.
func (t *tidying) completeOrphans(ctx context.Context) error {
	past, err := t.listing.Past(ctx)
	if err != nil {
		return err
	}
	for {
		files := t.listing.NewestFiles()
		if len(files) == 0 {
			return nil
		}
		full := repository.StampOf(files[0])
		lines, _, err := t.listing.Dat(ctx, full)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(files, func(f string) bool { return !lines.Lists(f) && !past.Mentions(f) })
		if i < 0 {
			return nil
		}
		more, gap, err := t.listing.DatWithFile(ctx, lines, files[i])
		switch {
		case fault.IsUnusable(err) && gap: // it was there before; it is for people
			return err
		case fault.IsUnusable(err):
			err = t.quarantine(ctx, err.Error(), files[i])
		case err == nil:
			t.Log.Warn("an interrupted run stored an increment but did not publish it: completing it", "increment",
				files[i])
			err = t.writeDat(ctx, full, more)
		}
		if err != nil {
			return err
		}
	}
}

func (t *tidying) writeDat(ctx context.Context, chain repository.Stamp, lines repository.Dat) error {
	t.listing.ForgetDat(chain)
	return t.dir.WriteDat(ctx, chain, lines)
}
