package catalog

import (
	"context"

	"zodbrepl/incremental/backend"
)

// OtherCopies are the copies of a repository in which a search continues: they may retain chains that it does not.
type OtherCopies interface {
	// Open returns the copies of the same database besides one, which may be nil. The caller does not close them.
	Open(ctx context.Context, besides backend.Source) []backend.Source
	// Failed records that the search has left out a copy, or one of its chains.
	Failed(source backend.Source, err error)
	// Unsearched returns a sentence for each copy that Open or the search has left out.
	Unsearched() []string
}
