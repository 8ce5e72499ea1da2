package incremental

import (
	"context"
	"fmt"
	"io/fs"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/durable"
	"zodbrepl/internal/fault"
)

// CheckLost returns an error for a repository without a log if this host has seen an entry there. No standby would
// follow a new history in its place, and a former master could take the place of its successor. The host backs up data
// and blobs there; blobs may be "".
func CheckLost(ctx context.Context, repository backend.Source, data, blobs string) error {
	return ReadHint(ctx, repository, ownHint).checkLost(repository, data, blobs)
}

func (h Hint) checkLost(repository backend.Source, data, blobs string) error {
	seen := h.Log.Head.Name
	if seen == (history.Name{}) {
		return nil
	}
	where := repository.String()
	again := fmt.Sprintf("zodbrepl backup -f %s -r %s", fault.Quote(data), fault.Quote(where))
	if blobs != "" {
		again += " --blobs " + fault.Quote(blobs)
	}
	return fault.New(fault.Gap, "the log of %s is lost: there was an entry %s, and there is none now", where, seen).
		Keeping("nothing was written").
		Remedy("let a target that has this history bring it back: %s --ship TARGET; or bring %s back from a copy; "+
			"only if there is none, begin a new history: rm -r %s, then back up again", again,
			where+"/"+history.Dir, where+"/"+hintsDir)
}

// IsOfIncrement reports whether a name in a repository is that of an increment's file, published and in use.
func IsOfIncrement(name string) bool {
	return StampOf(name) != "" && !strings.HasSuffix(name, durable.TempSuffix) &&
		!strings.HasSuffix(name, quarantineExt)
}

// CheckUnlogged returns an error for a target without a log that holds increments which the repository does not have:
// the log was lost, or they are of repozo or of another database. entries are those of the target's own directory.
func CheckUnlogged(ctx context.Context, repository backend.Source, target string, entries []fs.DirEntry) error {
	var own map[string]bool
	for _, e := range entries {
		if !IsOfIncrement(e.Name()) {
			continue
		}
		if own == nil {
			has, err := repository.List(ctx, "")
			if err != nil {
				return err
			}
			own = make(map[string]bool, len(has))
			for _, e := range has {
				own[e.Name()] = true
			}
		}
		if !own[e.Name()] {
			return fault.New(fault.Diverged, "holds %s, and no log: that was lost, or repozo or another database "+
				"was backed up there", e.Name()).Keeping("nothing was sent there").
				Remedy("rename all that is there to quarantine, and fill it again: zodbrepl ship -r %s --anew --to "+
					"%s; or name an empty directory", repository, target)
		}
	}
	return nil
}
