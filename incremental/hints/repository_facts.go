package hints

import (
	"time"

	"zodbrepl/incremental/backend"
)

// The keys in the hints about the repository itself.
const (
	keyBridgeTarget  = "target"            // in hints/bridge
	keyDirectoryTime = "directory"         // in hints/source
	keyFailedSearch  = "asked-for-applied" // in the hint of this host's backups
	keyTriedHealing  = "compared-after"    // in the same hint
)

// BridgeTarget returns the name of the target for which a shipment has requested a full backup.
func BridgeTarget(h Hint) string { return h.Told[keyBridgeTarget] }

// SetBridgeTarget records the name of a target that needs a full backup, as the only fact of the hint.
func SetBridgeTarget(h *Hint, name string) { h.Told = map[string]string{keyBridgeTarget: name} }

// SetDirectoryTime records the modification time of the repository's directory, and reports whether the hint had
// another time or none.
func SetDirectoryTime(h *Hint, modified time.Time) (isChanged bool) {
	value := modified.UTC().String()
	isChanged = h.Told[keyDirectoryTime] != value
	h.SetReason(keyDirectoryTime, value)
	return isChanged
}

// FailedSearch identifies the last search in which a promoted host found no copy with the chain that it had applied as
// a standby. It returns "" if there is none.
func FailedSearch(h Hint) string { return h.Told[keyFailedSearch] }

// SetFailedSearch records a search that did not find the applied chain, by a text with its epoch, day and copies.
func SetFailedSearch(h *Hint, search string) { h.SetReason(keyFailedSearch, search) }

// ClearFailedSearch lets the next backup search for the applied chain again.
func ClearFailedSearch(h *Hint) { h.SetReason(keyFailedSearch, "") }

// TriedHealing identifies the last healing of the repository after which a backup has tried to compare Data.fs with an
// earlier chain. It returns "" if there is none.
func TriedHealing(h Hint) string { return h.Told[keyTriedHealing] }

// SetTriedHealing records that healing.
func SetTriedHealing(h *Hint, healing string) { h.SetReason(keyTriedHealing, healing) }

// PruneHint has what this host knows of the retention of each copy.
const PruneHint = "prune"

// keySiteRecord, followed by the name of a target, is a key in PruneHint.
const keySiteRecord = "site record in "

// SiteRecord returns the record that this host has last written to the target with a name.
func SiteRecord(h Hint, name string) []byte { return []byte(h.Told[keySiteRecord+name]) }

// SetSiteRecord remembers that record.
func SetSiteRecord(h *Hint, name string, content []byte) {
	h.SetReason(keySiteRecord+name, string(content))
}

// keyOldVersions, followed by the name of a bucket, is a key in the hint of the daily prunes.
const keyOldVersions = "old versions of "

// OldVersions returns the last answer of a bucket, or "" if it was never asked.
func OldVersions(h Hint, bucket string) backend.OldVersions {
	return backend.OldVersions(h.Told[keyOldVersions+bucket])
}

// SetOldVersions records the answer of a bucket.
func SetOldVersions(h *Hint, bucket string, answer backend.OldVersions) {
	h.SetReason(keyOldVersions+bucket, string(answer))
}
