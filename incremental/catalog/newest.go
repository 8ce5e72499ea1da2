package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

// Newest returns the copy whose newest recovery point continues those of all others, or nil if there is no copy. It is
// an error if they hold different histories, or if a later one is incomplete.
func Newest(ctx context.Context, copies []*Copy, log *slog.Logger) (best *Copy, _ error) {
	for _, c := range copies {
		if c.Unusable == nil && (best == nil || Compare(c.Location, best.Location) > 0 ||
			best.isSealed() && Compare(c.Location, best.Location) == 0) {
			best = c
		}
	}
	for _, c := range copies {
		if err := c.yieldTo(ctx, best, log); err != nil {
			return nil, err
		}
	}
	return best, nil
}

// Copy is a repository that is not new.
type Copy struct {
	Location
	Source   backend.Source
	Writer   history.Epoch // the newest; zero without a log
	Head     history.Ref   // the last entry, but for one that closes its epoch
	Unusable error         // why its newest state cannot be recovered
}

// Examine returns nil for a new repository.
func Examine(ctx context.Context, src backend.Source) (*Copy, error) {
	content, err := repository.FirstContent(ctx, src)
	if dir := repository.DirectoryOf(src); err == nil && dir != "" {
		err = durable.MustBeMounted(dir)
	}
	if err != nil || content == "" {
		return nil, err
	}
	sight := repository.ReadLog(src).Sight(ctx, history.Line{}, history.Hint{})
	if sight.Err != nil {
		return nil, sight.Err
	}
	c := &Copy{Source: src}
	if n := len(sight.Epochs); n > 0 {
		if c.Writer, c.Head = sight.Epochs[n-1], sight.Epochs[n-1].Head; c.Writer.Kind.Closes() {
			c.Head = c.Writer.Before
		}
	}
	if c.Location, c.Unusable = Locate(ctx, src, Moment{}); c.Unusable != nil {
		if !errors.Is(c.Unusable, ErrMomentMissing) || errors.Is(c.Unusable, fault.LaterFormat) {
			return nil, c.Unusable
		}
		if len(c.Fulls) == 0 {
			c.Unusable = fault.New(nil, "the repository is not new: it has %q", content).Because(c.Unusable).
				Remedy("%s\nto begin a new site, give it an empty directory as its repository",
					cmp.Or(fault.NextStep(c.Unusable), fault.Text("check the path of the repository")))
		}
	}
	c.Lineage, c.head = sight.Lineage, c.Head.Name
	if c.isSealed() && c.Unusable == nil { // Locate has left out its journal
		last, err := repository.LastInJournal(ctx, src, c.Head.Name)
		c.Upto = max(c.Upto, last)
		return c, err
	}
	return c, nil
}

func (c *Copy) isSealed() bool { return backend.AbilitiesOf(c.Source).Has(backend.IsSealed) }

// yieldTo returns an error unless the history of best, which may be nil, is that of c or continues it.
func (c *Copy) yieldTo(ctx context.Context, best *Copy, log *slog.Logger) error {
	if c == best {
		return nil
	}
	if best == nil || c.Unusable != nil && c.Head.Compare(best.Head.Name) > 0 {
		return c.Unusable
	}
	// Without a log, only the tids show which is later.
	fits := c.Admits(best.Location) && (c.Head != history.Ref{} || c.Upto <= best.Upto)
	for _, ref := range []history.Ref{c.Writer.Zero, c.Head} {
		if ref.SHA256 == (history.Hash{}) {
			continue
		}
		switch r, err := repository.ReadLog(best.Source).Read(ctx, ref.Name); {
		case err == nil:
			fits = fits && (r.Ref() == ref || r.Kind.Closes())
		case !errors.Is(err, fs.ErrNotExist): // else it was pruned, or a promotion did not have it
			return err
		}
	}
	if fits {
		var err error
		if fits, err = best.hasJournalOf(ctx, c); err != nil {
			return err
		}
	}
	if !fits {
		return fault.New(fault.Diverged, "%s and %s hold different histories", c, best).
			Keeping("nothing was recovered").Remedy("to use the first: %s\nto use the second: %s",
			fault.Run("recover", "-r", c.Source), fault.Run("recover", "-r", best.Source))
	}
	if c.Unusable != nil {
		log.Warn("a repository is incomplete: using another copy", "repository", c.Source, "target", best.Source,
			"err", c.Unusable)
	}
	return nil
}

// hasJournalOf reports whether c has the commits of a live backup after the last entry of other, or whether a pack or
// a promotion explains their absence. A later entry does not vouch for them: its Data.fs may be from a snapshot.
func (c *Copy) hasJournalOf(ctx context.Context, other *Copy) (bool, error) {
	if other.Head.Epoch != c.Head.Epoch || other.Head == (history.Ref{}) {
		return true, nil
	}
	last, err := repository.LastInJournal(ctx, other.Source, other.Head.Name)
	if other.Entry == (history.Name{}) { // also the journal before may continue the last entry
		last = max(last, other.Upto)
	}
	full := c.Fulls[len(c.Fulls)-1].Entry
	if err != nil || last == 0 || last == c.Upto || full != nil && last < full.Data.PackedTo {
		return true, err
	}
	_, has, err := repository.FindTransaction(ctx, c.Source, last)
	return has, err
}

// String returns the repository with what a person needs to choose one.
func (c *Copy) String() string {
	switch {
	case c.Unusable != nil:
		return fmt.Sprintf("%s (incomplete)", c.Source)
	case c.Upto == 0:
		return fmt.Sprintf("%s (no transaction)", c.Source)
	}
	return fmt.Sprintf("%s (%d bytes, last transaction %s)", c.Source, c.size, fault.Time(c.Upto.Time()))
}
