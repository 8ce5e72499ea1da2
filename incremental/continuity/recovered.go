package continuity

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"zodbrepl/filestorage"
	"zodbrepl/internal/sys/durable"
)

// A recovery into the master's Data.fs may be a rollback, which packs can hide before the next backup sees it. So the
// recovery leaves a mark beside the file, until a backup has accepted that file.

const (
	recoveredExt    = ".zodbrepl-recovered"
	recoveredFormat = "%d %x\n" // the epoch, and the last transaction
)

// MarkRecovered records durably that a Data.fs is about to be replaced by a recovery that ends with last.
func MarkRecovered(data string, epoch int, last filestorage.TID) error {
	return durable.WriteRecord(data+recoveredExt, data, fmt.Appendf(nil, recoveredFormat, epoch, uint64(last)))
}

// WasRecoveredBefore reports whether a recovery in that epoch has replaced a Data.fs by a state without a transaction.
// Then no pack explains that it is missing. A mark that cannot be read counts.
func WasRecoveredBefore(data string, epoch int, tid filestorage.TID) bool {
	content, err := os.ReadFile(data + recoveredExt)
	if errors.Is(err, fs.ErrNotExist) {
		return false
	}

	var marked int
	var last uint64
	_, err = fmt.Sscanf(string(content), recoveredFormat, &marked, &last)
	return err != nil || marked == epoch && filestorage.TID(last) < tid
}

// UnmarkRecovered removes the mark, if there is one.
func UnmarkRecovered(data string) error {
	if _, err := os.Lstat(data + recoveredExt); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return durable.Remove(data + recoveredExt)
}
