package incremental

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"syscall"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/scrub"
	"zodbrepl/internal/continuity"
	"zodbrepl/internal/durable"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/salvage"
)

// Damage in Data.fs must neither replace its backup nor keep new transactions from being saved. So a run that finds
// some reads Data.fs with the repository's bytes in place of the damaged ones, and makes a delta if it can. Only if
// the good bytes cannot be had, and a full backup is needed, is damage stored. The entry of that backup says so.

// scrubbing is the part of a backup that guards against damage.
type scrubbing struct {
	likeness continuity.Likeness
	suspect  bool          // the end of Data.fs is not evidence enough
	report   *scrub.Report // of the damage; b.data is mended by it
	good     history.Name  // the chain with good records of the damage that a full backup would store; zero: none
	gone     error         // damage that a pack has removed
}

// errDiffers ends a full backup that has found a difference on the way.
var errDiffers = errors.New("the file differs from its backup")

// maySuspect reports whether the attempt only presumes Data.fs intact, so that another one can compare it.
func (b *backup) maySuspect() bool {
	return b.likeness == continuity.Presumed && !b.Replaced && !b.suspect
}

// maybeDamaged reports whether the error of an attempt that presumed Data.fs intact may show that it is not.
func (b *backup) maybeDamaged(err error) bool {
	corrupt, isCorrupt := errors.AsType[*filestorage.CorruptError](err)
	return b.maySuspect() &&
		(errors.Is(err, errDiffers) || errors.Is(err, syscall.EIO) && b.prev == nil ||
			isCorrupt && corrupt.File == b.Data && corrupt.Pos < b.last.End)
}

// readMark sets inherited to the chain that has good records of the newest one, if that was made of a damaged file.
func (b *backup) readMark(ctx context.Context) error {
	if known := b.hint.Magic; known.Chain == b.last.Entry.Data.Chain {
		b.inherited = known.Good
		return nil
	}
	b.inherited = history.Name{}
	full, ok, err := b.log.FullOf(ctx, *b.last.Entry)
	if ok {
		if good, isDamaged := full.Data.GoodChain(); isDamaged {
			b.inherited = good
		}
	}
	if b.mayIgnore(err) { // the chain is broken, which sameMagic finds
		return nil
	}
	return err
}

// mayIgnore reports whether a run may go on without a file of the repository that it failed to read with err: the file
// is damaged or missing, or on a failing disk when a full backup was asked for. After any other failure the next run
// may read it.
func (b *backup) mayIgnore(err error) bool {
	isLost := errors.Is(err, fault.Corrupt) || errors.Is(err, fault.Gap) || errors.Is(err, fs.ErrNotExist)
	b.isUncompared = b.isUncompared || err != nil
	return isLost || b.Full && errors.Is(err, syscall.EIO)
}

func (b *backup) isKnownAltered() bool {
	_, ok := b.findings.Get(finding.AlteredData)
	return ok
}

// chain returns the increments of the newest chain. If entries are missing, it returns the reason.
func (b *backup) chain(ctx context.Context) (chain []repository.Increment, missing string, err error) {
	chain, missing, err = repository.ChainTo(ctx, b.log, *b.last)
	if err != nil && (b.Full || b.broken != "") && ctx.Err() == nil { // a new chain does not need them
		return nil, err.Error(), nil
	}
	return chain, missing, err
}

func (b *backup) scrubOptions(data filestorage.Reader, name string, chain []repository.Increment) scrub.Options {
	return scrub.Options{Data: data, Name: name, Chain: chain, Sources: []backend.Source{b.Repository},
		Scratch: string(b.Repository), Jobs: b.Jobs,
		Progress: func(done, total int64) { b.Moved(); b.Progress(done, total) }}
}

// scrub compares Data.fs with the newest chain and its journal, and sets likeness. why is not empty if that is unlike.
func (b *backup) scrub(ctx context.Context) (why string, err error) {
	b.likeness = continuity.Unlike
	chain, missing, err := b.chain(ctx)
	if err != nil || missing != "" {
		return missing, err
	}
	if !b.journaled.Empty() {
		chain = append(chain, b.journaled)
	}
	b.Log.Info("comparing Data.fs with all backed-up data", "data", b.Data, "bytes", b.last.End)
	report, err := scrub.Compare(ctx, b.scrubOptions(b.data, b.Data, chain))
	switch {
	case errors.Is(err, scrub.ErrOther):
		return "Data.fs differs from the backup: it was packed or replaced", nil
	case err != nil:
		return "", b.unreadable(err)
	case !report.IsDamaged():
		b.likeness = continuity.Intact
	case b.Replaced:
		why = "Data.fs differs from the backup, and was accepted as it is"
	default:
		b.mend(report)
		return "", nil
	}
	return why, report.Close()
}

// mend makes the run read good bytes in place of the damaged ones of a report.
func (b *backup) mend(report *scrub.Report) {
	b.likeness, b.report = continuity.Altered, report
	b.data = filestorage.NewPart(report.Mended(), b.Data, filestorage.MagicSize)
	if !report.IsMendable() {
		b.keepGoodChain()
	}
}

func (b *backup) keepGoodChain() { b.good = cmp.Or(b.inherited, b.last.Entry.Data.Chain) }

// guard returns what compares the stream of a full backup with the chain before it, unless that was done.
func (b *backup) guard(ctx context.Context) (*scrub.Guard, error) {
	if b.prev != nil || b.likeness != continuity.Presumed || b.Replaced {
		return &scrub.Guard{}, nil
	}
	chain, missing, err := b.chain(ctx)
	if missing != "" {
		b.likeness = continuity.Unlike
		b.warnUnscrubbed(errors.New(missing))
	}
	return &scrub.Guard{Chain: chain}, err
}

// scrubPacked looks for damage that a pack has copied into Data.fs. If Data.fs.old has the hashes of the chain, there
// is none. Otherwise the records are compared.
func (b *backup) scrubPacked(ctx context.Context) error {
	chain, missing, err := b.chain(ctx)
	if err != nil {
		return err
	}
	isInherited := b.inherited != history.Name{}
	var before error // the damage that is known
	if isInherited || b.isKnownAltered() {
		before = fault.New(fault.Corrupt, "%s was damaged before it was packed or replaced", b.Data)
	} else if missing == "" {
		var compared bool
		if compared, before = b.scrubOld(ctx, chain); compared && before == nil {
			b.likeness = continuity.Intact
			return nil
		}
		b.gone = before
	}
	var report *scrub.Report
	if err = errors.New(missing); missing == "" {
		b.Log.Info("comparing the records of Data.fs with their backups", "data", b.Data, "bytes", b.last.End)
		report, err = scrub.CompareRecords(ctx, b.scrubOptions(b.data, b.Data, chain))
	}
	switch {
	case err == nil && report.IsDamaged():
		b.gone = nil
		b.mend(report)
	case err == nil:
		b.likeness = continuity.Intact
		return report.Close()
	case salvage.IsDamage(err, b.Data): // the full backup reports it
		b.keepGoodChain()
	case missing == "" && !scrub.IsUnread(err):
		return b.unreadable(err)
	case before != nil:
		b.keepGoodChain()
		b.likeness, b.gone, b.report = continuity.Altered, nil, scrub.Unlocated(b.Data, b.Repository,
			fault.New(nil, "%s, and the good records cannot be read", before).Because(err))
	default:
		b.warnUnscrubbed(err)
	}
	return nil
}

// scrubOld compares Data.fs.old with the hashes of the chain, if that is its backup.
func (b *backup) scrubOld(ctx context.Context, chain []repository.Increment) (compared bool, damage error) {
	name := b.Data + ".old"
	f, err := durable.Open(name, os.O_RDONLY, 0)
	if err == nil {
		defer f.Close()
		o := b.scrubOptions(observed(ctx, f, b.Moved), name, chain)
		o.Scratch = ""
		var report *scrub.Report
		if report, err = scrub.Compare(ctx, o); err == nil {
			return report.End == b.last.End, report.Err()
		}
	}
	if !errors.Is(err, fs.ErrNotExist) {
		b.Log.Info("Data.fs.old cannot be compared with the backup", "data", name, "err", err)
	}
	return false, nil
}

func (b *backup) warnUnscrubbed(err error) {
	b.isUncompared = true
	b.Log.Warn("Data.fs cannot be compared with its earlier backups, so damage in it would go unnoticed", "data",
		b.Data, "err", err)
}

// recordAltered keeps the damage as a finding, before anything is stored.
func (b *backup) recordAltered(ctx context.Context) {
	if b.report != nil {
		b.report.Data = b.live // the next step is typed in another directory
		b.found(ctx, finding.AlteredData, finding.Broad, b.live, b.report.Err())
	}
}

// alteredError returns the error of a run that has saved the new transactions of a damaged Data.fs, or nil.
func (b *backup) alteredError() error {
	switch {
	case b.report != nil && b.prev == nil && b.good != (history.Name{}):
		return fault.New(nil, "").Because(b.report.Err()).Keeping("the new transactions are in a full backup that "+
			"has the damage too; the chain %s is kept, whatever the retention", b.good)
	case b.report != nil:
		return fault.New(nil, "").Because(b.report.Err()).
			Keeping("the new transactions are backed up, and the damage was not")
	case b.gone != nil:
		return fault.New(nil, "").Because(b.gone).Keeping("Data.fs is backed up, and no damaged record is left in it").
			Remedy("find out what damaged the file: check the disk, the memory and the kernel log")
	}
	return nil
}

// openHeadless opens a Data.fs whose magic may be damaged, and reports whether it may be the backed-up file.
func (b *backup) openHeadless(ctx context.Context) bool {
	f, err := durable.Open(b.Data, os.O_RDONLY, 0)
	if err != nil {
		return false
	}
	data := filestorage.NewPart(observed(ctx, f, b.Moved), b.Data, filestorage.MagicSize)
	magic, err := data.Magic()
	if holds, _ := b.last.Boundary().Holds(data); err != nil || !holds && magic != "\x00\x00\x00\x00" {
		f.Close()
		return false
	}
	b.file, b.data, b.suspect = f, data, true
	return b.identify() == nil
}

// mustHaveMagic refuses a file that openHeadless has opened, and that could not be mended.
func (b *backup) mustHaveMagic() (err error) {
	if _, err = filestorage.NewFile(b.data, b.Data); err == nil {
		b.magic, err = b.data.Magic()
	}
	if errors.Is(err, filestorage.ErrNotFileStorage) {
		return err
	}
	return b.unreadable(err)
}
