package hints

import (
	"zodbrepl/incremental/backend"
)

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
