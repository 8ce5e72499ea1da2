package incremental

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"slices"
	"sync"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/salvage"
)

// FindBlobs returns the blobs that the transactions of a Data.fs between two positions name, by oid and tid, without
// their size and hash. It takes 16 bytes of memory for each. The evidence decides for transformed records.
func FindBlobs(ctx context.Context, data *filestorage.File, from, to int64, evidence blob.Evidence) (
	iter.Seq2[blob.Blob, error], error) {
	named := repository.BlobNames{Evidence: evidence}
	if err := named.Read(ctx, data, from, to, nil); err != nil {
		return nil, err
	}
	return named.All(), nil
}

// NamedBlobs is FindBlobs without the blobs of transformed records.
func NamedBlobs(ctx context.Context, data *filestorage.File, from, to int64) (iter.Seq2[blob.Blob, error], error) {
	return FindBlobs(ctx, data, from, to, nil)
}

// evidence returns what shows the blobs of transformed records of the Data.fs at the absolute path data: the blob
// directory, the directories to which a pack has moved blobs, and the repository, which keeps what the master
// has lost.
func (o BlobOptions) evidence(repo backend.Dir, data string) blob.Evidence {
	find := sync.OnceValue(func() blob.Evidence {
		stored := blob.InLayout(string(repo), blob.Store)
		if o.Directory == "" {
			return stored
		}
		found := blob.InDirectory(o.Directory)
		if o.SkipMissing {
			found = found.IfPresent()
		}
		layout, _ := filestorage.FindBlobLayout(o.Directory) // found reports the error
		for _, dir := range packedBlobs(o.Directory, data) {
			found = found.Or(blob.InLayout(dir, layout))
		}
		return found.Or(stored)
	})
	return func(id blob.ID) (bool, error) {
		has, err := find()(id)
		if err == nil {
			return has, nil
		}
		e := fault.New(nil, "").Because(err).Keeping("nothing was published")
		if errors.Is(err, fs.ErrNotExist) {
			e.Remedy("if the blob directory is not mounted, mount it\n"+
				"if the database has no blobs, give --no-blobs instead of --blobs\n"+
				"if the blobs are lost, back up without them: %s", fault.Run("backup", "--skip-missing-blobs"))
		}
		return false, e
	}
}

// judgeAfter returns the judge of the records that follow the increments of a chain, whose Data.fs may no longer
// exist. It reads the increments only if a back pointer leads there from an object that their lists have.
func (b *backup) judgeAfter(ctx context.Context, incs []repository.Increment) (*filestorage.BlobJudge, error) {
	if len(incs) == 0 {
		return &filestorage.BlobJudge{}, nil
	}
	var listed filestorage.Index // a compact set of oids; the positions are unused
	for _, inc := range incs {
		for bl, err := range repository.Blobs(ctx, b.Repository, inc) {
			if err != nil {
				return nil, err
			}
			listed.Set(bl.OID, 0)
		}
	}
	var earlier filestorage.BlobJudge
	read := sync.OnceValue(func() error {
		check := filestorage.NewChecker(b.Repository.String(), 0)
		check.OnRecord = func(r filestorage.Record, head []byte) error { earlier.Judge(r, head); return nil }
		for _, inc := range incs {
			if err := inc.Copy(ctx, b.Repository, check, b.Jobs); err != nil {
				return err
			}
			b.Moved()
		}
		return check.Close()
	})
	judge := func(r filestorage.Record) filestorage.BlobAnswer {
		if _, ok := listed.Get(r.OID); !ok {
			return filestorage.BlobNo
		}
		if read() != nil {
			return filestorage.BlobYes // explainLacking settles a blob that never existed
		}
		return earlier.Judge(r, nil)
	}
	return &filestorage.BlobJudge{From: incs[len(incs)-1].End, Earlier: judge}, nil
}

// findUnlisted adds the blobs to b.unstored that the chain names and does not list. Those are blobs of transformed
// records in increments that were made without the blob directory, by repozo, or by a release that did not look for
// them. It reads Data.fs from the end of the last increment that this host has examined; with BlobOptions.Deep from
// its beginning.
func (b *backup) findUnlisted(ctx context.Context, chain []repository.Increment) error {
	from := b.data.First()
	examined := func(inc repository.Increment) bool { return inc.Entry != nil && inc.Entry.Ref() == b.hint.Examined }
	if i := slices.IndexFunc(chain, examined); i >= 0 && !b.Blobs.Deep {
		from = max(from, chain[i].End)
	}
	if from >= b.prev.End {
		return nil
	}
	named := repository.BlobNames{Judge: b.data.BlobJudge(), Evidence: b.Blobs.evidence(b.Repository, b.live)}
	check := filestorage.NewChecker(b.Data, from)
	check.OnRecord = named.Add
	if !b.maySuspect() { // else damage makes the run compare Data.fs with its backups, and come here again
		salvage.Continue(check)
	}
	if err := b.data.Feed(ctx, check, b.prev.End); err != nil {
		return b.unreadable(err)
	}
	for bl, err := range blob.Without(named.All(), repository.AllBlobs(ctx, b.Repository, chain)) {
		if err != nil {
			return err
		}
		b.unstored.Add(bl.ID)
	}
	return nil
}
