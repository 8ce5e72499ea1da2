package incremental

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/dirstate"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/legacy"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

// tidied is the state in which tidy leaves the directory.
type tidied struct {
	codec  codec.Codec // for new increments
	broken string      // why the newest chain cannot be continued
	header error       // the damaged header of an increment that was given its entry, which Data.fs has too
	// hasReturned: the repository is new or was away, and has missed the newest increments. That explains broken.
	hasReturned bool
}

// tidying is the work of tidy.
type tidying struct {
	*run
	*tip
	tidied
	src     source
	listing *repository.Repository
	missing string // the same as broken, if that is a missing file
}

// tidy makes the directory what the log says, when a run that died, a promotion, repozo or a person has left it
// otherwise. It lists the directory only when somebody else has changed it since the last run.
//
// repozo knows no log. It recovers the files from the newest full on, in the order of their names, and verifies those
// that the full's .dat lists. So the two must be the newest chain of the log, and nothing else.
func (r *run) tidy(ctx context.Context, at *tip, src source) (tidied, error) {
	t := &tidying{run: r, tip: at, src: src}
	err := t.all(ctx)
	return t.tidied, err
}

func (t *tidying) all(ctx context.Context) error {
	if t.last != nil && t.dir.Recalled.Log.Head != t.head {
		// The run that created the entry may have failed at its fsync.
		if err := durable.SyncDir(t.Repository.Path(history.Dir)); err != nil {
			return fault.New(nil, "the log of repository %s cannot be made durable", t.Repository).Because(err).
				Keeping("nothing new was written; a power failure may lose the newest increment").
				Remedy("check the disk of the repository: its free space, and the kernel log for I/O errors")
		}
	}
	t.dir.Files = t.dir.Hint.Tidy
	if t.last != nil && t.dir.Hint.Tidy.Unchanged(t.Repository) && t.dir.Recalled.Log.Head.Epoch == t.head.Epoch {
		return t.settleCodec(map[codec.Family]string{t.last.Family(): t.last.File})
	}
	if t.last != nil && t.dir.Recalled.Log.Head != t.head { // the chain has entries that this host may not have read
		if err := repository.RefuseLater(ctx, t.Repository, t.last.Entry.Data.Chain); err != nil {
			return err
		}
	}
	t.dir.Files = dirstate.Files{}
	was := dirstate.Mark(t.Repository) // first: so what changes while it is listed is seen by the next run
	if err := t.list(ctx); err != nil {
		return err
	}
	if err := t.mustStillLead(ctx); err != nil {
		return err
	}
	if err := t.settleCodec(t.listing.Families()); err != nil {
		return err
	}
	if err := t.removeDead(ctx); err != nil {
		return err
	}
	if err := t.noticePromotion(ctx); err != nil {
		return err
	}
	if t.last == nil || t.last.Entry.Epoch < t.head.Epoch || t.last.Entry.IsMigrated() {
		if err := t.quarantineStale(ctx); err != nil {
			return err
		}
	}
	err := t.repair(ctx)
	if errors.Is(err, errMayHeal) {
		return err
	}
	t.dir.Files.Last = t.listing.LastStamp()
	t.recordLostFile(ctx)
	t.explainReturn(ctx)
	switch {
	case t.Full && (fault.IsUnusable(err) || errors.Is(err, errDatUnread)):
		t.Log.Warn("the newest chain is damaged and is left unchanged", "repository", t.Repository, "err", err)
		t.broken = err.Error()
		return nil
	case fault.IsUnusable(err):
		next := cmp.Or(fault.NextStep(err), fault.Stepf("begin a new chain: %s", fault.Run("backup", "--full")))
		return fault.New(nil, "the newest chain of %s cannot be continued", t.Repository).Because(err).
			Keeping("nothing new was written").Remedy("%s", next)
	case err != nil || t.broken != "" || t.last == nil:
		return err
	}
	t.dir.Files.State, t.dir.Files.Listed = was, time.Now().UTC().Truncate(time.Second)
	t.dir.Files.Chain = t.listing.NewestFull()
	_, t.dir.Files.Dat, err = t.listing.Dat(ctx, t.dir.Files.Chain)
	return err
}

// list lists the repository, again after a change. After an error the earlier listing stays.
func (t *tidying) list(ctx context.Context) error {
	repo, err := repository.Open(ctx, t.Repository)
	if err == nil {
		t.listing, repo.Jobs = repo, t.Jobs
	}
	return err
}

// mustStillLead asks the judge again if the log has grown before the listing. A host that was cut off from a shared
// repository may have lost its lock, and would take the new master's unfinished files for those of a dead run.
func (t *tidying) mustStillLead(ctx context.Context) error {
	next, err := t.Repository.Open(ctx, t.head.Next().Path())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err == nil {
		next.Close()
	}
	return t.settle(ctx, t.tip, t.src)
}

// repair makes repozo's view that of the log, and sets broken when it cannot.
func (t *tidying) repair(ctx context.Context) (err error) {
	if err := legacy.Broken(t.Repository); err != nil { // no other copy would derive the entries that adopt makes
		t.broken = t.lostFile("the chain is broken: " + err.Error())
		return nil
	}
	if t.broken, err = t.disorder(ctx); err == nil && t.Heal != nil && t.hasLostFile(ctx) {
		return errMayHeal
	}
	for _, step := range []func(context.Context) error{t.mendDat, t.completeOrphans, t.adopt} {
		if err != nil || t.broken == "" {
			break
		}
		if err = step(ctx); err == nil {
			t.broken, err = t.disorder(ctx)
		}
	}
	if err == nil && t.broken == "" {
		if t.broken, err = t.hole(ctx); t.broken != "" && t.Heal != nil {
			return errMayHeal
		}
	}
	return err
}

// disorder returns in what repozo's view differs from the newest chain of the log, "" when it does not.
func (t *tidying) disorder(ctx context.Context) (string, error) {
	files := t.listing.NewestFiles()
	if len(files) == 0 && t.last == nil {
		return "", nil
	}
	if len(files) == 0 {
		lost := t.last.File
		if t.listing.Has(lost) {
			lost = "the full backup before " + lost
		}
		return t.lostFile(fmt.Sprintf("the chain is broken: %s is missing", lost)), nil
	}
	full := repository.StampOf(files[0])
	for _, f := range files {
		if err := t.listing.CheckRegular(f); err != nil {
			return "", err
		}
	}
	lines, size, err := t.listing.Dat(ctx, full)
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
		if !t.listing.Has(l.File) {
			return t.lostFile(fmt.Sprintf("the chain %s is broken: %s is missing", full, l.File)), nil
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
	if t.last == nil || t.last.File != last && !t.last.Empty() || t.last.End != end {
		return fmt.Sprintf("the chain %s ends with %s, which is not the newest increment of the log", full, last), nil
	}
	// Another chain can end at the same position. An entry that cannot be read is for hole and verify to report.
	r, err := t.dir.History.Read(ctx, t.last.Entry.Data.Chain)
	if err == nil && r.Data != nil && repository.StampOf(r.Data.File) != full {
		return fmt.Sprintf("%s is not the newest full backup of the log", files[0]), nil
	}
	return "", ctx.Err()
}

// hole returns which entry of the newest chain the log lacks, "" for none: a standby could not follow across it.
func (t *tidying) hole(ctx context.Context) (string, error) {
	log, err := t.dir.History.Listing(ctx)
	for i, name := range log.Entries {
		if t.Heal != nil && name.Number > 0 && (i == 0 || log.Entries[i-1].Epoch != name.Epoch) {
			return "", errMayHeal // the entry that begins this epoch
		}
	}
	for _, hole := range log.Holes() {
		if t.Heal != nil && t.last != nil && hole.Has(t.last.Entry.Data.Chain) {
			return "", errMayHeal
		}
		if t.last == nil || hole.Last.Compare(t.last.Entry.Data.Chain) <= 0 {
			continue
		}
		timeline, err := t.dir.History.Timeline(ctx, t.head)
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
	return t.missingFork(ctx)
}

// missingFork returns why no standby can follow the newest chain, "" if one can. The first release continued a chain
// across a promotion also in a repository that lacks the increment at which the host was promoted.
func (t *tidying) missingFork(ctx context.Context) (string, error) {
	if t.last == nil || t.last.Entry.Data.Chain.Epoch == t.last.Entry.Epoch {
		return "", nil
	}
	if zero, err := t.dir.History.Read(ctx, t.last.Entry.Zero()); err != nil || !zero.IsMigrated() {
		return "", ctx.Err() // verify reports an entry that cannot be read
	}
	_, missing, _ := repository.ChainTo(ctx, t.dir.History, *t.last)
	return missing, ctx.Err()
}

// noticePromotion refuses when a standby of the first release was promoted in the repository, which was just listed.
func (t *tidying) noticePromotion(ctx context.Context) error {
	if !slices.ContainsFunc(t.listing.Names(), legacy.IsNotice) {
		return nil
	}
	s := t.dir.History.Sight(ctx, history.Line{}, history.Hint{})
	if s.Err != nil || t.begin != nil || s.Hint().Head == t.head {
		return s.Err
	}
	if err := legacy.Migrate(ctx, t.Repository, t.Log); err != nil {
		return err
	}
	t.dir.Hint.Log = history.Hint{}
	return t.settle(ctx, t.tip, t.src)
}

// lostFile returns the reason why the chain is broken, and notes that it is a missing file.
func (t *tidying) lostFile(reason string) string {
	t.missing = reason
	return reason
}

// hasLostFile reports whether the disorder is a missing data file, or may be the missing entry of the last increment.
func (t *tidying) hasLostFile(ctx context.Context) bool {
	switch {
	case t.broken == "" || t.isChainElsewhere(ctx):
		return false
	case t.last == nil:
		return t.dir.Recalled.Log.Head == t.head
	}
	full, ok, _ := t.dir.History.FullOf(ctx, *t.last.Entry)
	return t.broken == t.missing || !ok || !t.listing.Has(full.Data.File)
}

// recordLostFile makes a finding of a file that is still missing after the repairs. The full backup that follows
// protects Data.fs again, but the recovery points of that chain stay lost.
func (t *tidying) recordLostFile(ctx context.Context) {
	if t.broken != "" && t.broken == t.missing && !t.isChainElsewhere(ctx) {
		t.dir.Found(ctx, finding.DamagedRepository, finding.Recent, t.Repository.String(),
			fault.New(fault.Gap, "%s", t.broken).Remedy("for the damaged files and their repair: %s",
				fault.Run("verify", "-r", t.Repository, "--quick")))
	}
}

// explainReturn finds out whether the newest chain ends early because the log has continued that of a target.
func (t *tidying) explainReturn(ctx context.Context) {
	if t.broken == "" || t.last == nil {
		return
	}
	if len(t.listing.NewestFiles()) == 0 {
		if t.isChainElsewhere(ctx) {
			t.broken = "the newest chain is only on a target"
			t.hasReturned = !auditstate.Used{Data: t.Data}.Had(ctx, auditstate.OfOwn(t.Repository))
		}
		return
	}
	if log, err := t.dir.History.Listing(ctx); err == nil && log.Removed(t.last.Entry.Name) {
		t.broken = "the repository has missed the newest backups"
		t.hasReturned = true
	}
}

// isChainElsewhere reports whether the log shows that the newest chain is not stored here: the repository was lost,
// and continues the history of a target.
func (t *tidying) isChainElsewhere(ctx context.Context) bool {
	log, err := t.dir.History.Listing(ctx)
	return err == nil && t.last != nil && log.Removed(t.last.Entry.Name) && log.Removed(t.last.Entry.Data.Chain)
}

// settleCodec chooses the requested codec, or else the default of the families that the repository has. It refuses to
// mix the two families, and writes nothing.
func (t *tidying) settleCodec(found map[codec.Family]string) error {
	t.codec, _ = codec.ByName(t.Codec) // prepare has checked it
	if _, ok := found[codec.ZstdFamily]; ok && t.Codec == "" {
		t.codec = codec.Zstd{}
	}
	if len(found) > 1 {
		return fault.New(nil, "repository %s holds %s, which this program wrote with zstd, and %s, which repozo wrote",
			t.Repository, found[codec.ZstdFamily], found[codec.RepozoFamily]).
			Keeping("nothing was written").
			Remedy("stop the job that runs repozo, then move repozo's files, with their .dat, to a separate directory")
	}
	for there, example := range found {
		if there != codec.FamilyOf(t.codec) {
			return fault.New(fault.Usage,
				"codec %s: repository %s holds %s, and zstd cannot be mixed with repozo's codecs", t.codec.Name(),
				t.Repository, example).
				Keeping("nothing was written").
				Remedy("to continue with this repository, omit the codec\n" +
					"to use this codec, back up to a separate directory\n" +
					"if the repository has files of both kinds, move one kind, with their .dat, to a separate " +
					"directory")
		}
	}
	return codec.CheckLevel(t.codec, t.Level)
}
