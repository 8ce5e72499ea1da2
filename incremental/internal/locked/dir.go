// Package locked is the directory of a repository while one backup holds its lock. It creates the run's temporary
// files, renames them into place, and keeps track of whether anybody else has changed the directory, which saves the
// next run a listing.
package locked

import (
	"context"
	"errors"
	"log/slog"
	"reflect"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/dirstate"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// Dir is a locked repository, with this host's records in it.
type Dir struct {
	Repository backend.Dir
	Log        *slog.Logger
	History    *history.Log
	Findings   *finding.Record
	Hint       hints.Own
	Recalled   hints.Own      // the hint as it was read
	Files      dirstate.Files // of the repository's own directory
	Run        string         // random: no other run uses the same temporary names
	// KeepsLists: the run copies blobs, so a list that it does not publish saves the next run from reading them again.
	KeepsLists bool

	lock *backend.Lock
}

// Open locks a repository, and reads the hint and the findings about it and the Data.fs at the absolute path data.
func Open(ctx context.Context, repo backend.Dir, data string, log *slog.Logger) (*Dir, error) {
	lock, err := repository.Lock(ctx, repo)
	if err != nil {
		return nil, err
	}
	d := &Dir{Repository: repo, Log: log, History: repository.WriteLog(repo, log), Run: randomID(), lock: lock,
		Recalled: hints.ReadOwn(ctx, repo), Findings: finding.Open(ctx, data, repo)}
	d.Recalled.MoveFindings(ctx, repo, d.Findings)
	d.Hint = d.Recalled
	return d, nil
}

// Close releases the lock.
func (d *Dir) Close() error { return d.lock.Close() }

// Announce names this process in the lock. It is called before a change: an idle run writes nothing.
func (d *Dir) Announce() { d.lock.Announce() }

// Found records the result of an examination: its problem, or nil.
func (d *Dir) Found(ctx context.Context, kind finding.Kind, depth finding.Depth, subject string, problem error) {
	d.Findings.Settle(ctx, d.Log, kind, depth, subject, problem)
}

// Knows reports whether there is a finding of a kind.
func (d *Dir) Knows(kind finding.Kind) bool {
	_, ok := d.Findings.Get(kind)
	return ok
}

// Remember records the hint when it has changed.
func (d *Dir) Remember(ctx context.Context) {
	if d.Hint.Tidy = d.Files; d.Files.State == (dirstate.State{}) {
		d.Hint.Tidy = dirstate.Files{}
	}
	if reflect.DeepEqual(d.Hint, d.Recalled) {
		return
	}
	d.Announce()
	if err := d.Hint.Write(ctx, d.Repository); err != nil {
		d.Log.Info("cannot write the hint file: the next run takes longer", "repository", d.Repository, "err", err)
	}
}

// Chain returns the increments from the full backup up to last. The error also reports a missing entry.
func (d *Dir) Chain(ctx context.Context, last repository.Increment) ([]repository.Increment, error) {
	chain, missing, err := repository.ChainTo(ctx, d.History, last)
	if missing != "" {
		err = errors.New(missing)
	}
	return chain, err
}

// Change runs a change of the repository's own directory or its log. Their state stays known, unless somebody else has
// changed them.
func (d *Dir) Change(do func() error) error {
	d.Announce()
	was, err := dirstate.Of(d.Repository)
	known := err == nil && was == d.Files.State
	d.Files.State = dirstate.State{}
	if err = do(); err == nil && known {
		d.Files.State = dirstate.Mark(d.Repository)
	}
	return err
}

// ProveExclusive verifies, before this host creates its first entry there, that the file system can do that.
func (d *Dir) ProveExclusive(ctx context.Context) error {
	state, err := dirstate.Of(d.Repository)
	place := state.Place(d.Repository)
	if err != nil || d.Hint.Exclusive == place {
		return err
	}
	if err := d.Change(func() error { return backend.ProveExclusive(ctx, d.Repository) }); err != nil {
		return d.Unwritable(err)
	}
	d.Hint.Exclusive = place
	return nil
}

// Unwritable is a failure to change the repository. The remedy of its cause counts, if there is one.
func (d *Dir) Unwritable(err error) error {
	if err == nil {
		return nil
	}
	e := fault.New(nil, "writing to repository %s", d.Repository).Because(d.Repository.ExplainWrite(err)).
		Keeping("every earlier increment is unchanged; nothing new was published")
	if errors.Is(err, backend.ErrUnknown) {
		e.Keeping("every earlier increment is unchanged; the new one may be in the log")
	}
	if fault.Next(e) == "" {
		e.Remedy("fix the cause; the next backup tries again")
	}
	return e
}

// Unreadable is a failure to read the file that is backed up.
func (d *Dir) Unreadable(data *filestorage.File, err error) error {
	if err == nil {
		return nil
	}
	name := data.Name()
	e := fault.New(nil, "backup of %s", name).Because(err).Keeping("the repository is unchanged")
	switch {
	case errors.As(err, new(*filestorage.CorruptError)):
		return e.Remedy("inspect Data.fs: %s; every backup so far can still be recovered\n"+
			"if the damaged bytes are backed up, stop the ZEO server and restore them: %s\n"+
			"to back it up as it is, in a new chain: %s",
			fault.Run("check-fs", "-f", name), fault.Run("repair", "-f", name, "-r", d.Repository),
			fault.Run("backup", "--replaced"))
	case errors.As(err, new(*filestorage.ShrunkError)):
		return e.Remedy("find out which program truncated Data.fs during the backup; the next backup reads the file " +
			"again")
	}
	return e
}
