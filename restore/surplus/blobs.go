package surplus

import (
	"context"
	"io/fs"
	"iter"
	"os"
	"path/filepath"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/diff"
)

// NamedBlobs returns the blobs that Data.fs names between two positions. Without a blob directory those of transformed
// records are not known; nothing removes them then.
func (s Surplus) NamedBlobs(ctx context.Context, from, to int64) (iter.Seq2[blob.Blob, error], error) {
	if s.Blobs == "" {
		return incremental.NamedBlobs(ctx, s.File, from, to)
	}
	in := blob.InDirectory(s.Blobs)
	return incremental.FindBlobs(ctx, s.File, from, to, func(id blob.ID) (bool, error) {
		has, err := in(id)
		if err != nil {
			err = fault.New(nil, "").Because(err).Keeping("Data.fs is unchanged").
				Remedy("mount the blob directory\n" +
					"if the blobs are lost, run rejoin without --blobs")
		}
		return has, err
	})
}

// SaveBlobs is KeepBlobs for the blobs of the surplus. It warns of those that are missing.
func (s Surplus) SaveBlobs(ctx context.Context, saved string, list iter.Seq2[blob.Blob, error]) (int64, error) {
	lacking, err := KeepBlobs(ctx, s.Blobs, saved, list)
	if err == nil && lacking > 0 {
		s.Log.Warn("blobs of the saved transactions are missing", "directory", s.Blobs, "blobs", lacking)
	}
	return lacking, err
}

// KeepBlobs gives those of a list that a blob directory has a second name beside a saved Data.fs. Where that cannot
// be, it copies them. After it they survive a power failure there. It returns how many the directory lacks.
func KeepBlobs(ctx context.Context, dir, saved string, list iter.Seq2[blob.Blob, error]) (lacking int64, err error) {
	some := false
	for _, err := range list {
		if err != nil {
			return 0, err
		}
		some = true
		break
	}
	if !some {
		return 0, nil
	}
	from, err := blob.OpenDirectory(dir)
	if err != nil {
		return 0, err
	}
	defer from.Close()
	tree, err := makeLike(saved+diff.BlobsExt, dir)
	if err != nil {
		return 0, err
	}
	defer tree.Close()
	for b, err := range tree.Put(ctx, list, from, blob.Options{Link: true, Unread: true}) {
		switch {
		case b.State == blob.Missing:
			lacking++
		case err != nil:
			return lacking, err
		}
	}
	return lacking, ctx.Err()
}

// makeLike makes a blob directory that has the rights of another: its blobs can be linked then.
func makeLike(path, other string) (*blob.Tree, error) {
	like, err := os.Stat(other)
	if err == nil {
		err = filestorage.MakeBlobDir(path, filestorage.Bushy)
	}
	if err != nil {
		return nil, err
	}
	for _, dir := range []string{path, filepath.Join(path, filestorage.Bushy.Temp())} {
		d, err := durable.OpenDir(dir)
		if err != nil {
			return nil, err
		}
		err = durable.SetRights(d, like, like.Mode()&(fs.ModePerm|fs.ModeSetgid))
		if d.Close(); err != nil {
			return nil, err
		}
	}
	if err := durable.Share(filepath.Join(path, filestorage.BlobLayoutFile)); err != nil {
		return nil, err
	}
	return blob.OpenDirectory(path)
}
