package catalog

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// MaxRestarts bounds how often an examination begins again after an Overlap. It may take longer than the time between
// two jobs.
const MaxRestarts = 5

// Overlap shows whether another job has changed a repository since an examination began. An examination takes no lock,
// since a long one would block those jobs. After an overlap its failure proves nothing, and it begins again.
type Overlap struct {
	look   func(context.Context) (string, error)
	before string
	err    error
}

// WatchPrunes returns an Overlap for prunes. A prune changes pruned/ before it removes anything that has an entry.
func WatchPrunes(ctx context.Context, src backend.Source) Overlap {
	return watch(ctx, func(ctx context.Context) (string, error) {
		entries, err := dirlimit.ListIfAny(ctx, src, "pruned")
		var marks strings.Builder
		for _, e := range entries {
			marks.WriteString(e.Name() + "\n")
		}
		return marks.String(), err
	})
}

// WatchLog returns an Overlap for prunes, backups and shipments. It lists the whole log.
func WatchLog(ctx context.Context, src backend.Source) Overlap {
	return watch(ctx, func(ctx context.Context) (string, error) {
		listing, err := repository.ReadLog(src).Listing(ctx)
		return fmt.Sprint(listing.Pruned, listing.Entries[max(len(listing.Entries)-1, 0):]), err
	})
}

func watch(ctx context.Context, look func(context.Context) (string, error)) Overlap {
	before, err := look(ctx)
	return Overlap{look, before, err}
}

// Unreachable returns the error of a repository that did not respond when the watch began, and otherwise nil. An
// examination that went on would wait for the same timeout again.
func (o Overlap) Unreachable() error {
	if errors.Is(o.err, fault.Unreachable) {
		return o.err
	}
	return nil
}

// HasHappened reports whether the repository is known to have changed.
func (o Overlap) HasHappened(ctx context.Context) bool {
	if o.err != nil || ctx.Err() != nil {
		return false
	}
	now, err := o.look(ctx)
	return err == nil && now != o.before
}
