package verify

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// sealedWarning is in the result for a repository whose key decrypts only entries and lists.
const sealedWarning = "the content of deltas, journals and blobs was not read: that needs recovery.key"

func isSealed(src backend.Source) bool { return backend.AbilitiesOf(src).Has(backend.IsSealed) }

// refuseSealed refuses a verification that is to read what the key cannot decrypt.
func refuseSealed(src backend.Source, o Options) error {
	if o.Quick || !isSealed(src) {
		return nil
	}
	err := backend.RequireUnsealed(src)
	return fault.New(nil, "").Because(err).
		Remedy("%s\nto check only the entries, the blob lists, the full backups, and the headers of other files: %s",
			fault.NextStep(err), fault.Run("verify", "-r", src, "--quick"))
}

// listSealed lists a sealed repository once, for the sizes of its files.
func (v *verifier) listSealed(ctx context.Context) (err error) {
	if isSealed(v.repo.Source()) && v.sealedFiles == nil {
		v.sealedFiles, err = v.repo.Source().List(ctx, "")
	}
	return err
}

// verifyStored checks the size and the hash of a stored increment. Of a sealed one it checks the size, and that it was
// stored for that hash, and of a full backup every stored byte.
func (v *verifier) verifyStored(ctx context.Context, inc repository.Increment) error {
	src, want := v.repo.Source(), heal.DataOf(inc)
	err := inc.VerifyStored(ctx, src)
	sealed, ok := errors.AsType[*backend.SealedError](err)
	if !ok {
		return err
	}
	i, ok := slices.BinarySearchFunc(v.sealedFiles, inc.File, func(e fs.DirEntry, name string) int {
		return strings.Compare(e.Name(), name)
	})
	if !ok {
		return fmt.Errorf("the size of %s is not known", backend.PathOf(src, inc.File))
	}
	switch fi, err := v.sealedFiles[i].Info(); {
	case err != nil:
		return err
	case fi.Size() != want.As(fi.Size()).Size:
		return inc.CorruptError(src.String(),
			fmt.Errorf("it is %d bytes long instead of %d", fi.Size(), want.Size))
	case !sealed.Is(want.As(fi.Size()).SHA256):
		return inc.CorruptError(src.String(), errors.New("is another file than its entry records"))
	case sealed.Verify != nil:
		return sealed.Verify(ctx)
	}
	return nil
}

// checkSealedBlob checks that a blob was stored under its name for the listed hash.
func checkSealedBlob(ctx context.Context, src backend.Source, b blob.Blob) error {
	err := blob.Check(ctx, blob.In(src), b)
	sealed, ok := errors.AsType[*backend.SealedError](err)
	switch {
	case !ok:
		return err
	case !sealed.Is(b.SHA256):
		return fault.New(fault.Corrupt, "%s is another file than its blob list records",
			backend.PathOf(src, blob.Store.Path(b.OID, b.TID))).Remedy("%s", fault.FromCopy(src.String()))
	}
	return nil
}
