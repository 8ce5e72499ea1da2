package restore

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/nodename"
)

// SourceFor returns the repository from which the missing Data.fs at the path data can be recovered without asking a
// person: the most recent of the node's own one, which is the first, and its copies. It returns nil if all are new.
//
// A server starts on the result, and its first commit rules out any other choice. So it is an error if a repository
// cannot be read, if they hold different histories, or if later transactions may be elsewhere.
func SourceFor(ctx context.Context, data string, all []backend.Source, log *slog.Logger) (backend.Source, error) {
	var used []*catalog.Copy
	for _, src := range all {
		c, err := catalog.Examine(ctx, src)
		if err != nil {
			ifLost := fault.Text("if that repository is lost, replace it with an empty directory, or remove it from " +
				"the targets")
			if backend.AbilitiesOf(src).Has(backend.StoresObjects) {
				repository := all[0].String()
				if strings.Contains(repository, "://") { // --begin needs a directory, and does not read it
					repository = "."
				}
				ifLost = fault.Stepf("if the site is new and the URL is right, begin that target once: %s",
					fault.Run("ship", "--begin", "-r", repository, "--target", src))
			}
			return nil, fault.New(nil, "%s is missing, and it is not known what %s holds", data, src).Because(err).
				Keeping("nothing was written").
				Remedy("%s\n%s", cmp.Or(fault.NextStep(err), fault.Text("make that repository readable")), ifLost)
		}
		if c != nil {
			used = append(used, c)
		}
	}
	best, err := catalog.Newest(ctx, used, log)
	if err != nil {
		return nil, err
	}
	if best == nil {
		return nil, refuseOld(ctx, data, 0)
	}
	if err := backend.RequireUnsealed(best.Source); err != nil {
		return nil, fault.New(nil, "%s is missing, and only an encrypted target has the newest backup", data).
			Because(err).Keeping("nothing was written").Remedy("give the path of recovery.key with --key")
	}
	if err := cmp.Or(refuseOld(ctx, data, best.Upto), checkWriter(ctx, best, data, all[0], log)); err != nil {
		return nil, err
	}
	if own := used[0]; own.Source.String() == all[0].String() &&
		own.Head.Name != best.Head.Name && own.Head.Epoch == best.Head.Epoch {
		return nil, fault.New(fault.Diverged, "the repository %s is older than the target %s, which would refuse its "+
			"backups", own, best).Keeping("nothing was recovered").
			Remedy("replace the repository with an empty directory, and start again: the history continues from the " +
				"target")
	}
	return best.Source, nil
}

// checkWriter refuses to make a second master of one name while the first is known to run.
func checkWriter(ctx context.Context, c *catalog.Copy, data string, own backend.Source, log *slog.Logger) error {
	name, err := nodename.Get(ctx)
	path, perr := incremental.ResolveData(data)
	if err = cmp.Or(err, perr); err != nil || c.Writer.Host == "" {
		return err
	}
	if c.Writer.Host != history.Printable(name) || c.Writer.Path != history.Printable(path) {
		log.Warn("another node has written the newest backup: backups of this node will be refused there",
			"repository", c.Source, "reason", "the last entry is from "+c.Writer.Path+" on "+c.Writer.Host, "next",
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
