package zeoserve

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"sync"

	"golang.org/x/sys/unix"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
	"zodbrepl/restore/zeo"
	"zodbrepl/restore/zeo/blobfetch"
)

// withStorages passes the storage and the Data.fs of each database to add, and calls use while all of them are open.
func withStorages(ctx context.Context, databases []Database, scratch *scratchDir,
	add func(Database, *zeo.Storage, string), use func() error) error {
	if len(databases) == 0 {
		return use()
	}
	return databases[0].withStorage(ctx, scratch, func(storage *zeo.Storage, data string) error {
		add(databases[0], storage, data)
		return withStorages(ctx, databases[1:], scratch, add, use)
	})
}

// useStorage gets the storage of a database, and the path of its Data.fs.
type useStorage func(storage *zeo.Storage, data string) error

// withStorage calls use with the storage of a database. The copy from which its blobs come stays open meanwhile.
func (d Database) withStorage(ctx context.Context, scratch *scratchDir, use useStorage) error {
	if d.IsRecovered {
		return d.withRecovered(ctx, scratch, use)
	}

	storage, err := zeo.Open(ctx, d.DB.Data, d.DB.Blobs)
	if err != nil {
		return err
	}
	if !d.IsRepositoryTyped {
		return use(storage, d.DB.Data)
	}

	source, err := d.Backups.OpenRepository()
	if err != nil {
		return err
	}
	defer source.Close()
	fetcher, err := d.newFetcher(ctx, source, func(c *catalog.Catalog) (repository.Chain, error) {
		return chainOfFile(ctx, c, d.DB.Data)
	})
	if err != nil {
		return err
	}
	defer fetcher.Close()

	storage.Fetch = fetcher.Open
	return use(storage, d.DB.Data)
}

func chainOfFile(ctx context.Context, c *catalog.Catalog, data string) (repository.Chain, error) {
	file, closer, err := filestorage.Open(data)
	if err != nil {
		return repository.Chain{}, err
	}
	defer closer.Close()

	committed, err := file.LastCommit(ctx)
	if err != nil {
		return repository.Chain{}, err
	}
	return c.ChainOf(ctx, file, committed.End)
}

// withRecovered is withStorage for a recovery point.
func (d Database) withRecovered(ctx context.Context, scratch *scratchDir, use useStorage) error {
	if d.DB.Repository.Name == "" {
		return fault.New(fault.Usage, "serve: --at needs a repository").Remedy("give it with --repository")
	}

	data, err := scratch.newPath(d.Scratch)
	if err != nil {
		return err
	}
	endReading := sync.OnceFunc(d.Backups.ReadOnce())
	defer endReading()

	var ofUse error // a failure of the server is no reason to try another copy
	err = d.Backups.WithMoment(ctx, func(source backend.Place, at catalog.Moment) error {
		storage, stamp, err := d.recoverStorage(ctx, source, at, data)
		if err != nil {
			return err
		}
		fetcher, err := d.newFetcher(ctx, source, func(c *catalog.Catalog) (repository.Chain, error) {
			return c.Whole(ctx, c.ChainFrom(stamp))
		})
		if err != nil {
			return err
		}
		defer fetcher.Close()

		endReading()
		storage.Fetch = fetcher.Open
		ofUse = use(storage, data)
		return nil
	})
	return cmp.Or(err, ofUse)
}

// recoverStorage recovers a moment without its blobs. It returns its storage, and the chain that has the moment.
func (d Database) recoverStorage(ctx context.Context, source backend.Source, at catalog.Moment, data string) (
	*zeo.Storage, repository.Stamp, error) {
	tell, done := d.Backups.Progress()
	defer done()
	res, err := restore.Recover(ctx, restore.RecoverOptions{Source: source, Output: data, At: at, Log: d.RecoveryLog,
		Progress: tell, Blobs: restore.BlobOptions{None: true}})
	if errors.Is(err, unix.ENOSPC) {
		return nil, "", fault.New(nil, "").Because(err).Remedy("give a directory with more free space: --scratch DIR")
	}
	if err != nil {
		return nil, "", err
	}

	storage, err := zeo.Open(ctx, data, "")
	return storage, res.Chain, err
}

// newFetcher returns a fetcher for the blobs of the chain that choose returns.
func (d Database) newFetcher(ctx context.Context, source backend.Source,
	choose func(*catalog.Catalog) (repository.Chain, error)) (*blobfetch.Fetcher, error) {
	c, err := catalog.Read(ctx, source, catalog.Options{Skim: true})
	if err == nil {
		err = c.Usable()
	}
	if err != nil {
		return nil, err
	}
	chain, err := choose(c)
	if err != nil {
		return nil, err
	}

	options := blobfetch.Options{Scratch: d.Scratch, Reserve: d.Reserve, Log: d.ServiceLog,
		Damaged: d.Backups.RecordDamage}
	if !d.IsRepositoryTyped { // else only that repository is read, as in a recovery
		options.Others = d.copies
	}
	return blobfetch.New(ctx, c, chain, options)
}

// copies yields the configured copies of the repository, each open during its turn.
func (d Database) copies(ctx context.Context) iter.Seq2[backend.Source, error] {
	return func(yield func(backend.Source, error) bool) {
		all := append(d.DB.CopiesAt(site.Own, d.DB.Repository), d.DB.Fallbacks(ctx, d.Timeout)...)
		copies := all.Open(d.Backups.Opener(ctx))
		defer copies.Close()
		for _, c := range copies {
			if !yield(c.Place, c.Err) {
				return
			}
		}
	}
}
