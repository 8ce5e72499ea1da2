package s3

import (
	"context"
	"errors"
	"io/fs"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"golang.org/x/sync/semaphore"

	"zodbrepl/filestorage/moment"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/clock"
)

const (
	mayGetVersioning = "s3:GetBucketVersioning"
	mayGetVersion    = "s3:GetObjectVersion"
	mayListVersions  = "s3:ListBucketVersions"

	// maxIndexed bounds the names that a view remembers, at about 100 bytes each. Any other file costs a listing.
	maxIndexed     = 250_000
	listingsAtOnce = 8 // a page takes about a megabyte while it is parsed
)

// past is what a view with as-of= has learned. The past does not change, so nothing expires.
type past struct {
	checked  atomic.Bool
	indexes  sync.Map // directory -> *index
	existed  sync.Map // directory -> nil, if it had a file
	indexed  atomic.Int64
	indexing *semaphore.Weighted
}

// index has the versions of the files in a directory.
type index struct {
	filling *semaphore.Weighted
	isRead  bool
	isWhole bool
	lines   []string // name/id, sorted
}

// parseAsOf returns the last second that a time includes.
func parseAsOf(text string) (time.Time, error) {
	now := time.Now() // the store dates its versions, so the clock of a test does not count
	v, err := moment.ParseBound(text, now)
	if err != nil {
		return now, fault.New(nil, "as-of needs a time").Because(asText(err)).
			Remedy("write a time such as as-of=2026-03-01T10:30:00Z; in a URL, a space is %%20, and + is a plus sign")
	}
	last := v.End.Add(-1)
	if v.TID != 0 {
		v.Start, last = v.TID.Time(), v.TID.Time()
	}
	if v.Before {
		last = v.Start.Add(-time.Second)
	}
	if last.Unix() <= 0 {
		return now, errors.New("as-of must be after 1970")
	}
	return last.UTC().Truncate(time.Second), nil
}

func (b *Bucket) isPast() bool { return !b.at.asOf.IsZero() }

func (b *Bucket) refusePast() error {
	if !b.isPast() {
		return nil
	}
	return fault.New(fs.ErrPermission, "%s cannot be written: as-of= is a read-only view", b).Keeping(unchanged).
		Remedy("to change the bucket, remove as-of= from the URL")
}

func (b *Bucket) notYet() error {
	return fault.New(nil, "%s does not exist: the bucket had no repository under the prefix %q at that time", b,
		b.at.prefix).Keeping(unchanged).
		Remedy("check the prefix\ngive a time after the first shipment, whose versions the bucket still keeps\n" +
			"if the store changes the time of a version with its lock, give a time after the last extension")
}

// checkPast refuses a bucket without versions, and a time that has not passed. It returns the store's time.
func (b *Bucket) checkPast(ctx context.Context) (time.Time, error) {
	if b.past.checked.Load() {
		return b.now()
	}
	out, err := call(ctx, b.request(mayGetVersioning, ""), (*client).GetBucketVersioning,
		&s3.GetBucketVersioningInput{Bucket: &b.at.bucket})
	versioned := err == nil && out.Status != "" // a suspension keeps the earlier versions
	if err == nil && !versioned || failureIn(err).status == http.StatusNotImplemented {
		err = fault.New(fault.Usage, "%s: as-of= needs a bucket with versioning, and this one has none", b).
			Keeping(unchanged).Remedy("remove as-of= from the URL; --at selects an earlier recovery point")
	}
	if err != nil {
		return time.Time{}, err
	}
	now, err := b.now()
	if err != nil {
		return now, err
	}
	ahead := b.at.asOf.Add(time.Second).Sub(now)
	if ahead > 3*time.Second { // up to there, the rounding of both times may explain it
		return now, fault.New(fault.Usage, "%s: as-of= is in the future; the time of the store is %s", b,
			now.UTC().Format(time.RFC3339)).Keeping(unchanged).
			Remedy("give an earlier time; one without a zone is UTC, and a date means the end of that day")
	}
	if err = clock.Sleep(ctx, max(0, ahead)); err == nil {
		b.past.checked.Store(true)
	}
	return now, err
}

// versionOf returns the id of the version that a file had, or "" if there was no such file.
func (b *Bucket) versionOf(ctx context.Context, name string) (id string, err error) {
	dir, base := path.Split(name)
	dir = strings.TrimSuffix(dir, "/")
	x, err := b.indexOf(ctx, dir)
	if err != nil {
		return "", err
	}
	if i, _ := slices.BinarySearch(x.lines, base+"/"); i < len(x.lines) && strings.HasPrefix(x.lines[i], base+"/") {
		return x.lines[i][len(base)+1:], nil
	}
	if x.isWhole {
		return "", nil
	}
	err = b.scan(ctx, dir, base, shortPage, func(files []version, _ []string) (bool, error) {
		if i := slices.IndexFunc(files, func(v version) bool { return v.name == base }); i >= 0 {
			id = files[i].id
		}
		return id == "", nil
	})
	return id, err
}

// indexOf lists a directory once, as far as maxIndexed allows.
func (b *Bucket) indexOf(ctx context.Context, dir string) (*index, error) {
	stored, _ := b.past.indexes.LoadOrStore(dir, &index{filling: semaphore.NewWeighted(1)})
	x := stored.(*index)
	if err := x.filling.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer x.filling.Release(1)
	if x.isRead {
		return x, nil
	}
	if err := b.past.indexing.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer b.past.indexing.Release(1)
	var lines []string
	err := b.scan(ctx, dir, "", fullPage, func(files []version, _ []string) (bool, error) {
		if x.isWhole = b.past.indexed.Add(int64(len(files))) <= maxIndexed; x.isWhole {
			for _, v := range files {
				lines = append(lines, v.name+"/"+v.id)
			}
		}
		return x.isWhole, nil
	})
	if err != nil {
		b.past.indexed.Add(-int64(len(lines)))
		return nil, err
	}
	slices.Sort(lines)
	x.lines, x.isRead = lines, true
	return x, nil
}

// listPast is list for a view.
func (b *Bucket) listPast(ctx context.Context, dir string, yield func(*entry) bool) error {
	return b.scan(ctx, dir, "", fullPage, func(files []version, dirs []string) (bool, error) {
		for _, v := range files {
			if !yield(new(v.entry)) {
				return false, nil
			}
		}
		check := func(ctx context.Context, name string) error { return b.findFile(ctx, path.Join(dir, name)) }
		for name, err := range streams.Ahead(ctx, slices.Values(dirs), 2*listingsAtOnce, check) {
			if !errors.Is(err, fs.ErrNotExist) && (err != nil || !yield(&entry{name: name, dir: true})) {
				return false, err
			}
		}
		return true, ctx.Err()
	})
}

// findFile returns fs.ErrNotExist unless a directory had a file at any depth.
func (b *Bucket) findFile(ctx context.Context, dir string) error {
	_, found := b.past.existed.Load(dir)
	if found {
		return nil
	}
	err := b.scan(ctx, dir, "", shortPage, func(files []version, dirs []string) (bool, error) {
		for found = len(files) > 0; !found && len(dirs) > 0; dirs = dirs[1:] {
			err := b.findFile(ctx, path.Join(dir, dirs[0]))
			if found = err == nil; !found && !errors.Is(err, fs.ErrNotExist) {
				return false, err
			}
		}
		return !found, nil
	})
	if err == nil && !found {
		return fs.ErrNotExist
	}
	if found && b.past.indexed.Add(1) <= maxIndexed {
		b.past.existed.Store(dir, nil)
	}
	return err
}
