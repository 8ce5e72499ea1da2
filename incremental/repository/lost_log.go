package repository

import (
	"context"
	"io/fs"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

// IsOfIncrement reports whether a name in a repository is that of an increment's file, published and in use.
func IsOfIncrement(name string) bool {
	return StampOf(name) != "" && !strings.HasSuffix(name, durable.TempSuffix) &&
		!strings.HasSuffix(name, durable.QuarantineSuffix)
}

// CheckUnlogged returns an error for a target without a log that holds increments which the repository does not have:
// the log was lost, or they are of repozo or of another database. entries are those of the target's own directory.
func CheckUnlogged(ctx context.Context, repo backend.Source, target string, entries []fs.DirEntry) error {
	var own map[string]bool
	for _, e := range entries {
		if !IsOfIncrement(e.Name()) {
			continue
		}
		if own == nil {
			has, err := repo.List(ctx, "")
			if err != nil {
				return err
			}
			own = make(map[string]bool, len(has))
			for _, e := range has {
				own[e.Name()] = true
			}
		}
		if !own[e.Name()] {
			return fault.New(fault.Diverged, "holds %s, but no log: the log was lost, or the files are backups of "+
				"repozo or of another database", e.Name()).Keeping("nothing was sent there").
				Remedy("to keep these files where they are, ship to an empty directory\n"+
					"to replace them, quarantine the contents of the target and ship everything again: %s",
					fault.Run("ship", "-r", repo, "--all", "--anew", "--target", target))
		}
	}
	return nil
}
