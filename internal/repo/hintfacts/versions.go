package hintfacts

import (
	"zodbrepl/incremental/hints"
	"zodbrepl/internal/repo/layers"
)

// keyOldVersions, followed by the name of a bucket, is a key in the hint of the daily prunes.
const keyOldVersions = "old versions of "

// OldVersions returns the last answer of a bucket, or "" if it was never asked.
func OldVersions(h hints.Hint, bucket string) layers.OldVersions {
	return layers.OldVersions(h.Told[keyOldVersions+bucket])
}

// SetOldVersions records the answer of a bucket.
func SetOldVersions(h *hints.Hint, bucket string, answer layers.OldVersions) {
	h.SetReason(keyOldVersions+bucket, string(answer))
}
