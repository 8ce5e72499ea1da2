package repository

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"slices"
	"sort"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/timeout"
)

// What shows that a target is encrypted. A place that was opened with a key shows none of them.
const (
	EncryptedMarker = layout.EncryptedMarker    // the name of a file in every encrypted target
	EncryptedGuard  = layout.EncryptedGuard     // the name of a file that is no entry; not in an object store
	EncryptedMagic  = "age-encryption.org/v1\n" // the beginning of every encrypted file
)

// EncryptedMeta is the directory of an encrypted target for the checksums of its full backups.
const EncryptedMeta = layout.EncryptedMeta

func needsKey(src backend.Source) error {
	return fault.New(fault.Usage, "%s is encrypted, and no key was given", src).Keeping("its files are unchanged").
		Remedy("give the key with --key FILE: recovery.key to read the data, writer.key to ship or to list " +
			"(only a target can be encrypted: backup and ship use no key for -r)")
}

// refusingEncrypted fails to list an encrypted target that was opened without a key. That takes no further request.
type refusingEncrypted struct{ backend.Source }

func (s refusingEncrypted) List(ctx context.Context, dir string) ([]fs.DirEntry, error) {
	entries, err := s.Source.List(ctx, dir)
	guardDir, guard := path.Split(EncryptedGuard)
	has := func(name string) bool {
		i := sort.Search(len(entries), func(i int) bool { return entries[i].Name() >= name })
		return i < len(entries) && entries[i].Name() == name
	}
	if dir == "" && has(EncryptedMarker) || dir+"/" == guardDir && has(guard) {
		return nil, needsKey(s.Source)
	}
	return entries, err
}

// refuseEncrypted returns fault.Usage if a directory is an encrypted target. It gives up on a hung mount as a lock
// does.
func refuseEncrypted(dir backend.Dir) error {
	return timeout.Do(context.Background(), timeout.Limit{Where: dir, After: backend.FirstAnswer}, func() error {
		if _, err := os.Lstat(dir.Path(EncryptedMarker)); err == nil {
			return needsKey(dir)
		}
		return nil
	})
}

// dropForged verifies the data files of an encrypted target that no entry vouches for, since they count by their
// names, as increments of repozo. One that is not authentic becomes a problem, and leaves the listing.
func (r *Repository) dropForged(ctx context.Context, p *Past) error {
	if !backend.AbilitiesOf(r.src).Has(backend.IsEncrypted) {
		return nil
	}
	files, forged := make([]Increment, 0, len(r.files)), make(map[string]bool)
	for _, inc := range r.files {
		if !p.named[inc.File] {
			switch err := streams.TryOpen(ctx, r.src, inc.File); {
			case errors.Is(err, fault.Corrupt):
				p.add(Problem{inc.File, err})
				forged[inc.File] = true
				continue
			case errors.Is(err, fs.ErrNotExist): // removed since the listing
				continue
			case err != nil && !errors.Is(err, backend.ErrSealed):
				return err
			}
		}
		files = append(files, inc)
	}
	r.setFiles(files)
	r.names = slices.DeleteFunc(slices.Clone(r.names), func(name string) bool { return forged[name] })
	return nil
}
