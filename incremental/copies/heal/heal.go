// Package heal replaces the damaged or missing files of a repository by those of another copy. repair and the audit
// decide which files it examines.
//
// It writes only bytes that match the log, and keeps what it replaces in KeptDir. A crash leaves a damaged file as it
// was, moved there, or replaced, and perhaps a *.tmp.
package heal

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
)

// Options name the two copies. Place, From, Restored and Left are required.
type Options struct {
	Place backend.Place
	From  backend.Source
	Local backend.Dir // Place if backups of this host may run there: they are kept out while a file is replaced
	Spool string      // the directory for a file from another host; "": the temporary one
	// Recorded is the last entry that this host has published in Place; zero: none is known.
	Recorded history.Ref
	// Unattended: no person has asked, so a valid entry is replaced only if the next one has another hash for it, or
	// if it is the twin of Recorded.
	Unattended bool
	// Examines selects the entries; nil: all. One is vouched for only if the entry after it is selected too.
	Examines func(history.Name) bool
	// Ends and EndsOfFrom show which entries of the two have had other bytes; nil: none.
	Ends, EndsOfFrom auditstate.Ends

	// Claim is asked for the space of a whole file before Unstack reads it; nil: there is no limit.
	Claim func(from backend.Source, f File) (release func(), err error)

	DryRun   bool
	Jobs     int              // pieces at once; 0: one for each core
	Progress backend.Progress // nil: none
	Restored func(name string)
	Left     func(error) // gets the damage that From cannot mend
}

// Run heals a repository from one other copy. It is for one goroutine.
type Run struct {
	Options
	view *view
	// unread is the first failure of a read that confirmed has made, and that shows no damage. It ends the run.
	unread error
}

// New returns a run that reads the repository through own: the place itself, or the View of an earlier run.
func New(own backend.Source, o Options) *Run {
	return &Run{Options: o, view: &view{own, o.From, map[string]bool{}}}
}

// View returns the repository. In a dry run it gives the files of From in place of those that would be replaced.
func (r *Run) View() backend.Source { return r.view }

// IsLost reports whether the error of a read shows a file that is damaged, missing or of no use as it is stored.
func IsLost(err error) bool {
	return fault.IsDamage(err) || errors.Is(err, fs.ErrNotExist) || errors.Is(err, backend.ErrFrozen) ||
		errors.Is(err, backend.ErrNoChecksum)
}

// confirmed returns the error of a read, which it repeats if that shows damage. It is for the evidence against a file
// whose replacement no hash vouches for: one wrong read must not destroy it.
func (r *Run) confirmed(read func() error) error {
	err := read()
	if IsLost(err) {
		err = read()
	}
	if !IsLost(err) {
		r.unread = cmp.Or(r.unread, err)
	}
	return err
}

// isPlainDirectory reports whether the repository has .dat files, and temporary files that can be read.
func isPlainDirectory(src backend.Source) bool {
	return backend.AbilitiesOf(src)&(backend.StoresObjects|backend.IsEncrypted) == 0
}

// File replaces a file that fails its check, if that of From passes it. ok: the file is good now.
func (r *Run) File(ctx context.Context, name string, check func(backend.Source) error) (ok bool, err error) {
	damage := check(r.view.Source)
	if damage == nil || !IsLost(damage) || ctx.Err() != nil {
		return damage == nil, cmp.Or(ctx.Err(), damage)
	}
	err = check(r.From)
	isLost := IsLost(err)
	if err == nil {
		err = r.Replace(ctx, name, check)
	}
	if isLost || errors.Is(err, errOnlyPatch) {
		r.Left(fault.New(nil, "%s; and in the other copy: %s", repository.Problem{File: name, Err: damage}, err).
			Remedy("%s\notherwise %s", fault.FurtherCopy, WithoutCopy(r.Place.String(), name)))
		return false, nil
	}
	return err == nil, err
}

// WithoutCopy returns the next step for a file that no copy has.
func WithoutCopy(where, name string) fault.Step {
	if strings.HasPrefix(name, "blobs/") { // a full backup copies no blob that the repository has
		return fault.Stepf("copy it again from the master's blob directory: %s\n"+
			"if it is gone or damaged there, give the blob directory of a standby to repair with --from",
			fault.Run("backup", "--deep", "--blobs", "DIR"))
	}
	return fault.Stepf("make a new full backup, unless there is a later one, on the master: %s\n"+
		"the fault is reported until its chain is pruned; if the file is missing, you can remove the later "+
		"backups of that chain now: %s",
		fault.Run("backup", "--full"), GiveUp(where))
}

// GiveUp returns the prune that removes damaged chains. Its path and its rules replace the configured policy, and the
// daily prune of a damaged target refuses to work with writer.key.
func GiveUp(where string, options ...any) fault.Step {
	return fault.Stepf("%s (add your --keep options to remove expired chains too)",
		fault.Run("prune", "-r", where, "--orphans").With(options...))
}

// Replace is File for one that is known to be lost, and good in From.
func (r *Run) Replace(ctx context.Context, name string, check func(backend.Source) error) error {
	return r.replace(ctx, name, true, check)
}

func (r *Run) replace(ctx context.Context, name string, orPatch bool, check func(backend.Source) error) error {
	if !r.DryRun {
		f, err := r.replacement(ctx, name, orPatch) // no backup waits for a download
		if err != nil {
			return err
		}
		defer f.Close()
		if err := r.copy(ctx, name, f, check); err != nil {
			return err
		}
	}
	r.replaced(ctx, name)
	return nil
}

func (r *Run) replaced(ctx context.Context, name string) {
	r.view.replaced[name] = r.DryRun
	r.Restored(name)
	crashpoint.At(ctx, "file replaced")
}

// write replaces a small file.
func (r *Run) write(ctx context.Context, name string, content []byte) error {
	return r.change(ctx, name, func() error {
		if err := r.keep(ctx, name); err != nil {
			return err
		}
		return backend.WriteFile(ctx, r.Place, name, content)
	})
}

func (r *Run) change(ctx context.Context, name string, do func() error) error {
	if r.unread != nil {
		return r.unread
	}
	if !r.DryRun {
		if err := r.locked(ctx, do); err != nil {
			return err
		}
	}
	r.replaced(ctx, name)
	return nil
}

// locked keeps backups and prunes away, which would remove the temporary file.
func (r *Run) locked(ctx context.Context, do func() error) error {
	if r.Local == "" {
		return do()
	}
	lock, err := repository.AwaitLock(ctx, r.Local)
	if err != nil {
		return err
	}
	defer lock.Close()
	lock.Announce()
	return do()
}
