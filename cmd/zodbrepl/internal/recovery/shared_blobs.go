package recovery

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/node"
)

// keepsBlobs returns restore.RecoverOptions.KeepsBlobs for a blob directory. In doubt the blobs stay: that costs only
// space, whereas a running server fails without them.
func (o Options) keepsBlobs(dir string) func(context.Context, backend.Source) bool {
	return func(ctx context.Context, source backend.Source) bool {
		const kept = "the blobs that the output no longer uses were not moved away: another Data.fs may need them"
		other, err := o.otherUserOf(ctx, dir, source)
		if err != nil {
			o.Log.Warn(kept, "directory", dir, "err", err)
		} else if other != "" {
			o.Log.Warn(kept, "directory", dir, "data", other, "next", "if that Data.fs uses this directory, recover "+
				"again with an empty one as --blobs: a pack of either would remove blobs of the other")
		}
		return err != nil || other != ""
	}
}

// otherUserOf returns a Data.fs on this host, other than the output, that may use a blob directory; "": there is none.
// One whose directory is not known counts, unless dir is known to be that of the output.
func (o Options) otherUserOf(ctx context.Context, dir string, source backend.Source) (string, error) {
	backedUp := o.DB
	backedUp.Data = ""
	backedUp.Blobs = ""
	known := append(slices.Clone(o.configured()), backedUp.Known(app.AdviceLimit).Settings)
	paths, unread := dataPaths(ctx, source)
	for _, s := range known {
		if s.Blobs != "" {
			paths = append(paths, s.Data)
		}
	}
	uses := func(dirs []string) bool {
		return slices.ContainsFunc(dirs, func(d string) bool { return site.IsSamePath(d, dir) })
	}
	return timeout.Get(ctx, timeout.Limit{Where: timeout.Path(dir), After: app.ShortPatience}, func() (string, error) {
		isOwn := uses(blobDirectoriesOf(ctx, o.Output, known))
		for _, data := range paths {
			if _, err := os.Stat(data); errors.Is(err, fs.ErrNotExist) || site.IsSamePath(data, o.Output) {
				continue
			}
			if dirs := blobDirectoriesOf(ctx, data, known); uses(dirs) || len(dirs) == 0 && !isOwn {
				return data, nil
			}
		}
		if isOwn {
			return "", nil
		}
		return "", unread
	}, nil)
}

// dataPaths returns the Data.fs of each master and standby of a repository, whatever its host, which may be renamed.
func dataPaths(ctx context.Context, source backend.Source) (paths []string, _ error) {
	sight := repository.ReadLog(source).Sight(ctx, history.Line{}, history.Hint{})
	for _, e := range sight.Epochs {
		paths = append(paths, e.Path)
	}
	statuses, problems, err := repository.ReadStandbyStatuses(ctx, source)
	for _, s := range statuses {
		paths = append(paths, s.Data)
	}
	if len(problems) > 0 {
		err = problems[0]
	}
	return paths, cmp.Or(sight.Err, err)
}

// blobDirectoriesOf returns what the settings, the last backup and the standby's state name for a Data.fs.
func blobDirectoriesOf(ctx context.Context, data string, known []site.Settings) []string {
	dirs := []string{auditstate.Used{Data: data}.BlobDirectory(ctx)}
	if st, _, _ := node.ReadState(ctx, data); st.Blobs != nil { // without it the directory is unknown
		dirs = append(dirs, st.Blobs.Directory)
	}
	for _, s := range known {
		if site.IsSamePath(s.Data, data) {
			dirs = append(dirs, s.Blobs)
		}
	}
	return slices.DeleteFunc(dirs, func(dir string) bool { return dir == "" })
}
