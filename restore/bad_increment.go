package restore

import (
	"errors"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding/extent"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// without returns the step of a recovery that cannot read an increment.
func (r *recovery) without(inc repository.Increment) fault.Step {
	where := r.Source.String()
	restore := fault.FromCopy(where)
	switch {
	case r.scratch != "": // a drill: the master still has the data
		return inc.NextStep(where)
	case inc.Kind == history.Full && len(r.catalog.Chains) < 2:
		return restore
	case inc.Kind == history.Full:
		return fault.Stepf("%s\notherwise run the command recover with --at and a time in another chain: %s",
			restore, fault.Run("list", "-r", where))
	case inc.Entry == nil: // as text: repozo takes none of the options that complete a command
		return fault.Stepf("%s\notherwise recover the last state before the file, without the later transactions: "+
			"zodbrepl repozo -R -r %s -D %s -o FILE",
			restore, fault.Text(fault.Quote(where)), repository.StampAt(inc.Stamp.Time().Add(-time.Second)))
	}
	first := inc.Entry.Data.FirstTID
	earlier := fault.Run("recover", "-r", where, "--at", first-1)
	if vacant, _ := isVacant(r.Output); !vacant || r.Output == "" { // the file may be the last copy of the rest
		earlier = earlier.With("-o", "FILE")
	}
	return fault.Stepf("%s\notherwise recover the transactions before %s, without the later ones: %s", restore,
		first.Time().UTC().Format(time.RFC3339), earlier)
}

// blame attributes invalid Data.fs bytes to the increment that they were read from.
func (r *recovery) blame(inc repository.Increment, err error) error {
	e := fault.New(nil, "").Because(err).Keeping("the output is unchanged")
	if errors.As(err, new(*filestorage.CorruptError)) || errors.Is(err, filestorage.ErrNotFileStorage) {
		e.Kind, e.What = fault.Corrupt, fault.Path(r.Source, inc.File)
		damage := extent.Mark(e.Remedy("%s", r.without(inc)), extent.Of(extent.Content, inc.File))
		return backend.Damaged(r.Source.String(), damage)
	}
	if fault.NextStep(err) == inc.NextStep(r.Source.String()) {
		e.Remedy("%s", r.without(inc))
	}
	return e
}
