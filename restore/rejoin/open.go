package rejoin

import (
	"context"
	"errors"
	"io/fs"
	"os"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/node"
	"zodbrepl/restore/standby"
)

// lock keeps servers, watches and the promotion of a standby from Data.fs until release is called. A dry run keeps
// nobody away: a ZEO server that is started meanwhile must get the lock. Then release fails, as the answer may be
// wrong. Beside a running watch, rejoin takes no lock either, and can only find that there is nothing to do.
func (r *rejoin) lock(ctx context.Context) (release func() error, err error) {
	_, noData := os.Lstat(r.Data)
	_, noState := os.Lstat(node.StatePath(r.Data))
	if errors.Is(noData, fs.ErrNotExist) && errors.Is(noState, fs.ErrNotExist) {
		// No lock file is left beside a mistyped path.
		return nil, r.nothing(noData)
	}
	if node.PromotionUnderWay(r.Data) {
		return nil, node.SteppedAside(r.Data)
	}
	if r.watched = r.lockOfWatch(ctx); r.watched != nil {
		return func() error { return nil }, nil
	}
	if r.DryRun {
		return func() error { return r.unused(ctx) }, r.unused(ctx)
	}
	lock, err := filestorage.AcquireLock(r.Data)
	if err != nil {
		return nil, node.LockRefusal(ctx, r.Data, err)
	}
	return lock.Release, nil
}

// lockOfWatch returns the refusal of the lock if this is a standby, and this program holds it. Otherwise it is nil.
func (r *rejoin) lockOfWatch(ctx context.Context) error {
	err := r.unused(ctx)
	if locked, ok := errors.AsType[*filestorage.LockedError](err); !ok || !node.IsZodbrepl(locked.PID) {
		return nil
	}
	if st, _, _ := node.ReadState(ctx, r.Data); st.Role != node.Standby {
		return nil
	}
	return err
}

func (r *rejoin) unused(ctx context.Context) error {
	if err := filestorage.CheckLock(r.Data); err != nil {
		return node.LockRefusal(ctx, r.Data, err)
	}
	return nil
}

// notPromoted refuses when this node was promoted since its state was read: a master's promotion needs no lock.
func (r *rejoin) notPromoted(ctx context.Context) error {
	st, _, err := node.ReadState(ctx, r.Data)
	if err == nil && (st.Role != r.state.Role || st.Epoch() != r.state.Epoch() ||
		st.Applied.Boundary.Boundary != r.state.Applied.Boundary.Boundary) {
		err = fault.New(fault.Busy, "%s was promoted while it was compared", r.Data).Keeping("nothing was changed").
			Remedy("see %s", fault.Run("status", "--data", r.Data))
	}
	return err
}

// nothing returns the refusal for a node without a usable Data.fs.
func (r *rejoin) nothing(err error) error {
	var kind error
	if errors.Is(err, fs.ErrNotExist) || r.size == 0 {
		kind = fault.Gap
	}
	return fault.New(kind, "there is nothing to compare").Because(err).Keeping("nothing was changed").
		Remedy("check the path given with --data\n"+
			"if Data.fs is lost, move %s away (if it exists), and let watch build a new Data.fs: %s",
			node.StatePath(r.Data), r.watch())
}

// open opens Data.fs and finds its last commit. A standby may have no Data.fs, or another file in its place, which is
// kept all the same.
func (r *rejoin) open(ctx context.Context) (err error) {
	how := os.O_RDWR
	if r.DryRun || r.watched != nil {
		how = os.O_RDONLY
	}
	if r.osf, err = durable.Open(r.Data, how, 0); err == nil {
		r.size, err = filestorage.OSFile{File: r.osf}.Size()
	}
	if err == nil {
		r.file, err = filestorage.NewFile(filestorage.OSFile{File: r.osf}, r.Data)
	}
	none := errors.Is(err, fs.ErrNotExist) || errors.Is(err, filestorage.ErrNotFileStorage)
	switch {
	case none && r.state.Role == node.Standby:
		return nil
	case err != nil:
		return r.nothing(err)
	}
	r.ext, err = r.file.LastCommit(ctx)
	if _, damaged := errors.AsType[*filestorage.CorruptError](err); damaged {
		r.damage, err = err, nil // the bytes behind it are kept with the rest
	}
	return err
}

// follows reports whether a watch of this standby continues by itself: none has found a divergence, and Data.fs
// agrees with the state. A watch follows a recorded rollback, too.
func (r *rejoin) follows(ctx context.Context) (bool, error) {
	st := r.state
	if st.Rejoin.IsPending() || st.Condition.Name == node.ConditionDiverged {
		return false, nil // a divergence may show only when a full has been read
	}
	if r.watched != nil { // it has compared them, and may be writing
		return true, nil
	}
	if st.Applied.Position == 0 {
		return r.size == 0, nil
	}
	err := standby.Compare(ctx, r.Data, st, r.file, r.Source)
	if errors.Is(err, fault.Diverged) {
		r.Log.Info("this standby has left the history of the source", "data", r.Data, "err", err)
		return false, nil
	}
	return err == nil, err
}
