package legacy

import (
	"context"
	"errors"
	"io/fs"

	"zodbrepl/incremental/backend"
)

// MayBeOvertaken reports whether the fence of a repository shows a later epoch, or cannot be read. Then only a listing
// of the log shows its end.
func MayBeOvertaken(ctx context.Context, src backend.Source, epoch int) bool {
	var there fence
	err := readNotice(ctx, src, fenceName, &there)
	return !errors.Is(err, fs.ErrNotExist) && (err != nil || there.Epoch > epoch)
}
