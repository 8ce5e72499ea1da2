package incremental

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/dirstate"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/durable"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/legacy"
)

// tidy makes the directory what the log says, when a run that died, a promotion, repozo or a person has left it
// otherwise. It lists the directory only when somebody else has changed it since the last run.
//
// repozo knows no log. It recovers the files from the newest full on, in the order of their names, and verifies those
// that the full's .dat lists. So the two must be the newest chain of the log, and nothing else.
func (b *backup) tidy(ctx context.Context) error {
	if b.last != nil && b.recalled.Log.Head != b.head { // the run that created the entry may have failed at its fsync
		if err := durable.SyncDir(b.Repository.Path(history.Dir)); err != nil {
			return fault.New(nil, "the log of repository %s cannot be made durable", b.Repository).Because(err).
				Keeping("nothing new was written; a power failure may lose the newest increment").
				Remedy("check the disk of the repository: its free space, and the kernel log for I/O errors")
		}
	}
	b.files = b.hint.Tidy
	if b.last != nil && b.hint.Tidy.Unchanged(b.Repository) && b.recalled.Log.Head.Epoch == b.head.Epoch {
		return b.settleCodec(map[codec.Family]string{b.last.Family(): b.last.File})
	}
	if b.last != nil && b.recalled.Log.Head != b.head { // the chain has entries that this host may not have read
		if err := repository.RefuseLater(ctx, b.Repository, b.last.Entry.Data.Chain); err != nil {
			return err
		}
	}
	b.files = dirstate.Files{}
	was := dirstate.Mark(b.Repository) // first: so what changes while it is listed is seen by the next run
	if err := b.list(ctx); err != nil {
		return err
	}
	if err := b.settleCodec(b.repo.Families()); err != nil {
		return err
	}
	if err := b.removeDead(ctx); err != nil {
		return err
	}
	if err := b.noticePromotion(ctx); err != nil {
		return err
	}
	if b.last == nil || b.last.Entry.Epoch < b.head.Epoch || b.last.Entry.IsMigrated() {
		if err := b.quarantineStale(ctx); err != nil {
			return err
		}
	}
	err := b.repair(ctx)
	b.files.Last = b.repo.LastStamp()
	damaged := errors.Is(err, fault.Corrupt) || errors.Is(err, fault.Gap)
	b.recordLostFile(ctx)
	switch {
	case b.Full && (damaged || errors.Is(err, errDatUnread)):
		b.Log.Warn("the newest chain is damaged and is left unchanged", "repository", b.Repository, "err", err)
		b.broken = err.Error()
		return nil
	case damaged:
		next := cmp.Or(fault.NextStep(err), fault.Stepf("begin a new chain: %s", fault.Run("backup", "--full")))
		return fault.New(nil, "the newest chain of %s cannot be continued", b.Repository).Because(err).
			Keeping("nothing new was written").Remedy("%s", next)
	case err != nil || b.broken != "" || b.last == nil:
		return err
	}
	b.files.State, b.files.Listed = was, time.Now().UTC().Truncate(time.Second)
	b.files.Chain = b.repo.NewestFull()
	_, b.files.Dat, err = b.repo.Dat(ctx, b.files.Chain)
	return err
}

// repair makes repozo's view that of the log, and sets broken when it cannot.
func (b *backup) repair(ctx context.Context) (err error) {
	if err := legacy.Broken(b.Repository); err != nil { // no other copy would derive the entries that adopt makes
		b.broken = b.lostFile("the chain is broken: " + err.Error())
		return nil
	}
	b.broken, err = b.disorder(ctx)
	for _, step := range []func(context.Context) error{b.mendDat, b.completeOrphans, b.adopt} {
		if err != nil || b.broken == "" {
			break
		}
		if err = step(ctx); err == nil {
			b.broken, err = b.disorder(ctx)
		}
	}
	if err == nil && b.broken == "" {
		b.broken, err = b.hole(ctx)
	}
	return err
}

// disorder returns in what repozo's view differs from the newest chain of the log, "" when it does not.
func (b *backup) disorder(ctx context.Context) (string, error) {
	files := b.repo.NewestFiles()
	if len(files) == 0 && b.last == nil {
		return "", nil
	}
	if len(files) == 0 {
		return b.lostFile(fmt.Sprintf("the chain is broken: %s is missing", b.last.File)), nil
	}
	full := repository.StampOf(files[0])
	for _, f := range files {
		if err := b.repo.CheckRegular(f); err != nil {
			return "", err
		}
	}
	lines, size, err := b.repo.Dat(ctx, full)
	switch {
	case ctx.Err() != nil:
		return "", ctx.Err()
	case err != nil:
		return err.Error(), nil
	case size < 0:
		return fmt.Sprintf("repozo cannot read %s%s", full, layout.DatExt), nil
	}
	end, last := int64(0), ""
	listed := make(map[string]bool, len(lines))
	for _, l := range lines {
		listed[l.File] = true
		if !b.repo.Has(l.File) {
			return b.lostFile(fmt.Sprintf("the chain %s is broken: %s is missing", full, l.File)), nil
		}
		if l.Start != end {
			return fmt.Sprintf("the chain %s is broken: %s starts at %d, but the previous increment ends at %d", full,
				l.File, l.Start, end), nil
		}
		if end = l.End; l.End > l.Start {
			last = l.File
		}
	}
	for _, f := range files {
		if !listed[f] {
			return fmt.Sprintf("%s is not part of the chain %s", f, full), nil
		}
	}
	if b.last == nil || b.last.File != last && !b.last.Empty() || b.last.End != end {
		return fmt.Sprintf("the chain %s ends with %s, which is not the newest increment of the log", full, last), nil
	}
	// Another chain can end at the same position. An entry that cannot be read is for hole and verify to report.
	r, err := b.log.Read(ctx, b.last.Entry.Data.Chain)
	if err == nil && r.Data != nil && repository.StampOf(r.Data.File) != full {
		return fmt.Sprintf("%s is not the newest full backup of the log", files[0]), nil
	}
	return "", ctx.Err()
}

// hole returns which entry of the newest chain the log lacks, "" for none: a standby could not follow across it.
func (b *backup) hole(ctx context.Context) (string, error) {
	log, err := b.log.Listing(ctx)
	for _, hole := range log.Holes() {
		if b.last == nil || hole.Last.Compare(b.last.Entry.Data.Chain) <= 0 {
			continue
		}
		timeline, err := b.log.Timeline(ctx, b.head)
		if err != nil {
			return "", err
		}
		if timeline.Has(hole.First) { // otherwise it lies between stale entries
			return fmt.Sprintf("the chain is broken: %s is missing", hole.First.Path()), nil
		}
	}
	if err != nil {
		return "", err
	}
	return b.missingFork(ctx)
}

// ofRun ends the stem of a temporary file: the id of the run that writes it.
var ofRun = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`\.[0-9a-f]{16}$`)
})

// removeDead removes what a run that died left half-written: its temporary files, but not repozo's tmp.tmp, and the
// .dat of an increment that never got its name. Its list of blobs is kept in hints/.
func (b *backup) removeDead(ctx context.Context) error {
	entries, err := b.Repository.List(ctx, history.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	var dead, half, lists []string // of the log, and of the repository's own directory
	for _, e := range entries {
		if backend.IsCreateTemp(e.Name()) {
			dead = append(dead, b.Repository.Path(history.Dir+"/"+e.Name()))
		}
	}
	newest := repository.Stamp("") // of the increments, also of those in quarantine
	for _, name := range slices.Backward(b.repo.Names()) {
		stem, temporary := strings.CutSuffix(name, durable.TempSuffix)
		isNewer := repository.IsKnownName(name) && repository.StampOf(name) > newest
		switch {
		case strings.HasSuffix(name, layout.BlobsExt) && isNewer:
			lists = append(lists, name)
		case temporary && repository.IsKnownName(ofRun().ReplaceAllString(stem, "")), backend.IsCreateTemp(name),
			strings.HasSuffix(name, layout.DatExt) && isNewer:
			half = append(half, b.Repository.Path(name))
		case !temporary && !strings.HasSuffix(name, layout.DatExt) && !strings.HasSuffix(name, layout.BlobsExt):
			newest = max(newest, repository.StampOf(name))
		}
	}
	if len(lists) > 0 { // one may be the only file of an increment; a damaged log does not tell which
		past, err := b.repo.Past(ctx)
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
	b.announce()
	for _, list := range lists {
		if err := b.keepList(ctx, list); err != nil {
			return err
		}
	}
	return errors.Join(durable.Remove(dead...), durable.Remove(half...), b.list(ctx))
}

// quarantineStale renames the data of entries that a promotion did not have.
func (b *backup) quarantineStale(ctx context.Context) error {
	past, err := b.repo.Past(ctx)
	if err != nil {
		return err
	}
	stale := slices.DeleteFunc(past.StaleFiles(), func(file string) bool { return !b.repo.Has(file) })
	return b.quarantine(ctx, "the increment is stale: the promoted host did not have it", stale...)
}

// quarantine renames increments that are no part of the history.
func (b *backup) quarantine(ctx context.Context, why string, files ...string) error {
	if len(files) == 0 {
		return nil
	}
	b.announce()
	renamed, err := repository.QuarantineFiles(ctx, b.Repository, files)
	for _, name := range renamed {
		b.Log.Warn("an increment is in quarantine; remove it when you are sure that nobody needs it", "increment",
			b.Repository.Path(name), "reason", why)
	}
	return errors.Join(err, b.list(ctx))
}

var errDatUnread = errors.New("the .dat of the newest chain cannot be read")

// mendDat makes the .dat of the newest chain list what the log has of it. Lines of repozo's own increments stay where
// the log has nothing.
func (b *backup) mendDat(ctx context.Context) error {
	past, err := b.repo.Past(ctx)
	files := b.repo.NewestFiles()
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
	lines, size, err := b.repo.Dat(ctx, full) // none when the file is damaged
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
	b.Log.Warn("the .dat file does not match the log: rewriting it", "repository", b.Repository, "chain", full)
	return b.writeDat(ctx, full, want)
}

// completeOrphans looks in the newest chain for increments that neither an entry nor the .dat knows. A run that died
// leaves one, ours or repozo's. If it is whole and fits between its neighbours it is given its line in the .dat:
// Data.fs may have been packed since, so nobody else may have its transactions. Otherwise it is renamed to quarantine,
// where repozo does not see it, but never removed.
//
// An increment of the log stays, also where repozo takes it for a part of another chain: repozo may have given a full
// an earlier stamp than ours. The next backup is a full then, and its chain is the newest for both.
func (b *backup) completeOrphans(ctx context.Context) error {
	past, err := b.repo.Past(ctx)
	if err != nil {
		return err
	}
	for {
		files := b.repo.NewestFiles()
		if len(files) == 0 {
			return nil
		}
		full := repository.StampOf(files[0])
		lines, _, err := b.repo.Dat(ctx, full)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(files, func(f string) bool { return !lines.Lists(f) && !past.Mentions(f) })
		if i < 0 {
			return nil
		}
		more, gap, err := b.repo.DatWithFile(ctx, lines, files[i])
		unfit := errors.Is(err, fault.Corrupt) || errors.Is(err, fault.Gap)
		switch {
		case unfit && gap: // it was there before; it is for people
			return err
		case unfit:
			err = b.quarantine(ctx, err.Error(), files[i])
		case err == nil:
			b.Log.Warn("an interrupted run stored an increment but did not publish it: completing it", "increment",
				files[i])
			err = b.writeDat(ctx, full, more)
		}
		if err != nil {
			return err
		}
	}
}

// settleCodec chooses the requested codec, or else the default of the families that the repository has. It refuses to
// mix the two families, and writes nothing.
func (b *backup) settleCodec(found map[codec.Family]string) error {
	if _, ok := found[codec.ZstdFamily]; ok && b.Codec == "" {
		b.codec = codec.Zstd{}
	}
	if len(found) > 1 {
		return fault.New(nil, "repository %s holds %s, which this program wrote with zstd, and %s, which repozo wrote",
			b.Repository, found[codec.ZstdFamily], found[codec.RepozoFamily]).
			Keeping("nothing was written").
			Remedy("stop the job that runs repozo, then move repozo's files, with their .dat, to a separate directory")
	}
	for there, example := range found {
		if there != codec.FamilyOf(b.codec) {
			return fault.New(fault.Usage,
				"codec %s: repository %s holds %s, and zstd cannot be mixed with repozo's codecs", b.codec.Name(),
				b.Repository, example).
				Keeping("nothing was written").
				Remedy("to continue with this repository, omit the codec\n" +
					"to use this codec, back up to a separate directory\n" +
					"if the repository has files of both kinds, move one kind, with their .dat, to a separate " +
					"directory")
		}
	}
	return codec.CheckLevel(b.codec, b.Level)
}
