package main

import (
	"context"
	"errors"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/health/reserve"
)

// admitHistory returns a transport.ShipOptions.BeforeAll. The log of a target cannot grow at its beginning, so the
// older chains come first or never. If they would take the reserve, nothing is sent, and the operator chooses.
func admitHistory(db site.Database, repo backend.Dir) func(context.Context, string, backend.Place) error {
	return func(ctx context.Context, where string, target backend.Place) error {
		size, hasOlder, err := missingHistory(ctx, repo, target)
		if err != nil || !hasOlder {
			return nil // the shipment reports a copy that cannot be read
		}

		s := db.Reserve()
		s.Newest = repo
		i := slices.Index(site.Texts(db.Targets), where)
		write := reserve.Write{To: reserve.Copy(target, db.Targets[i].Dir), Bytes: size}
		err = s.Guard().Check(ctx, reserve.CanWait, write)
		if short, ok := errors.AsType[*reserve.Shortage](err); ok {
			return fault.New(nil, "the older chains do not fit").Because(short).Keeping("nothing was sent").
				Remedy("%s: free some space there, and ship again\n"+
					"or send only the newest chain; the older ones cannot follow later: %s", short.Figures(),
					fault.Run("ship", "-r", repo, "--target", where))
		}
		return err
	}
}

// missingHistory returns about how many bytes all chains of a repository add to a target without a log, and whether
// there is more than one chain.
func missingHistory(ctx context.Context, repo backend.Dir, target backend.Source) (size int64, hasOlder bool,
	_ error) {
	own, err := repository.Sizes(ctx, repo)
	if err != nil {
		return 0, false, err
	}
	there, err := repository.Sizes(ctx, target) // an interrupted run has sent chains of repozo
	if err != nil {
		return 0, false, err
	}
	logged, err := repository.SizeOf(ctx, repo)
	if err != nil {
		return 0, false, err
	}

	fulls := 0
	for name, bytes := range own {
		f, isData := repository.ParseFileName(name)
		if isData && f.Kind == history.Full {
			fulls++
		}
		if isData {
			logged -= bytes
			size += reserve.Stored(bytes) - reserve.Stored(there[name])
		}
	}
	return size + max(logged, 0), fulls > 1, nil // what is left of logged is the blobs
}
