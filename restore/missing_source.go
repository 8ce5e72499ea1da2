package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/durable"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/nodename"
)

// SourceFor returns the repository from which the missing Data.fs at the path data can be recovered without asking a
// person: the most recent of the node's own one, which is the first, and its copies. It returns nil if all are new.
//
// A server starts on the result, and its first commit rules out any other choice. So it is an error if a repository
// cannot be read, if they hold different histories, or if later transactions may be elsewhere.
func SourceFor(ctx context.Context, data string, all []backend.Source, log *slog.Logger) (backend.Source, error) {
	var used []*candidate
	var best *candidate
	for _, src := range all {
		c, err := examine(ctx, src)
		if err != nil {
			ifLost := fault.Text("if that repository is lost, replace it with an empty directory, or remove it from " +
				"the targets")
			if backend.AbilitiesOf(src).Has(backend.StoresObjects) {
				ifLost = fault.Stepf("if the site is new and the URL is right, begin that target once: %s",
					fault.Run("ship", "--begin", "-r", all[0], "--to", src))
			}
			return nil, fault.New(nil, "%s is missing, and it is not known what %s holds", data, src).Because(err).
				Keeping("nothing was written").
				Remedy("%s\n%s", cmp.Or(fault.NextStep(err), fault.Text("make that repository readable")), ifLost)
		}
		if c == nil {
			continue
		}
		used = append(used, c)
		if c.unusable == nil && (best == nil || c.isAfter(best) || best.isSealed() && !best.isAfter(c)) {
			best = c
		}
	}
	for _, c := range used {
		if err := c.yieldTo(ctx, best, log); err != nil {
			return nil, err
		}
	}
	if best == nil {
		return nil, refuseOld(ctx, data, 0)
	}
	if err := backend.RequireUnsealed(best.src); err != nil {
		return nil, fault.New(nil, "%s is missing, and only an encrypted target has the newest backup", data).
			Because(err).Keeping("nothing was written").Remedy("give the path of recovery.key with --key")
	}
	if err := cmp.Or(refuseOld(ctx, data, best.Upto), best.checkWriter(data, all[0], log)); err != nil {
		return nil, err
	}
	if own := used[0]; own.src.String() == all[0].String() &&
		own.head.Name != best.head.Name && own.head.Epoch == best.head.Epoch {
		return nil, fault.New(fault.Diverged, "the repository %s is older than the target %s, which would refuse its "+
			"backups", own, best).Keeping("nothing was recovered").
			Remedy("replace the repository with an empty directory, and start again: the history continues from the " +
				"target")
	}
	return best.src, nil
}

// candidate is a repository that is not new.
type candidate struct {
	Location
	src      backend.Source
	newest   history.Epoch // zero without a log
	head     history.Ref   // the last entry, but for one that closes its epoch
	unusable error         // why its newest state cannot be recovered
}

// examine returns nil for a new repository.
func examine(ctx context.Context, src backend.Source) (*candidate, error) {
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
	c := &candidate{src: src}
	if n := len(sight.Epochs); n > 0 {
		if c.newest, c.head = sight.Epochs[n-1], sight.Epochs[n-1].Head; c.newest.Kind.Closes() {
			c.head = c.newest.Before
		}
	}
	if c.Location, c.unusable = Locate(ctx, src, Moment{}); c.unusable != nil {
		if !errors.Is(c.unusable, ErrMomentMissing) || errors.Is(c.unusable, fault.LaterFormat) {
			return nil, c.unusable
		}
		if len(c.fulls) == 0 {
			c.unusable = fault.New(nil, "the repository is not new: it has %q", content).Because(c.unusable).
				Remedy("%s\nto begin a new site, give it an empty directory as its repository",
					cmp.Or(fault.NextStep(c.unusable), fault.Text("check the path of the repository")))
		}
	}
	if c.Lineage = sight.Lineage; c.isSealed() && c.unusable == nil { // Locate has left out its journal
		last, err := repository.LastInJournal(ctx, src, c.head.Name)
		c.Upto = max(c.Upto, last)
		return c, err
	}
	return c, nil
}

func (c *candidate) isSealed() bool { return backend.AbilitiesOf(c.src).Has(backend.IsSealed) }

// isAfter compares the logs first: after a rollback, the later entry has the earlier transaction.
func (c *candidate) isAfter(other *candidate) bool {
	return cmp.Or(c.head.Compare(other.head.Name), cmp.Compare(c.Upto, other.Upto)) > 0
}

// yieldTo returns an error unless the history of best, which may be nil, is that of c or continues it.
func (c *candidate) yieldTo(ctx context.Context, best *candidate, log *slog.Logger) error {
	if c == best {
		return nil
	}
	if best == nil || c.unusable != nil && c.head.Compare(best.head.Name) > 0 {
		return c.unusable
	}
	// Without a log, only the tids show which is later.
	fits := c.Admits(best.Location) && (c.head != history.Ref{} || c.Upto <= best.Upto)
	for _, ref := range []history.Ref{c.newest.Zero, c.head} {
		if ref.SHA256 == (history.Hash{}) {
			continue
		}
		switch r, err := repository.ReadLog(best.src).Read(ctx, ref.Name); {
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
			fault.Run("recover", "-r", c.src), fault.Run("recover", "-r", best.src))
	}
	if c.unusable != nil {
		log.Warn("a repository is incomplete: using another copy", "repository", c.src, "target", best.src, "err",
			c.unusable)
	}
	return nil
}

// hasJournalOf reports whether c has the commits of a live backup after the last entry of other, or whether a pack or
// a promotion explains their absence. A later entry does not vouch for them: its Data.fs may be from a snapshot.
func (c *candidate) hasJournalOf(ctx context.Context, other *candidate) (bool, error) {
	if other.head.Epoch != c.head.Epoch || other.head == (history.Ref{}) {
		return true, nil
	}
	last, err := repository.LastInJournal(ctx, other.src, other.head.Name)
	if other.Entry == (history.Name{}) { // also the journal before may continue the last entry
		last = max(last, other.Upto)
	}
	full := c.fulls[len(c.fulls)-1].Entry
	if err != nil || last == 0 || last == c.Upto || full != nil && last < full.Data.PackedTo {
		return true, err
	}
	_, has, err := repository.FindTransaction(ctx, c.src, last)
	return has, err
}

// String returns the repository with what a person needs to choose one.
func (c *candidate) String() string {
	switch {
	case c.unusable != nil:
		return fmt.Sprintf("%s (incomplete)", c.src)
	case c.Upto == 0:
		return fmt.Sprintf("%s (no transaction)", c.src)
	}
	return fmt.Sprintf("%s (%d bytes, last transaction %s)", c.src, c.size, fault.Time(c.Upto.Time()))
}

// checkWriter refuses to make a second master of one name while the first is known to run.
func (c *candidate) checkWriter(data string, own backend.Source, log *slog.Logger) error {
	name, err := nodename.Get()
	path, perr := incremental.ResolveData(data)
	if err = cmp.Or(err, perr); err != nil || c.newest.Host == "" {
		return err
	}
	if c.newest.Host != history.Printable(name) || c.newest.Path != history.Printable(path) {
		log.Warn("another node has written the newest backup: backups of this node will be refused there",
			"repository", c.src, "reason", "the last entry is from "+c.newest.Path+" on "+c.newest.Host, "next",
			"if this node replaces that one, give it that node-name and path")
		return nil
	}
	if !filepath.IsAbs(own.String()) {
		return nil
	}
	if isLive, err := repository.IsLive(backend.Dir(own.String())); !isLive {
		return err
	}
	return fault.New(fault.Busy, "%s is missing, but a live backup of %s is running in %s", data, name, own).
		Keeping("nothing was written").
		Remedy("if the server of that backup is still running, do not start a second one\n" +
			"otherwise stop that live backup first")
}

// refuseOld returns an error if Data.fs.old has commits after the last backed-up one. A server that dies between the
// two renames of a pack leaves the database under that name, and its next pack would delete it.
func refuseOld(ctx context.Context, data string, backedUp filestorage.TID) error {
	old := data + ".old"
	f, closer, err := filestorage.Open(old)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	e := fault.New(nil, "%s is missing, and it is not known what %s holds", data, old)
	if err == nil {
		defer closer.Close()
		var ext filestorage.Extent
		if ext, err = f.Committed(ctx, filestorage.MagicSize); err == nil {
			if ext.Last <= backedUp {
				return nil
			}
			e = fault.New(fault.Diverged, "%s is missing, and %s has transactions that are not backed up", data, old)
		}
	}
	return e.Because(err).Keeping("nothing was written").
		Remedy("if the server stopped during a pack, that file is the database: mv %s %s\n"+
			"otherwise move it to another directory", fault.Quote(old), fault.Quote(data))
}
