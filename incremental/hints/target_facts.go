package hints

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/diskspace"
)

// The keys in the hint about a target, and their values.
const (
	keyWantsPatches = "patches"                    // "yes"
	keyKeep         = "keep"                       // "?", then the keep options of its URL
	keyWholeCopy    = "whole copy"                 // "yes"
	keyDamage       = "forwarded damage"           // a finding.Kind
	keyCopyDamage   = "forwarded damage of copies" // an epoch
	keyVersion      = "forwarded version"          // a hash
	keyProvenAt     = "exclusive"                  // a time in RFC 3339
	keyOtherHistory = "another history"            // a history.Rule
	keySourceNoted  = "shipped-from"               // the first entry of an epoch, then the path of Data.fs
	keySeenStandbys = "seen standbys"              // JSON, which package roster defines
	keyFoundEpoch   = "found epoch"                // the epoch of the repository, ":", and that of the target
)

// Warnings returns the tracker of the warnings in a hint, for a caller that logs them itself. It is not for facts.
func Warnings(h *Hint) *fault.Tracker { return (*fault.Tracker)(&h.Told) }

// WantsPatches reports whether the target had opted in to patches at its last shipment.
func WantsPatches(h Hint) bool { return h.Told[keyWantsPatches] != "" }

// SetWantsPatches records whether the target has opted in to patches.
func SetWantsPatches(h *Hint, wants bool) {
	value := ""
	if wants {
		value = "yes"
	}
	h.SetReason(keyWantsPatches, value)
}

// KeepOptions returns the keep options of the URL of the last shipment, as a query. isKnown is false if no shipment
// has recorded them.
func KeepOptions(h Hint) (query string, isKnown bool) {
	return strings.CutPrefix(h.Told[keyKeep], "?")
}

// SetKeepOptions records the keep options of the URL of the target. retire needs them when that URL is gone.
func SetKeepOptions(h *Hint, url string) {
	_, query, _ := strings.Cut(url, "?")
	isOther := func(option string) bool { return !strings.HasPrefix(option, "keep-") }
	h.SetReason(keyKeep, "?"+strings.Join(slices.DeleteFunc(strings.Split(query, "&"), isOther), "&"))
}

// IsWholeCopy reports whether the target has only ever been sent as a whole, and gets no regular shipments.
func IsWholeCopy(h Hint) bool { return h.Told[keyWholeCopy] != "" }

// SetWholeCopy records the answer of IsWholeCopy.
func SetWholeCopy(h *Hint, is bool) {
	value := ""
	if is {
		value = "yes"
	}
	h.SetReason(keyWholeCopy, value)
}

// SeenStandbys returns what the last shipment has recorded of the statuses in the target, or "".
func SeenStandbys(h Hint) string { return h.Told[keySeenStandbys] }

// SetSeenStandbys records the statuses in the target. They can end the older statuses in other copies.
func SetSeenStandbys(h *Hint, encoded string) { h.SetReason(keySeenStandbys, encoded) }

// ForwardedDamage returns the damage of the database that was last reported to the target, or "".
func ForwardedDamage(h Hint) finding.Kind { return finding.Kind(h.Told[keyDamage]) }

// SetForwardedDamage records the damage of the database that was reported to the target; "" means none.
func SetForwardedDamage(h *Hint, kind finding.Kind) { h.SetReason(keyDamage, string(kind)) }

// CopyDamage is a report to a target about the other copies. The epoch counts only if one of them is damaged.
type CopyDamage struct {
	IsDamaged bool
	Epoch     int
}

func (d CopyDamage) value() string {
	if !d.IsDamaged {
		return ""
	}
	return strconv.Itoa(d.Epoch)
}

// IsCopyDamageForwarded reports whether d is the last report about other copies that the target got.
func IsCopyDamageForwarded(h Hint, d CopyDamage) bool {
	return h.Told[keyCopyDamage] == d.value()
}

// SetCopyDamageForwarded records that the target got a report about other copies.
func SetCopyDamageForwarded(h *Hint, d CopyDamage) { h.SetReason(keyCopyDamage, d.value()) }

// ForwardedVersion identifies the details of the damage that was last reported to the target; "": there was none.
func ForwardedVersion(h Hint) string { return h.Told[keyVersion] }

// SetForwardedVersion records the details of the damage that was reported to the target.
func SetForwardedVersion(h *Hint, version string) { h.SetReason(keyVersion, version) }

// ExclusiveProvenAt returns when the exclusive creation of a bucket was last verified, or the zero time.
func ExclusiveProvenAt(h Hint) time.Time {
	at, _ := time.Parse(time.RFC3339, h.Told[keyProvenAt])
	return at
}

// SetExclusiveProvenAt records, to the second, when the exclusive creation of a bucket was verified.
func SetExclusiveProvenAt(h *Hint, at time.Time) {
	h.SetReason(keyProvenAt, at.UTC().Format(time.RFC3339))
}

// HasOtherHistory reports whether a shipment has found another history in the target, and none has succeeded since.
func HasOtherHistory(h Hint) bool { return h.Told[keyOtherHistory] != "" }

// SetOtherHistory records the rule by which a shipment has refused the history of the target.
func SetOtherHistory(h *Hint, rule history.Rule) { h.SetReason(keyOtherHistory, string(rule)) }

// ClearOtherHistory records that the target has the history of the repository.
func ClearOtherHistory(h *Hint) { h.SetReason(keyOtherHistory, "") }

// IsSourceNoted reports whether the target got its Source note in this epoch and for this Data.fs.
func IsSourceNoted(h Hint, epoch int, data string) bool {
	return h.Told[keySourceNoted] == sourceNotedValue(epoch, data)
}

// SetSourceNoted records that the target got its Source note in this epoch and for this Data.fs.
func SetSourceNoted(h *Hint, epoch int, data string) {
	h.SetReason(keySourceNoted, sourceNotedValue(epoch, data))
}

func sourceNotedValue(epoch int, data string) string {
	return history.Name{Epoch: epoch}.String() + data
}

// FoundEpoch returns the epoch in which the first shipment of the epoch own has found the target; 0: not known.
func FoundEpoch(h Hint, own int) int {
	text, ok := strings.CutPrefix(h.Told[keyFoundEpoch], strconv.Itoa(own)+":")
	if !ok {
		return 0
	}
	found, _ := strconv.Atoi(text)
	return found
}

// SetFoundEpoch records the answer of FoundEpoch, unless it is known or the target has the epoch own already.
func SetFoundEpoch(h *Hint, own, found int) {
	if found < own && FoundEpoch(*h, own) == 0 {
		h.SetReason(keyFoundEpoch, strconv.Itoa(own)+":"+strconv.Itoa(found))
	}
}

// The keys about the disk or the bucket in the hint about a target, and their values.
const (
	keyMount        = "mount"         // a diskspace.Mount in JSON
	keyWasUnmounted = "was unmounted" // "yes"
	keyEpochStored  = "epoch stored"  // an epoch, a colon, and a time in RFC 3339
	keyReachesOf    = "reaches of"    // an epoch
)

// HasMount reports whether a shipment has asked for the file system of the target, also if it got no answer.
func HasMount(h Hint) bool { return h.Told[keyMount] != "" }

// Mount returns the file system on which the target was last seen.
func Mount(h Hint) (m diskspace.Mount) {
	_ = json.Unmarshal([]byte(h.Told[keyMount]), &m) // else it is unknown
	return m
}

// SetMount records the file system of the target. An unknown one does not replace a known one.
func SetMount(h *Hint, m diskspace.Mount) {
	if m == (diskspace.Mount{}) && HasMount(*h) {
		return
	}
	if earlier := Mount(*h); m.Missing(earlier) != "" || earlier.Missing(m) != "" {
		h.SetReason(keyWasUnmounted, "yes")
	}
	value, _ := json.Marshal(m) // it has only strings
	h.SetReason(keyMount, string(value))
}

// MayHaveTwin reports whether shipments have gone both to a mounted file system and to the directory below its mount
// point. The two may then have the same log.
func MayHaveTwin(h Hint) bool { return h.Told[keyWasUnmounted] != "" }

// HasEpochStored reports whether a shipment has asked for EpochStored, also if it got no answer.
func HasEpochStored(h Hint, epoch int) bool {
	return strings.HasPrefix(h.Told[keyEpochStored], strconv.Itoa(epoch)+":")
}

// EpochStored returns when the target stored the first entry of an epoch, by its own clock; zero: that is unknown.
func EpochStored(h Hint, epoch int) time.Time {
	at, _ := time.Parse(time.RFC3339Nano, strings.TrimPrefix(h.Told[keyEpochStored], strconv.Itoa(epoch)+":"))
	return at
}

// SetEpochStored records the answer of EpochStored for the newest epoch of the target.
func SetEpochStored(h *Hint, epoch int, at time.Time) {
	h.SetReason(keyEpochStored, strconv.Itoa(epoch)+":"+at.UTC().Format(time.RFC3339Nano))
}

// AreReachesOf reports whether a shipment in an epoch has decided if the records of chains from before this host took
// over still hold. A shipment that keeps failing must not drop the new ones too.
func AreReachesOf(h Hint, epoch int) bool { return h.Told[keyReachesOf] == strconv.Itoa(epoch) }

// SetReachesOf records that a shipment has done so.
func SetReachesOf(h *Hint, epoch int) { h.SetReason(keyReachesOf, strconv.Itoa(epoch)) }
