package s3

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
)

const logDir = "log"

// List implements backend.Source. A directory exists as long as it has objects.
func (b *Bucket) List(ctx context.Context, dir string) ([]fs.DirEntry, error) {
	return b.ListAtLeast(ctx, dirlimit.Part{Dir: dir})
}

// ListAtLeast implements dirlimit.PartLister.
func (b *Bucket) ListAtLeast(ctx context.Context, part dirlimit.Part) ([]fs.DirEntry, error) {
	dir := part.Dir
	if err := b.checkName(dir); dir != "" && err != nil {
		return nil, err
	}
	if part.Files != nil {
		return findNames(ctx, b, dir, part.Files.Names)
	}
	var entries []fs.DirEntry
	// Other objects at the top may be those of any program, and seaweedfs lists directories that have been emptied.
	ours, others := false, 0
	err := b.listPart(ctx, part, 0, func(e *entry) bool {
		ours = ours || !e.dir && (dir != "" || e.name == markerName)
		isInternal := dir == "" && (e.name == markerName || e.name == probeName || e.name == lockProbeName) ||
			e.dir && strings.HasSuffix(e.name, generationsExt)
		if !isInternal {
			entries = append(entries, e)
		}
		if !dirlimit.IsOfHistory(e.name) {
			others++
		}
		return others <= backend.MaxNames && len(entries) <= dirlimit.MaxRemote
	})
	switch {
	case err != nil:
		return nil, err
	case len(entries) > dirlimit.MaxRemote:
		return nil, dirlimit.TooLong(backend.PathOf(b, dir))
	case others > backend.MaxNames:
		return nil, backend.TooManyNames(b, dir)
	case ours:
		b.found()
	case dir != "" && len(entries) == 0:
		return nil, b.missing(ctx, "list", dir)
	default:
		if dir == "" {
			b.doubt()
		}
		if err := b.mustExist(ctx); err != nil {
			return nil, err
		}
	}
	slices.SortStableFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	return slices.CompactFunc(entries, func(a, b fs.DirEntry) bool { return a.Name() == b.Name() }), nil
}

func (b *Bucket) hasLog(ctx context.Context) (has bool, err error) {
	err = b.listPart(ctx, dirlimit.Part{Dir: logDir}, 0, func(e *entry) bool { has = !e.dir; return !has })
	return has, err
}

// listPart sends every listing of objects, and yields the entries until yield returns false. Some may be outside the
// part. size is that of a page; 0: the store chooses it.
func (b *Bucket) listPart(ctx context.Context, part dirlimit.Part, size int32, yield func(*entry) bool) error {
	dir := part.Dir
	if b.isPast() {
		return b.listPast(ctx, dir, yield)
	}
	prefix := b.at.key(strings.TrimPrefix(dir+"/", "/"))
	in := &s3.ListObjectsV2Input{Bucket: &b.at.bucket, Prefix: new(prefix + part.Prefix), Delimiter: new("/")}
	if part.After != "" {
		in.StartAfter = new(prefix + part.After)
	}
	if size > 0 {
		in.MaxKeys = &size
	}
	add := func(key string, e entry) bool {
		name, ok := strings.CutPrefix(key, prefix)
		if !ok || name == "." || !fs.ValidPath(name) || strings.Contains(name, "/") { // such as a console's "folder"
			return true
		}
		e.name = strings.Clone(name)
		return yield(&e)
	}
	for {
		var page *s3.ListObjectsV2Output
		err := b.request(mayList, dir).do(ctx, func(c *client) (err error) {
			if page, err = c.ListObjectsV2(ctx, in); err != nil {
				return err
			}
			next := aws.ToString(page.NextContinuationToken)
			if page.IsTruncated == nil && page.Name == nil ||
				aws.ToBool(page.IsTruncated) && (next == "" || next == aws.ToString(in.ContinuationToken)) {
				return errors.New("the answer is no complete listing")
			}
			return nil
		})
		if err != nil {
			return err
		}
		for _, o := range page.Contents {
			if !add(aws.ToString(o.Key), entryOf(o)) {
				return nil
			}
		}
		for _, p := range page.CommonPrefixes {
			if !add(strings.TrimSuffix(aws.ToString(p.Prefix), "/"), entry{dir: true}) {
				return nil
			}
		}
		if !aws.ToBool(page.IsTruncated) {
			return nil
		}
		in.ContinuationToken = page.NextContinuationToken
	}
}

// entry is an object or a common prefix, as fs.DirEntry and fs.FileInfo.
type entry struct {
	name    string
	size    int64
	written time.Time
	dir     bool
	frozen  bool
}

// entryOf returns the entry of a listed object, without a name.
func entryOf(o types.Object) entry {
	return entry{size: aws.ToInt64(o.Size), written: aws.ToTime(o.LastModified),
		frozen: o.StorageClass == "GLACIER" || o.StorageClass == "DEEP_ARCHIVE"}
}

func (e *entry) Name() string               { return e.name }
func (e *entry) Size() int64                { return e.size }
func (e *entry) ModTime() time.Time         { return e.written }
func (e *entry) IsDir() bool                { return e.dir }
func (e *entry) Type() fs.FileMode          { return e.Mode().Type() }
func (e *entry) Info() (fs.FileInfo, error) { return e, nil }

func (e *entry) Mode() fs.FileMode {
	if e.dir {
		return fs.ModeDir | 0o750
	}
	return backend.FileMode
}

func (e *entry) Sys() any {
	if e.frozen {
		return backend.ErrFrozen
	}
	return nil
}
