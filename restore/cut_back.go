package restore

import (
	"context"
	"errors"
	"os"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
)

// CutBack truncates o.Output at the commit boundary end, for a recovery point that no backup has. The later
// transactions are lost. Their blobs are moved to <blob directory>.replaced, and counted. The caller holds ZODB's
// lock. No space is needed for a second Data.fs. A crash leaves, at each point, what the next call continues:
//
//	unindexed   the whole output without its index, and the list of the blobs to move
//	cut back    the truncated output; then as after "blob moved" in a recovery
func CutBack(ctx context.Context, o RecoverOptions, end int64) (movedBlobs int64, _ error) {
	o.Discard = true
	r := newRecovery(o, "")
	r.common = end
	if err := r.listReplaced(ctx); err != nil {
		return 0, r.unwritable(err)
	}
	if err := truncate(ctx, o.Output, end); err != nil {
		return 0, fault.Unwritable(o.Output, err, "recover again").
			Keeping("no transaction up to the recovery point was changed")
	}
	crashpoint.At(ctx, "cut back")

	err := r.moveReplaced(ctx)
	return r.res.ReplacedBlobs, err
}

func truncate(ctx context.Context, data string, end int64) (err error) {
	f, err := durable.Open(data, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if fi, err := f.Stat(); err != nil || fi.Size() == end {
		return err
	}

	if err := durable.Remove(data + ".index"); err != nil {
		return err
	}
	crashpoint.At(ctx, "unindexed")
	if err := f.Truncate(end); err != nil {
		return err
	}
	return f.Sync()
}
