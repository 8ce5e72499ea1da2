package incremental

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/salvage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/scrub"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

// Damage in Data.fs must neither replace its backup nor keep new transactions from being saved. So a run that finds
// some reads Data.fs with the repository's bytes in place of the damaged ones, and makes a delta if it can. Only if
// the good bytes cannot be had, and a full backup is needed, is damage stored. The entry of that backup says so.

// comparison is what a run knows of the backed-up bytes in a file.
type comparison struct {
	source // with the good bytes of report in place of the damaged ones
	marks
	likeness     continuity.Likeness
	report       *scrub.Report // of the damage; nil: none was found
	gone         error         // damage that a pack has removed
	magic        string
	noDelta      string // why no delta can continue the chain; "": one can
	wasAltered   bool   // a finding of an earlier run says that the file is damaged
	isPacked     bool   // a pack explains how the file differs from a chain that is not broken
	mayRepeat    bool   // the file is only presumed intact: another attempt can compare it
	keepsEarlier bool   // a full backup would store damage, of which the chain earlier has the good records
	isMadeUp     bool   // see compareEarlier
	// guard is the chain with which a full backup is compared while it is stored; nil: that is not needed.
	guard []repository.Increment
}

// marks are those of a chain that was made of a damaged file.
type marks struct {
	inherited history.Name // the chain with good records of the newest one; zero: that has no damage
	earlier   history.Name // the chain that a new full backup with damage must retain
	isPartial bool         // a backup could not be read that Data.fs had to be compared with
}

func (m marks) isInherited() bool { return m.inherited != history.Name{} }

// readMarks returns the marks of the chain that ends with last, which may be nil.
func (r *run) readMarks(ctx context.Context, log *history.Log, last *repository.Increment) (m marks, err error) {
	if last == nil {
		return marks{earlier: history.Name{Epoch: 1}}, nil // the begin of the log stands for all earlier chains
	}
	if known := r.dir.Hint.Magic; known.Chain == last.Entry.Data.Chain {
		m.inherited = known.Good
	} else if full, ok, err := log.FullOf(ctx, *last.Entry); ok {
		if good, isDamaged := full.Data.GoodChain(); isDamaged {
			m.inherited = good
		}
	} else if m.isPartial = err != nil; err != nil && !r.mayIgnore(err) { // else compareMagic finds the chain broken
		return marks{earlier: last.Entry.Data.Chain}, err
	}
	m.earlier = cmp.Or(m.inherited, last.Entry.Data.Chain)
	return m, nil
}

// compare finds out whether a delta of Data.fs can continue the newest chain. It records damage as a finding, before
// anything is stored.
func (r *run) compare(ctx context.Context, seen observation, isSuspect bool) (c comparison, err error) {
	at := seen.tip
	m, err := r.readMarks(ctx, r.dir.History, at.last)
	if err != nil {
		return c, err
	}
	wasAltered := r.dir.Knows(finding.AlteredData)
	// The hashes of such a chain vouch for its damage. If no finding says that it is still there, it was repaired.
	isSuspect = isSuspect || m.isInherited() && (r.Full || r.isDue(at) || seen.broken != "" || !wasAltered)
	applied := r.findApplied(ctx, at)
	healing := r.healingToTry(ctx, seen)
	c, err = r.compareBytes(ctx, seen, seen.source, isSuspect || applied != nil || healing != "")
	c.marks, c.wasAltered, c.isPartial = m, wasAltered, m.isPartial || at.isUnread
	if err == nil {
		err = r.compareEarlier(ctx, seen, &c, healing)
	}
	if err == nil {
		err = r.compareApplied(ctx, seen, applied, &c)
	}
	defer r.recordAltered(ctx, c.report)
	if err != nil {
		return c, err
	}
	if _, err := filestorage.NewFile(c.File, r.Data); errors.Is(err, filestorage.ErrNotFileStorage) {
		return c, err // it is headless, and could not be mended
	}
	if c.magic, err = c.Magic(); err != nil {
		return c, r.dir.Unreadable(c.File, err)
	}
	c.noDelta = cmp.Or(seen.broken, c.noDelta)
	if at.last == nil || c.noDelta != "" || r.Full && c.likeness != continuity.Altered {
		return c, nil
	}
	if c.noDelta, err = r.compareMagic(ctx, *at.last.Entry, c); c.noDelta != "" || err != nil {
		return c, err
	}
	same, err := r.continuesJournal(at, c.source)
	if !same {
		c.noDelta = fmt.Sprintf("Data.fs differs from the journal of the live backup after position %d: %s",
			at.last.End, history.PackedOrReplaced)
	}
	return c, err
}

// compareBytes finds out whether a file begins with the backed-up bytes. The cheap proof takes constant time: the same
// inode, no shorter than it was, the last transaction where it was, and the same bytes before its end. An inode that
// another file had before is as good when a run has compared that file whole. Without this proof, or with Deep, every
// increment of the chain is compared; a full backup does that on the way.
func (r *run) compareBytes(ctx context.Context, seen observation, src source, isSuspect bool) (comparison, error) {
	at, c := seen.tip, comparison{source: src, likeness: continuity.Unlike}
	if at.last == nil {
		return c, nil
	}
	last, boundary := at.last.Entry, at.last.Boundary()
	size, err := src.Size()
	if err != nil || size < boundary.Position {
		c.noDelta = fmt.Sprintf("Data.fs has %d bytes, %d were backed up: %s", size, boundary.Position,
			history.PackedOrReplaced)
		return c, err
	}
	holds, err := r.holdsEnd(at, src)
	if err != nil && !errors.Is(err, syscall.EIO) {
		return c, fmt.Errorf("%s: %w", src.Name(), err)
	}
	// The device is not asked for: its number changes when a host starts, on LVM and NFS say.
	hint, read := &r.dir.Hint, last.Data.Source
	known := read != nil && read.Inode == src.id.Inode && r.wrote(last.Host, last.Entry.Path)
	compared := hint.Boundary == boundary && hint.Compared.Inode == src.id.Inode && hint.Compared.Path == src.id.Path
	if holds && !isSuspect && ((known || compared) && !r.Deep || r.Full || seen.broken != "") {
		c.likeness, c.mayRepeat = continuity.Presumed, !r.Replaced
		return c, nil
	}
	if err := r.compareHashes(ctx, seen, &c); err != nil {
		return c, err
	}
	switch holds, err := boundary.Holds(c.File); {
	case err != nil:
		return c, fmt.Errorf("%s: %w", src.Name(), err)
	case !holds:
		c.noDelta = fmt.Sprintf("the bytes of Data.fs before position %d are not those that were backed up: %s",
			boundary.Position, history.PackedOrReplaced)
	case c.likeness == continuity.Intact:
		hint.Compared, hint.Boundary = src.id, boundary
	}
	return c, nil
}

// compareHashes compares a file with the newest chain and its journal.
func (r *run) compareHashes(ctx context.Context, seen observation, c *comparison) error {
	chain, missing, err := r.chain(ctx, seen)
	if c.noDelta = missing; chain == nil {
		return err
	}
	if !seen.tip.journal.Empty() {
		chain = append(chain, seen.tip.journal)
	}
	r.Log.Info("comparing Data.fs with all backed-up data", "data", c.Name(), "bytes", seen.tip.last.End)
	report, err := scrub.Compare(ctx, r.scrubOptions(c.File, c.Name(), chain))
	switch {
	case errors.Is(err, scrub.ErrOther):
		c.noDelta = "Data.fs differs from the backup: " + history.PackedOrReplaced
		return nil
	case err != nil:
		return r.dir.Unreadable(c.File, err)
	case !report.IsDamaged():
		c.likeness = continuity.Intact
	case r.Replaced:
		c.noDelta = "Data.fs differs from the backup, and was accepted as it is"
	default:
		c.mend(report)
		return nil
	}
	return report.Close()
}

// mend makes the run read good bytes in place of the damaged ones of a report.
func (c *comparison) mend(report *scrub.Report) {
	c.likeness, c.report, c.keepsEarlier = continuity.Altered, report, c.keepsEarlier || !report.IsMendable()
	c.File = filestorage.NewPart(report.Mended(), c.Name(), filestorage.MagicSize)
}

// chain returns the increments of the newest chain. If the log does not give them, it returns the reason, for which no
// delta may continue it, and the chain only if a target has it.
func (r *run) chain(ctx context.Context, seen observation) (chain []repository.Increment, missing string, err error) {
	chain, missing, err = repository.ChainTo(ctx, r.dir.History, *seen.tip.last)
	if err != nil && (r.Full || seen.broken != "") && ctx.Err() == nil { // a new chain does not need them
		missing, err = err.Error(), nil
	}
	if missing != "" {
		chain = r.chainInTargets(ctx, *seen.tip.last)
	}
	return chain, missing, err
}

func (r *run) scrubOptions(data filestorage.Reader, name string, chain []repository.Increment) scrub.Options {
	return scrub.Options{Data: data, Name: name, Chain: chain, Scratch: string(r.Repository), Jobs: r.Jobs,
		Sources:  append([]backend.Source{r.Repository}, r.targets()...),
		Progress: func(done, total int64) { r.Moved(); r.Progress(done, total) }}
}

// holdsEnd reports whether a file has the end of the last increment, and the journal after it.
func (r *run) holdsEnd(at *tip, src source) (bool, error) {
	if holds, err := at.last.Boundary().Holds(src.File); !holds || err != nil {
		return false, err
	}
	return r.continuesJournal(at, src)
}

// continuesJournal reports whether a file has what a live backup has brought behind its last increment. A pack may
// leave everything as it was that the increments have, and change the rest: a standby that has the journal cannot take
// a delta then.
func (r *run) continuesJournal(at *tip, src source) (bool, error) {
	if r.Delivered.Position > at.last.End {
		if holds, err := (repository.Boundary{Boundary: r.Delivered}).Holds(src.File); err != nil || !holds {
			return false, err
		}
	}
	journaled := at.journal.JournalBytes()
	own := make([]byte, len(journaled))
	n, err := src.ReadAt(own, at.last.End)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return bytes.Equal(own[:n], journaled[:n]), err
}

// compareMagic returns why Data.fs does not begin as the chain of last does, "" if it does. The conversion from Python
// 2 rewrites these bytes in place, and no end hash covers them. The hint saves reading the full backup.
func (r *run) compareMagic(ctx context.Context, last history.Record, c comparison) (why string, err error) {
	known := &r.dir.Hint.Magic
	if known.Chain != last.Data.Chain {
		if r.beginsWithPatch(ctx, last) { // it was a target
			return "this repository has the newest full backup as a patch, which repozo cannot read", nil
		}
		magic, err := repository.MagicOf(ctx, r.Repository, last)
		if fault.IsUnusable(err) {
			return fmt.Sprintf("the chain is broken: %s", err), nil
		} else if err != nil {
			return "", err
		}
		*known = hints.ChainMagic{Chain: last.Data.Chain, Magic: magic, Good: c.inherited}
	}
	if known.Magic != c.magic {
		why = fmt.Sprintf("Data.fs begins with %s, and the chain with %s: it was converted", c.magic, known.Magic)
	}
	return why, nil
}

// comparePacked looks for damage that a pack has copied into Data.fs. If Data.fs.old has the hashes of the chain,
// there is none. Otherwise the records are compared.
func (r *run) comparePacked(ctx context.Context, seen observation, c comparison) (comparison, error) {
	chain, missing, err := r.chain(ctx, seen)
	if err != nil {
		return c, err
	}
	var before error // the damage that is known
	if c.isInherited() || c.wasAltered {
		before = fault.New(fault.Corrupt, "%s was damaged before it was packed or replaced", r.Data)
	} else if chain != nil {
		var compared bool
		if compared, before = r.compareOld(ctx, chain); compared && before == nil {
			c.likeness = continuity.Intact
			return c, nil
		}
		c.gone = before
	}
	var report *scrub.Report
	if err = errors.New(missing); chain != nil {
		r.Log.Info("comparing the records of Data.fs with their backups", "data", r.Data, "bytes", seen.tip.last.End)
		err = salvage.Confirm(r.Data, func() (err error) {
			report, err = scrub.CompareRecords(ctx, r.scrubOptions(c.File, r.Data, chain))
			return err
		})
	}
	switch {
	case err == nil && report.IsDamaged():
		c.gone = nil
		c.mend(report)
	case err == nil:
		c.likeness = continuity.Intact
		return c, report.Close()
	case salvage.IsDamage(err, r.Data): // the full backup reports it
		c.keepsEarlier = true
	case chain != nil && !scrub.IsUnread(err):
		return c, r.dir.Unreadable(c.File, err)
	case before != nil:
		c.likeness, c.keepsEarlier, c.gone = continuity.Altered, true, nil
		c.report = scrub.Unlocated(r.Data, r.Repository,
			fault.New(nil, "%s, and the good records cannot be read", before).Because(err))
	default:
		r.recordUncompared(ctx, &c, err)
	}
	r.recordAltered(ctx, c.report)
	return c, nil
}

// compareOld compares Data.fs.old with the hashes of the chain, if that is its backup. It sets intactOld.
func (r *run) compareOld(ctx context.Context, chain []repository.Increment) (compared bool, damage error) {
	name := r.Data + ".old"
	f, err := durable.Open(name, os.O_RDONLY, 0)
	if err == nil {
		defer func() {
			if compared && damage == nil {
				f, r.intactOld = r.intactOld, f
			}
			f.Close()
		}()
		o := r.scrubOptions(r.observed(ctx, f), name, chain)
		o.Scratch = ""
		var report *scrub.Report
		if report, err = scrub.Compare(ctx, o); err == nil {
			return report.End == chain[len(chain)-1].End, report.Err()
		}
	}
	if !errors.Is(err, fs.ErrNotExist) {
		r.Log.Info("Data.fs.old cannot be compared with the backup", "data", name, "err", err)
	}
	return false, nil
}

// errDiffers ends a full backup that has found a difference on the way.
var errDiffers = errors.New("the file differs from its backup")

// mayBeDamaged reports whether the error of an attempt that presumed Data.fs intact may show that it is not.
func (p plan) mayBeDamaged(err error, at *tip) bool {
	corrupt, isCorrupt := errors.AsType[*filestorage.CorruptError](err)
	return p.mayRepeat && (errors.Is(err, errDiffers) || errors.Is(err, syscall.EIO) && p.prev == nil ||
		isCorrupt && corrupt.File == p.Name() && corrupt.Pos < at.last.End)
}
