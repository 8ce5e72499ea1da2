package inquiry

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/copysearch"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage/moment"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse/timeline"
	"zodbrepl/restore/node"
)

// inFile asks --data, with a repository only for its blobs. If it is the saved end of a Data.fs whose beginning this
// host no longer has, inFile asks again with the backups: by default those that the node follows.
func (q *inquiry) inFile(ctx context.Context) error {
	q.c.Data = q.Request.Data
	if q.c.Data == "" {
		return fault.New(fault.Usage, "%s: --repository or --data is required", q.c.Command)
	}
	q.Request.Blobs = cmp.Or(q.c.Blobs, q.blobsOfData(ctx))
	q.Request.IsBlobsGuessed = q.c.Blobs == ""

	at, err := q.momentInFile(ctx)
	if err != nil {
		return err
	}
	saved := timeline.SavedAt(q.c.Data)
	if saved == nil || !saved.IsEnd {
		if err := requireInData(ctx, q.c.Data, at); err != nil {
			return err
		}
	}
	if q.c.IsRepositoryTyped && (saved == nil || !saved.IsEnd) {
		store, err := q.c.OpenUnsealed(q.c.Repository, q.Request.Log)
		if err != nil {
			return err
		}
		defer store.Close()
		q.Request.BlobStore = store
	}

	local := q.ask(nil, at)
	if saved == nil || !errors.Is(local, timeline.ErrNoBase) {
		return local
	}

	if q.c.Repository == "" {
		db := q.c.DB
		db.Data = saved.Data
		followed, _, err := db.Followed()
		if err != nil || followed.Name == "" {
			return local
		}
		q.c.Repository = followed.String()
		q.c.DB.Repository = followed
	}

	q.isAsked = false
	err = copysearch.WithValue(ctx, q.c, moment.Value{TID: saved.Common}, q.progress.Out,
		func(source backend.Place, _ catalog.Moment) error { return q.ask(source, at) })
	if err != nil && !q.isAsked || errors.Is(err, catalog.ErrMomentMissing) {
		return fault.New(nil, "%v", local).Because(err).Remedy("%s", fault.Advice(local))
	}
	return err
}

// momentInFile returns the moment of --at for a Data.fs.
func (q *inquiry) momentInFile(ctx context.Context) (at catalog.Moment, err error) {
	v, err := q.c.ReadMoment(ctx, q.At, q.progress.Out)
	switch {
	case err != nil || v.Latest && !v.Before:
		return at, err
	case !v.HasTIDs():
		return at, fault.New(fault.Usage, "%s: --at %q needs a repository", q.c.Command, q.At).
			Remedy("with --data, give a tid or a time")
	}
	return catalog.MomentOf(v), nil
}

// blobsOfData returns the blob directory of --data by the configuration, or else by the usual layouts; "" if there is
// none. A wrong one does no harm: a blob's name has its oid and its tid.
func (q *inquiry) blobsOfData(ctx context.Context) string {
	data := strings.TrimSuffix(q.c.Data, ".old")
	if saved := timeline.SavedAt(q.c.Data); saved != nil {
		data = saved.Data
		if st, _, _ := node.ReadState(ctx, data); st.Blobs != nil {
			return st.Blobs.Directory
		}
	}
	all, _ := q.c.DB.Site.Databases()
	for _, s := range all {
		if site.IsSamePath(s.Data, data) {
			return s.Blobs
		}
	}
	for _, usual := range []string{"../blobstorage", "blobstorage", "blobs"} {
		if dir := filepath.Join(filepath.Dir(q.c.Data), usual); app.IsDirectory(dir) {
			return dir
		}
	}
	return ""
}
