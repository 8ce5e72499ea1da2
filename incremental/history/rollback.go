package history

import (
	"strings"

	"zodbrepl/filestorage"
)

// A rollback is a full backup of a Data.fs that a person has put in place of the backed-up one. Each standby must
// learn of it, also one whose repository no longer has that entry, and the format has no member for it. So the reason
// of that full backup and of every later one ends with these words, and the name of the entry.
const rollbackMark = "; last rollback: "

// PackedOrReplaced ends the reason of a full backup whose Data.fs does not begin with the backed-up bytes.
const PackedOrReplaced = "it was packed or replaced"

// MarkRollback records in the reason of a full backup the newest rollback that led to it: the backup itself, or an
// earlier one. The zero name changes nothing.
func (d *Data) MarkRollback(full Name) {
	if full != (Name{}) {
		d.Reason += rollbackMark + full.String()
	}
}

// LastRollback returns the name that MarkRollback has recorded, or the zero name.
func (d *Data) LastRollback() Name {
	_, full := d.splitReason()
	return full
}

// HasRollbackAfter reports whether a full backup is a rollback after an entry, or follows one.
func (d *Data) HasRollbackAfter(entry Name) bool { return d.LastRollback().Compare(entry) > 0 }

// IsUnmarkedRollback reports whether a full backup is of a replaced Data.fs, and no new pack explains that.
// Releases before 2.0 left no other trace of a rollback. packedTo is the highest PackedTo of earlier full backups.
func (d *Data) IsUnmarkedRollback(packedTo filestorage.TID) bool {
	return strings.HasSuffix(d.Why(), PackedOrReplaced) && d.PackedTo <= packedTo
}

// Why returns the reason without the mark of a rollback.
func (d *Data) Why() string {
	why, _ := d.splitReason()
	return why
}

func (d *Data) splitReason() (why string, rollback Name) {
	if i := strings.LastIndex(d.Reason, rollbackMark); i >= 0 {
		if full, err := ParseName(d.Reason[i+len(rollbackMark):]); err == nil {
			return d.Reason[:i], full
		}
	}
	return d.Reason, Name{}
}
