package s3

import (
	"context"
	"errors"
	"io/fs"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// version is a version of an object, or a delete marker.
type version struct {
	entry
	id              string
	latest, deleted bool
}

// replaces reports whether v is newer than a version of the same key that was listed before it. A listing has the
// newest first, but the delete markers apart from the others. Where that leaves the order open, the object exists.
func (v version) replaces(listed version) bool {
	return !listed.latest && (v.latest || v.written.After(listed.written))
}

// creationOf returns when a version was created. versitygw reports another time for old versions and delete markers,
// but its ids are ULIDs, which begin with the time in milliseconds. SeaweedFS reports the last change of the lock, but
// its ids begin with the nanoseconds, which later releases invert. A random id of another store may look the same.
func (b *Bucket) creationOf(id string, modified, now time.Time) time.Time {
	if len(id) == 32 && b.isSeaweedFS.Load() {
		ns, err := strconv.ParseInt(id[:16], 16, 64)
		if t := time.Unix(0, min(ns, math.MaxInt64-ns)); err == nil && t.Year() >= 2023 && t.Before(modified) {
			return t.Truncate(time.Second)
		}
	}
	const digits = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"
	if len(id) != 26 || strings.Trim(id, digits) != "" {
		return modified
	}
	var ms int64
	for _, digit := range id[:10] {
		ms = ms<<5 | int64(strings.IndexRune(digits, digit))
	}
	if t := time.UnixMilli(ms); t.Year() >= 2023 && t.Before(now.AddDate(1, 0, 0)) {
		return t
	}
	return modified
}

const (
	fullPage  = 1000
	shortPage = 16 // for a question that the first objects usually answer
)

// scan lists the versions of the names in dir that begin with stem. For each page it yields the files that existed at
// the time of the view, and the directories that existed at any time. It holds only one page in memory.
func (b *Bucket) scan(ctx context.Context, dir, stem string, firstPage int32,
	yield func(files []version, dirs []string) (more bool, err error)) error {
	now, err := b.checkPast(ctx)
	if err != nil {
		return err
	}
	prefix, end := b.at.key(strings.TrimPrefix(dir+"/", "/")), b.at.asOf.Add(time.Second)
	nameOf := func(key string) (string, bool) {
		name, ok := strings.CutPrefix(key, prefix)
		return strings.Clone(name), ok && name != "." && fs.ValidPath(name) && !strings.Contains(name, "/")
	}
	in := &s3.ListObjectVersionsInput{Bucket: &b.at.bucket, Prefix: new(prefix + stem), Delimiter: new("/"),
		MaxKeys: &firstPage}
	newest := map[string]version{} // by key
	for {
		page, all, err := b.versionsPage(ctx, dir, in)
		if err != nil {
			return err
		}
		last, isLastPage := "", !aws.ToBool(page.IsTruncated)
		for _, v := range all {
			last, v.written = max(last, v.name), b.creationOf(v.id, v.written, now)
			if listed, ok := newest[v.name]; v.written.Before(end) && (!ok || v.replaces(listed)) {
				newest[v.name] = v
			}
		}
		var files []version
		for key, v := range newest {
			if !isLastPage && (key >= last || key == aws.ToString(page.NextKeyMarker)) {
				continue // the next page may have more of its versions
			}
			delete(newest, key)
			if name, ok := nameOf(key); ok && !v.deleted {
				v.name = name
				files = append(files, v)
			}
		}
		var dirs []string
		for _, p := range page.CommonPrefixes {
			if name, ok := nameOf(strings.TrimSuffix(aws.ToString(p.Prefix), "/")); ok {
				dirs = append(dirs, name)
			}
		}
		if more, err := yield(files, dirs); err != nil || !more || isLastPage {
			return err
		}
		in.KeyMarker, in.VersionIdMarker, in.MaxKeys = page.NextKeyMarker, page.NextVersionIdMarker,
			new(int32(fullPage))
		if aws.ToString(in.VersionIdMarker) == "" {
			in.VersionIdMarker = nil
		}
	}
}

// versionsPage returns a page and its versions, whose names are whole keys.
func (b *Bucket) versionsPage(ctx context.Context, dir string, in *s3.ListObjectVersionsInput) (
	page *s3.ListObjectVersionsOutput, all []version, err error) {
	err = b.request(mayListVersions, dir).do(ctx, func(c *client) (err error) {
		if page, err = c.ListObjectVersions(ctx, in); err != nil {
			return err
		}
		key, id := aws.ToString(page.NextKeyMarker), aws.ToString(page.NextVersionIdMarker)
		stuck := key == "" || key == aws.ToString(in.KeyMarker) && id == aws.ToString(in.VersionIdMarker)
		valid := page.IsTruncated != nil && !(*page.IsTruncated && stuck)
		all = nil
		add := func(key, id *string, size *int64, written *time.Time, latest *bool, deleted bool) {
			valid = valid && written != nil && aws.ToString(id) != ""
			all = append(all, version{entry{name: aws.ToString(key), size: aws.ToInt64(size),
				written: aws.ToTime(written)},
				aws.ToString(id), aws.ToBool(latest), deleted})
		}
		for _, v := range page.Versions {
			add(v.Key, v.VersionId, v.Size, v.LastModified, v.IsLatest, false)
		}
		for _, v := range page.DeleteMarkers {
			add(v.Key, v.VersionId, nil, v.LastModified, v.IsLatest, true)
		}
		if !valid {
			return errors.New("the answer is no complete listing of versions")
		}
		return nil
	})
	return page, all, err
}
