package history

import (
	"errors"
	"fmt"
	"time"

	"zodbrepl/filestorage/patch"
)

// PatchFormat is the format of a full backup with a Patch, and of its deltas. A program that does not know it refuses
// the log, and so removes no base. Releases 1.0 to 1.2 also gave it to a promotion that made one of those stale.
const PatchFormat = 2

// Patch describes the second content that the file of a full backup may have: its difference from the chain before
// it, the base. The size of the file shows which of the two a repository has.
type Patch struct {
	Base      Ref      `json:"base_entry"` // the last increment of the base
	BaseChain string   `json:"base_chain"` // the stamp of its full backup
	Boundary  Boundary `json:"base_end"`   // its end

	// These count from the last full backup without a patch, whose entry may be pruned.
	Depth   int       `json:"patch_depth"` // patches, with this one
	WholeAt time.Time `json:"whole_at"`
	Between int64     `json:"between_bytes"` // stored deltas and patches, without this one

	Level        int   `json:"codec_level"` // of the codec, with which the whole file can be made again
	StoredSize   int64 `json:"stored_bytes"`
	StoredSHA256 Hash  `json:"stored_sha256"`
}

// validatePatch checks that an entry has PatchFormat only where that belongs, and its Patch.
func (e *Entry) validatePatch() error {
	if e.Data == nil || e.Data.Patch == nil {
		if e.Format == PatchFormat && e.Kind != Delta && e.Kind != Promoted {
			return fmt.Errorf("format %d: only allowed in a full backup with a patch, a delta or a promotion",
				e.Format)
		}
		return nil
	}
	d, p := e.Data, e.Data.Patch
	switch {
	case e.Format != PatchFormat || e.Kind != Full || d.Codec == "none":
		return fmt.Errorf("patch: only allowed in a compressed full backup of format %d", PatchFormat)
	case p.Base.Compare(e.Name) >= 0 || !isStamp(p.BaseChain) || p.BaseChain >= d.File[:len(stampLayout)]:
		return fmt.Errorf("patch: the base %s, of the chain %.40q, is not an earlier one", p.Base.Name, p.BaseChain)
	case p.Depth < 1 || p.Depth > patch.MaxDepth || p.Between < 0 || p.Between > maxSum || p.Level < 1 || p.Level > 9:
		return fmt.Errorf("patch_depth %d, between_bytes %d, codec_level %d", p.Depth, p.Between, p.Level)
	case p.StoredSize <= int64(patch.HeaderSize) || p.StoredSize > min(patch.MaxSize, d.StoredSize-1):
		return fmt.Errorf("patch: stored_bytes %d", p.StoredSize)
	case p.StoredSHA256 == Hash{}:
		return errors.New("patch: no hash")
	}
	return errors.Join(p.Base.Validate(), p.Boundary.Validate(), wholeSeconds("whole_at", p.WholeAt))
}
