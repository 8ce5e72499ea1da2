package incremental

import (
	"context"
	"iter"

	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/repository"
)

// storedOf yields those blobs of a list without an entry that the store has, as far as the list is good.
func (b *backup) storedOf(ctx context.Context, store *blob.Tree, name string) iter.Seq2[blob.Blob, error] {
	return b.asFarAsGood(func(yield func(blob.Blob, error) bool) {
		f, err := b.Repository.Open(ctx, name)
		if err != nil {
			yield(blob.Blob{}, err)
			return
		}
		defer f.Close()
		for bl, err := range blob.Read(f) {
			has := err == nil && bl.State == blob.Stored
			if has {
				has, err = store.Has(bl) // the names of the last blobs may not have survived a power failure
			}
			if (has || err != nil) && !yield(bl, err) {
				return
			}
		}
	})
}

// knownOfAdopted yields what is known of the blobs of an increment without an entry: from the journal, and from its
// own list, named file, if only the entry is missing. The new list is then the one that a target may have already.
func (b *backup) knownOfAdopted(ctx context.Context, file string) iter.Seq2[blob.Blob, error] {
	journaled := repository.Blobs(ctx, b.Repository, b.journaled)
	if !b.repo.Has(file) {
		return journaled
	}
	return func(yield func(blob.Blob, error) bool) {
		store, err := blob.Open(string(b.Repository), blob.Store)
		if err != nil {
			yield(blob.Blob{}, err)
			return
		}
		defer store.Close()
		blob.Merge(journaled, b.storedOf(ctx, store, file))(yield)
	}
}
