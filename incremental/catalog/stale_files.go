package catalog

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog/branch"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/durable"
)

// IsEpochReplaced reports whether a promotion has ended an epoch.
func IsEpochReplaced(epoch int, promoted *history.Entry) bool {
	return epoch >= promoted.Previous.Epoch && epoch < promoted.Epoch
}

// StaleIncrement returns the name, perhaps in quarantine, of a data file with transactions that a promotion did not
// have; "" if there is none. past is that of repo, and has the promotion.
func StaleIncrement(repo *repository.Repository, past *repository.Past, promoted *history.Entry) string {
	for _, inc := range past.Stale {
		if inc.Empty() || !IsEpochReplaced(inc.Entry.Epoch, promoted) ||
			inc.Entry.Data.LastTID <= promoted.Promotion.Boundary.LastTID {
			continue
		}
		// The successor may have used the same name, in the same second.
		isTaken := slices.ContainsFunc(past.Increments, func(own repository.Increment) bool {
			return own.File == inc.File
		})
		for _, name := range repo.Names() {
			rest, ok := strings.CutPrefix(name, inc.File)
			if ok && (rest == "" && !isTaken || strings.HasSuffix(rest, durable.QuarantineSuffix)) {
				return name
			}
		}
	}
	return ""
}

// StaleJournal returns the name, perhaps in quarantine, of a journal with transactions that a promotion did not have;
// "" if there is none. The repository need not have the promotion.
func StaleJournal(ctx context.Context, src backend.Source, promoted *history.Entry) (string, error) {
	files, err := src.List(ctx, journal.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	for _, f := range files {
		stem, _, _ := strings.Cut(f.Name(), ".")
		of, err := history.ParseName(stem)
		if err != nil || !IsEpochReplaced(of.Epoch, promoted) || of.Next().Compare(promoted.Previous.Name) < 0 {
			continue
		}
		last, err := branch.LastInJournal(ctx, src, f.Name())
		if err != nil {
			return "", err
		}

		isLater := last > promoted.Promotion.Boundary.LastTID
		switch isRenamed := strings.HasSuffix(f.Name(), durable.QuarantineSuffix); {
		case isRenamed && (isLater || last == 0): // a damaged one may have any
			return path.Join(journal.Dir, f.Name()), nil
		case isLater:
			return journal.Name(of), nil
		}
	}
	return "", nil
}
