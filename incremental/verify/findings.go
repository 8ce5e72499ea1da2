package verify

import (
	"context"
	"errors"
	"os"
	"path"
	"path/filepath"
	"slices"

	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/finding/extent"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
)

// found has the first damage that a verification has found in each of its subjects.
type found struct {
	repository  error
	blobSizes   error // in the blob directory
	blobContent error
	unlisted    error // why the blobs are not known
	compared    bool  // the blob directory was
	// incomplete is true if a part of the repository has a fault or could not be read.
	incomplete bool
	hasUnread  bool // a file could not be read, or lies after a gap

	files []string     // of the repository, that are lost or damaged
	needs extent.Check // shows the damage of all of those

	changes, noted auditstate.Changes // of entries: those that were found, and those that the repository knew of
}

// addFile notes the files that a fault in the repository is about. The fault of an increment may be that of its list
// or of its base.
func (f *found) addFile(name string, err error) {
	if p, ok := errors.AsType[repository.Problem](err); ok && p.IsBlocked() {
		f.hasUnread = true
		return
	}
	files, ok := extent.In(err)
	if !ok {
		files = extent.Of(extent.CheckFor(err), name)
	}
	f.files = append(f.files, files.Names()...)
	f.needs = max(f.needs, files.Needs)
	f.hasUnread = f.hasUnread || slices.ContainsFunc(files.Names(), isIndex)
}

// isIndex reports whether a file lists other files.
func isIndex(name string) bool {
	return path.Dir(name) == history.Dir || path.Ext(name) == ".blobs" || path.Ext(name) == layout.DatExt
}

// extent returns the damage that was found in the repository.
func (v *verifier) extent() extent.Extent {
	needs := v.found.needs
	if isSealed(v.repo.Source()) {
		needs = min(needs, extent.Header)
	}
	return extent.Of(needs, v.found.files...)
}

// recordDamage stores the damage of the repository. It replaces the files of earlier findings only if this run has
// read the whole repository.
func (v *verifier) recordDamage(ctx context.Context, record *finding.Record, depth finding.Depth, isCompleted bool) {
	files := v.extent()
	if !isCompleted {
		files = files.Partial()
	}
	hasReadAll := isCompleted && !v.found.hasUnread && !v.turn.cut && !v.turn.continued && !isSealed(v.repo.Source())
	left := func(f finding.Finding) extent.Extent {
		if hasReadAll && f.Depth == depth {
			return extent.Extent{}
		}
		return f.Extent()
	}
	found := finding.New(finding.DamagedRepository, depth, v.repo.Source().String(), v.found.repository)
	if err := record.Revise(ctx, new(found.WithExtent(files)), left); err != nil {
		v.Log.Warn("cannot record a finding, so check does not report it", "kind", found.Kind, "err", err)
	} else if hasReadAll { // damage is a result
		record.Settle(ctx, v.Log, finding.UnfinishedVerify, depth, found.Subject, nil)
	}
}

// openFindings reads the record of findings before the verification begins. It returns nil if none is kept.
func (v *verifier) openFindings(ctx context.Context) *finding.Record {
	if !v.Record && !v.writes() {
		return nil
	}
	if v.Local == "" {
		return finding.Open(ctx, "", v.repo.Source())
	}
	record := finding.Open(ctx, "", v.Local)
	hints.ReadVerification(ctx, v.Local).MoveFindings(ctx, v.Local, record)
	return record
}

// recordFindings adds the damage to the record, and clears what the verification has examined without finding any.
func (v *verifier) recordFindings(ctx context.Context, record *finding.Record, isCompleted bool) {
	if record == nil {
		return
	}
	depth := finding.Thorough
	if v.Quick {
		depth = finding.Broad
	}
	if noted := v.found.noted; v.Local != "" {
		added := slices.DeleteFunc(v.found.changes, func(c auditstate.Change) bool {
			return slices.Contains(noted, c)
		})
		if err := slices.Concat(noted, added).Replace(ctx, v.Local, noted); err != nil {
			v.Log.Warn("cannot record which entries have changed, so other hosts do not see that", "err", err)
		}
	}
	if v.found.repository != nil {
		v.recordDamage(ctx, record, depth, isCompleted)
	} else if v.readAllSince(record, finding.DamagedRepository) {
		record.Settle(ctx, v.Log, finding.DamagedRepository, depth, v.repo.Source().String(), nil)
	}
	if v.found.repository != nil && v.MaxTime == 0 && v.writes() { // a round that has read a part proves nothing
		h := hints.ReadVerification(ctx, v.Local)
		if !h.Verified.Began.IsZero() {
			h.Verified = hints.Verified{Since: h.Verified.Since}
			_ = h.Write(ctx, v.Local) // else readAllSince keeps the finding
		}
	}
	var newest history.Name
	if n := len(v.past.Increments); n > 0 && v.past.Increments[n-1].Entry != nil {
		e := v.past.Increments[n-1].Entry
		newest = e.Name
		if head, err := v.repo.Log().Read(ctx, v.past.Head.Name); err == nil { // a new master may have no increment
			e = &head
		}
		record.For(ctx, finding.Master{Epoch: e.Epoch, Data: e.Entry.Path})
	}
	if !v.found.compared {
		v.recordUncompared(ctx, record)
		return
	}
	isMasters, isCurrent := v.isBackedUp(ctx, record), v.isStandbyCurrent(newest)
	if isMasters {
		v.recordBlobs(ctx, record, true)
	}
	if v.StandbyData != "" {
		v.recordBlobs(ctx, finding.Open(ctx, v.StandbyData, nil), isCurrent)
	}
	const unrecorded = "this result is not recorded as a finding, so check does not report it"
	switch {
	case isMasters:
	case v.StandbyData == "" && (v.found.blobSizes != nil || v.found.blobContent != nil):
		v.Log.Warn(unrecorded, "directory", v.Blobs, "reason", "the directory is not known to be backed up into this "+
			"repository, nor to be a standby's", "next", "if it is the master's, verify it with the master's own "+
			"repository, not a target; if it is a standby's, give the --storage of that standby")
	case !isCurrent && v.found.blobSizes != nil && v.found.blobContent == nil:
		v.Log.Warn(unrecorded, "directory", v.Blobs, "reason", "the standby may have yet to get these blobs",
			"next", "run verify again when the standby is current")
	}
}

// isStandbyCurrent reports whether the standby must have all blobs that were compared.
func (v *verifier) isStandbyCurrent(newest history.Name) bool {
	return v.StandbyEntry.Compare(newest) >= 0 || v.Live != nil && v.StandbyEntry != history.Name{}
}

// recordUncompared records that a blob list has kept the blob directory of a site from being read. The repair of the
// list shows nothing about that directory.
func (v *verifier) recordUncompared(ctx context.Context, record *finding.Record) {
	if v.found.unlisted == nil || v.Live == nil || v.Quick || ctx.Err() != nil {
		return
	}
	if !v.isBackedUp(ctx, record) {
		if v.StandbyData == "" {
			return
		}
		record = finding.Open(ctx, v.StandbyData, nil)
	}
	record.Settle(ctx, v.Log, finding.UnfinishedBlobAudit, finding.Thorough, v.Blobs, v.found.unlisted)
}

// recordBlobs records the result for the blob directory. Unless it isCurrent, blobs may still be on their way.
func (v *verifier) recordBlobs(ctx context.Context, record *finding.Record, isCurrent bool) {
	dir, err := filepath.Abs(v.Blobs)
	if err != nil {
		dir = v.Blobs
	}
	if isCurrent || v.found.blobSizes == nil {
		record.Settle(ctx, v.Log, finding.DamagedBlobs, finding.Broad, dir, v.found.blobSizes)
	}
	readAll := !v.Quick && !v.turn.cut && !v.turn.continued && v.found.blobSizes == nil
	if v.found.blobContent != nil || readAll {
		record.Settle(ctx, v.Log, finding.DamagedBlobs, finding.Thorough, dir, v.found.blobContent)
	} else if v.turn.continued && v.readAllSince(record, finding.UnfinishedBlobAudit) {
		record.Settle(ctx, v.Log, finding.UnfinishedBlobAudit, finding.Thorough, dir, nil)
	}
}

// readAllSince reports whether the whole repository was read without a fault since the findings of a kind.
func (v *verifier) readAllSince(record *finding.Record, kind finding.Kind) bool {
	isNewer := func(f finding.Finding) bool { return f.Kind == kind && f.Found.After(v.turn.Began) }
	return !v.found.incomplete && !v.turn.cut && !v.turn.Fault && v.total > 0 && !isSealed(v.repo.Source()) &&
		!(v.turn.continued && slices.ContainsFunc(record.All(), isNewer))
}

// isBackedUp reports whether the blob directory of the options is the one that is backed up into the repository. Any
// other, such as a recovered copy, is not a subject of this record.
func (v *verifier) isBackedUp(ctx context.Context, record *finding.Record) bool {
	earlier, _ := record.Get(finding.DamagedBlobs)
	given, err := os.Stat(v.Blobs)
	return err == nil && slices.ContainsFunc(
		[]string{earlier.Subject, hints.ReadOwn(ctx, v.repo.Source()).Look.Directory},
		func(dir string) bool {
			known, err := os.Stat(dir)
			return err == nil && os.SameFile(given, known)
		})
}
