package s3

import (
	"context"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"zodbrepl/incremental/backend"
)

// confirmSSE warns once of a store that accepts a request for server-side encryption, and ignores it.
func (b *Bucket) confirmSSE(out *s3.PutObjectOutput) {
	if asked, _ := b.at.sse.headers(); asked != "" && out.ServerSideEncryption != asked && !b.sseDoubted.Swap(true) {
		b.options.Log.Warn("the store does not confirm the server-side encryption", "target", b,
			"next", "enable it in the store, or remove sse= from the URL; key= encrypts in any store")
	}
}

// confirmLock reads back the lock of a multipart upload, and sets it if the store has dropped it, as Ceph 16 does.
// After a crash before that, the next shipment finds the object, and locks it as one that it reuses.
func (b *Bucket) confirmLock(ctx context.Context, name string) error {
	if b.at.lock == 0 || !needsLock(name) {
		return nil
	}
	left, err := b.LockLeft(ctx, name)
	if failureIn(err).denied() {
		b.options.Log.Warn("the lock of a file that was sent in parts cannot be verified", "target", b, "file", name,
			"next", "allow the account "+mayGetRetention)
		return nil
	}
	if err != nil || left >= b.LockLength() {
		return err
	}
	if err := b.ProveLock(ctx); err != nil {
		return err
	}
	if err := b.ExtendLock(ctx, name); err != nil {
		return err
	}
	if left, err = b.LockLeft(ctx, name); err == nil && left < b.LockLength() {
		return cannotLock(b, "the store ignores the lock of "+backend.PathOf(b, name)+", which was sent in parts")
	}
	return err
}

// probeLockAndTimes is probeLock, and warns if an extension changes the time of a version, by which as-of= selects.
// Times have whole seconds, so that shows only on the probe of an earlier run. A listing may show it only after the
// probe is replaced. Such a store is not refused: its locks still keep the data.
func (b *Bucket) probeLockAndTimes(ctx context.Context) error {
	probe, err := b.objectOf(ctx, lockProbeName)
	if err != nil {
		return err
	}
	before, unknown := b.stat(ctx, probe)
	if before == nil {
		b.logUnknownTimes(unknown)
		return b.probeLock(ctx)
	}
	listed := b.probeTimes(ctx, probe)
	b.logUnknownTimes(b.ExtendLock(ctx, probe))
	after, unknown := b.stat(ctx, probe)
	b.logUnknownTimes(unknown)
	if err := b.probeLock(ctx); err != nil {
		return err
	}
	now, err := b.now()
	redates := after != nil && after.versionID == before.versionID &&
		b.creationOf(after.versionID, after.written, now).
			After(b.creationOf(before.versionID, before.written, now))
	if len(listed) > 0 {
		for id, written := range b.probeTimes(ctx, probe) {
			was, ok := listed[id]
			redates = redates || ok && written.Sub(was) >= time.Second
		}
	}
	if redates {
		b.options.Log.Warn("this store changes the time of a version when its lock is extended, so as-of= cannot "+
			"read the bucket as it was before the last extension, which may be an intruder's", "target", b,
			"next", "upgrade the store, or ship to another one as well; the locked versions are kept, and the "+
				"tools of the store can fetch them")
	}
	return err
}

// probeTimes returns the times of the newest versions of the probe, by their ids, as a view of the past sees them.
func (b *Bucket) probeTimes(ctx context.Context, probe string) map[string]time.Time {
	_, all, err := b.versionsPage(ctx, "", &s3.ListObjectVersionsInput{Bucket: &b.at.bucket,
		Prefix: new(b.at.key(probe)), Delimiter: new("/"), MaxKeys: new(int32(shortPage))})
	if err != nil {
		b.logUnknownTimes(err)
		return nil
	}
	now, _ := b.now() // see mayWrite
	times := map[string]time.Time{}
	for _, v := range all {
		times[v.id] = b.creationOf(v.id, v.written, now)
	}
	return times
}

// logUnknownTimes takes an error that must not keep the locks from being extended. err may be nil.
func (b *Bucket) logUnknownTimes(err error) {
	if err != nil {
		b.options.Log.Info("the times of versions were not fully verified", "target", b, "err", err)
	}
}
