package catalog

import (
	"context"
	"errors"
	"log/slog"

	"zodbrepl/incremental/backend"
)

// OtherCopies are the copies of a repository in which a search continues: they may retain chains that it does not.
type OtherCopies interface {
	// Open returns the copies of the same database besides one, which may be nil. The caller does not close them.
	// A copy may be sealed: the search reports that to Failed if it needs a chain that only this copy has.
	Open(ctx context.Context, besides backend.Source) []backend.Source
	// Failed records that the search has left out a copy, or one of its chains.
	Failed(source backend.Source, err error)
	// Unsearched returns an error for each copy that Open or the search has left out.
	Unsearched() []error
}

// WarnOfReplacement logs that a search begins in another copy, after its repository has failed.
func WarnOfReplacement(log *slog.Logger, repository, other any, failure error) {
	if errors.Is(failure, ErrMomentMissing) {
		log.Warn("the repository does not have the recovery point: using another copy", "repository", repository,
			"target", other, "reason", failure.Error())
		return
	}
	log.Warn("the repository cannot be read: using another copy", "repository", repository, "target", other, "err",
		failure)
}
