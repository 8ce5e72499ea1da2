package standby

import (
	"context"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/node"
	"zodbrepl/restore/surplus"
)

// A recorded rollback is a decision for the whole site. The standby builds its full backup as any other, and saves
// the undone transactions before it swaps the files. So Data.fs is always whole, and no state is ever half rejoined.

// Undone describes the saved transactions of a rollback, while Data.fs still has them.
type Undone struct {
	Saved   string          // path of the file
	IsWhole bool            // that is the whole Data.fs, not only its end
	After   filestorage.TID // the last transaction that stays
}

// meetsRollback reports whether the master has recorded a rollback between the applied entry and a full backup.
func (f *stateFile) meetsRollback(full repository.Increment) bool {
	cause, _ := absenceIn(full, nil, f.current.Applied).Explain()
	return cause == history.Undone
}

// undoing has the steps of a follower that meets a rollback.
type undoing struct{ *follower }

// saveUndone saves the transactions that the staged full backup of a rollback does not have, and their blobs. The
// result is nil if there are none. What a crash leaves after each point, all of which the next run uses again:
//
//	saved        only if the end of Data.fs suffices: the saved file, whole and compared
//	listed       its listing
//	blobs saved  its blobs
//	linked       only if the whole Data.fs is saved: that has its second name
func (s undoing) saveUndone(ctx context.Context, full repository.Increment) (*node.Rejoined, error) {
	staged, closer, err := filestorage.Open(s.data + node.StageExt)
	if err != nil {
		return nil, err
	}
	defer closer.Close()

	st := s.state.current
	undone := surplus.Surplus{Data: s.data, File: s.local.file, End: st.Applied.Position, Size: st.Applied.Position,
		Lineage: st.Lineage, Epoch: st.Epoch(), Log: s.logger}
	if st.Blobs != nil {
		undone.Blobs = st.Blobs.Directory
	}
	part, err := undone.CompareWith(ctx, staged)
	saved := ""
	if err == nil && part != surplus.Nothing {
		saved, err = s.save(ctx, undone, part == surplus.Whole)
	}

	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case err != nil:
		return nil, s.cannotSave(full, err)
	case saved == "":
		return nil, nil
	}
	return &node.Rejoined{Time: s.now().UTC(), Common: undone.Common, Saved: saved, Epoch: undone.Epoch}, nil
}

// save returns the path of the saved file. A whole Data.fs gets its second name last: it must not grow afterwards.
func (s undoing) save(ctx context.Context, undone surplus.Surplus, isWhole bool) (saved string, err error) {
	if isWhole {
		saved, err = undone.LinkName()
	} else {
		saved, err = undone.SaveEnd(ctx, s.state.current.Host, s.now())
	}
	if err != nil {
		return "", err
	}

	summary := "The master has undone them with a rollback.\n"
	if s.summary != nil {
		summary += "\n" + s.summary(ctx, Undone{Saved: saved, IsWhole: isWhole, After: undone.Common.LastTID})
	}
	if err := undone.List(ctx, saved, summary); err != nil {
		return "", err
	}
	if err := s.saveBlobs(ctx, undone, saved); err != nil || !isWhole {
		return saved, err
	}

	if err := durable.Link(s.data, saved); err != nil {
		return "", err
	}
	crashpoint.At(ctx, "linked")
	return saved, nil
}

// blobCopyLimit bounds the saving of blobs, which are copied if their directory is on another file system.
const blobCopyLimit = 6 * time.Hour

// saveBlobs saves the blobs of the undone transactions. Those of earlier ones follow when retiredBlobs removes them.
func (s undoing) saveBlobs(ctx context.Context, undone surplus.Surplus, saved string) error {
	if undone.Blobs == "" {
		return nil
	}
	isMounted := func() error { return durable.MustBeMounted(undone.Blobs) }
	if err := s.blobs.disk.ask(ctx, undone.Blobs, blobAnswer, nil, isMounted); err != nil {
		return err
	}

	err := s.blobs.disk.ask(ctx, undone.Blobs, blobCopyLimit, nil, func() error {
		named, err := undone.NamedBlobs(ctx, undone.Common.Position, undone.End)
		if err == nil {
			_, err = undone.SaveBlobs(ctx, saved, named)
		}
		return err
	})
	if err == nil {
		crashpoint.At(ctx, "blobs saved")
	}
	return err
}

// cannotSave returns the divergence of a standby that must keep its undone transactions. A promotion refuses it.
func (s undoing) cannotSave(full repository.Increment, err error) error {
	next := s.local.rejoin(s.src)
	if s.promoting {
		next = fault.Run("promote", "--data", s.data, "--from", s.src)
	}
	return fault.New(fault.Diverged, "the master was rolled back (%s), and this standby cannot save the undone "+
		"transactions", full.File).Because(err).Keeping("Data.fs is unchanged, and still has them").
		Remedy("check the free space and the permissions beside Data.fs, and the blob directory; then: %s", next)
}

// logRollback tells of a rollback that was followed. saved may be nil.
func (s undoing) logRollback(full repository.Increment, saved *node.Rejoined) {
	if saved == nil {
		s.logger.Info("followed a rollback of the master", "data", s.data, "increment", full.File)
		return
	}
	s.logger.Warn("followed a rollback of the master, and saved the undone transactions", "data", s.data,
		"increment", full.File, "saved", saved.Saved, "next", surplus.RemovalStep(saved.Saved).String())
}

// noteRollback lets a promotion remember the newest rollback that led to the head of a log.
func (f *stateFile) noteRollback(ctx context.Context, log *history.Log, head history.Ref) {
	if !f.promoting || f.current.Applied.Position == 0 {
		return
	}
	newest, ok, _ := log.NewestIncrement(ctx, head) // the replay reports what cannot be read
	if !ok || newest.Data.Chain.Compare(f.current.Applied.Entry.Name) <= 0 {
		return
	}
	if full, ok, _ := log.FullOf(ctx, newest); ok && full.Data.HasRollbackAfter(f.rollback) {
		f.rollback = full.Data.LastRollback()
	}
}

// mustHaveRollback refuses a promotion that could not apply a rollback: the site would get the undone state back.
func (s undoing) mustHaveRollback() error {
	if s.givesUp || s.state.rollback.Compare(s.state.current.Applied.Entry.Name) <= 0 {
		return nil
	}
	promote := fault.Run("promote", "--data", s.data, "--from", s.src)
	return fault.New(fault.Refused, "the old master was rolled back (entry %s), and this node could not apply that",
		s.state.rollback).
		Keeping("nothing was promoted, and no server was started; the epoch of the old master may be closed already").
		Remedy("if the time was too short: %s\nif a copy is damaged or cannot be read, fix that, and promote again\n"+
			"to get the undone work back, and give up all work since the rollback: %s",
			promote.With("--drain-limit", "2h"), promote.With("--no-drain"))
}
