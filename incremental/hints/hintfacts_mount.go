package hints

import (
	"encoding/json"

	"zodbrepl/internal/sys/diskspace"
)

// The keys about the file system in the hint about a target, and their values.
const (
	keyMount        = "mount"         // a diskspace.Mount in JSON
	keyWasUnmounted = "was unmounted" // "yes"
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
	if m.Missing(Mount(*h)) != "" {
		h.SetReason(keyWasUnmounted, "yes")
	}
	value, _ := json.Marshal(m) // it has only strings
	h.SetReason(keyMount, string(value))
}

// WasUnmounted reports whether a shipment has ever gone to the disk below the target's mount point. That directory
// may then have the same log as the target.
func WasUnmounted(h Hint) bool { return h.Told[keyWasUnmounted] != "" }
