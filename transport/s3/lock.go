package s3

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/units"
)

const (
	day     = 24 * time.Hour
	maxLock = 3660 * day // ten years; nobody can undo a mistyped unit

	// lockProbeName is the object on which ProveLock tries the locks.
	lockProbeName = "zodbrepl.locked"

	mayGetLockConfiguration = "s3:GetBucketObjectLockConfiguration"
	mayGetRetention         = "s3:GetObjectRetention"
	mayPutRetention         = "s3:PutObjectRetention"
)

// Lock is the value of lock= in a URL: how long a recovery point is protected. 0 sets no locks.
type Lock time.Duration

// Days returns the length, which has whole days.
func (l Lock) Days() int { return int(time.Duration(l) / day) }

// Renewal returns the age at which the lock of an object that is still needed must be extended.
func (l Lock) Renewal() time.Duration { return min(time.Duration(l)/5, 7*day) }

// Grace returns how long after Renewal a lock still lasts for the promised length.
func (l Lock) Grace() time.Duration { return (l.Renewal() / 7).Truncate(time.Second) }

func parseLock(text string) (Lock, error) {
	if units.SpellDuration(text) != "" {
		return 0, fault.New(nil, "in lock=%s, m may mean minutes or months", text).
			Remedy("write days, or mo for months")
	}
	d, err := units.ParseDuration(text)
	if err != nil || d < day || d > maxLock || d%day != 0 {
		return 0, fault.New(nil, "lock must be a whole number of days from 1d to 10y").
			Remedy("write a length such as lock=35d; nobody can shorten a lock afterwards")
	}
	return Lock(d), nil
}

// Lock returns the option of the URL.
func (b *Bucket) Lock() Lock { return b.at.lock }

// LockLength is Lock as a duration.
func (b *Bucket) LockLength() time.Duration { return time.Duration(b.at.lock) }

// LockLeft returns how long a file stays locked in compliance mode, by the clock of the store; 0: it is not locked.
// The error is fs.ErrNotExist for a missing file.
func (b *Bucket) LockLeft(ctx context.Context, name string) (time.Duration, error) {
	until, err := b.lockedUntil(ctx, name)
	if failureIn(err).is(noSuchKey, "MethodNotAllowed") { // the latter for a delete marker
		return 0, backend.NotExist(b, "read the lock of", name)
	} else if err != nil {
		return 0, err
	}
	now, err := b.now()
	return max(until.Sub(now), 0), err
}

// needsLock reports whether a recovery may need a file. An unknown name does.
func needsLock(name string) bool {
	switch top, _, _ := strings.Cut(name, "/"); strings.TrimSuffix(top, generationsExt) {
	case "standby", "readers", "findings", "drills", "hints", "zodbrepl.news", "zodbrepl.site":
		return false
	}
	return path.Ext(name) != ".probe"
}

// lockEnd returns the end of a lock that is set now.
func (b *Bucket) lockEnd() (time.Time, error) {
	now, err := b.now()
	return now.Add(time.Duration(b.at.lock) + b.at.lock.Renewal() + b.at.lock.Grace()), err
}

// mayWrite refuses a view of the past, and a write whose lock cannot be dated.
func (b *Bucket) mayWrite(ctx context.Context) error {
	if err := b.refusePast(); err != nil || b.at.lock == 0 {
		return err
	}
	if _, err := b.check(ctx); err != nil {
		return err
	}
	_, err := b.now()
	return err
}

func (b *Bucket) addLock(in *s3.PutObjectInput, name string) {
	if b.at.lock != 0 && needsLock(name) {
		until, _ := b.lockEnd() // see mayWrite
		in.ObjectLockMode, in.ObjectLockRetainUntilDate = types.ObjectLockModeCompliance, &until
	}
}

// warnIfUnlocked warns, once, if a repair without lock= has stored a file in a repository that has locks.
func (b *Bucket) warnIfUnlocked(ctx context.Context, name string) {
	if b.at.lock != 0 || !needsLock(name) || b.lockAsked.Swap(true) {
		return
	}
	if _, err := b.Facts(ctx, lockProbeName); err == nil {
		b.options.Log.Warn("a file was stored without object lock, because the URL has no lock=", "target", b,
			"file", name, "next", "add lock= to the URL; the master locks the needed files when its daily audit "+
				"finds one unlocked, or when it next extends the locks")
	}
}

// noteReuse records that the store has a blob, which is then not sent. A recent one is that of a live backup, and has
// its lock, unless it was sent in parts by a run that died before confirmLock.
func (b *Bucket) noteReuse(d *download) {
	now, err := b.now()
	inParts := d.size > wholeBlob || strings.Contains(d.etag, "-")
	if strings.HasPrefix(d.name, "blobs/") && (err != nil || now.Sub(d.written) > time.Hour || inParts) {
		b.reused.Store(true)
	}
}

// Activity describes the use of a Bucket so far, by the store's clock.
type Activity struct {
	Began, Now time.Time
	Reused     bool // a write was completed with an earlier upload or blob, which keeps the lock that it had
}

// Activity sends no request, and needs an earlier answer.
func (b *Bucket) Activity() (Activity, error) {
	now, err := b.now()
	if err != nil {
		return Activity{}, err
	}
	return Activity{b.clock.first.Load().there, now, b.reused.Load()}, nil
}

// ProveLock verifies that the store sets and extends locks, and then extends that of the marker. It must precede
// ExtendLock: a store that does not know that request may take it for a new content of the object.
func (b *Bucket) ProveLock(ctx context.Context) error {
	if err := b.proving.Acquire(ctx, 1); err != nil {
		return err
	}
	defer b.proving.Release(1)
	if b.lockProven.Load() {
		return nil
	}
	err := b.requireObjectLock(ctx)
	if err == nil {
		err = b.beginWrite(ctx, true)
	}
	if err == nil {
		err = b.probeLockAndTimes(ctx)
	}
	if err == nil {
		err = b.ExtendLock(ctx, markerName)
	}
	b.lockProven.Store(err == nil)
	return err
}

func (b *Bucket) requireObjectLock(ctx context.Context) error {
	out, err := call(ctx, b.request(mayGetLockConfiguration, ""), (*client).GetObjectLockConfiguration,
		&s3.GetObjectLockConfigurationInput{Bucket: &b.at.bucket})
	enabled := err == nil && out.ObjectLockConfiguration != nil &&
		out.ObjectLockConfiguration.ObjectLockEnabled == types.ObjectLockEnabledEnabled
	if f := failureIn(err); err == nil && !enabled || f.hasNoLock() || f.status == http.StatusNotImplemented {
		return cannotLock(b, "the bucket does not have object lock enabled")
	}
	return err
}

func (f *failure) hasNoLock() bool {
	return f.is("ObjectLockConfigurationNotFoundError", "NoSuchObjectLockConfiguration")
}

func cannotLock(b fmt.Stringer, why string) error {
	return fault.New(errors.ErrUnsupported, "%s cannot lock objects: %s", b, why).Keeping(unchanged).
		Remedy("use a bucket with object lock\nor remove lock= from the URL, and rely on versions and the policy")
}

func (b *Bucket) probeLock(ctx context.Context) error {
	until, err := b.lockEnd()
	if err != nil {
		return err
	}
	probe, err := b.replaceFile(ctx, lockProbeName, inMemory([]byte("zodbrepl tests object lock here.\n")))
	if err != nil {
		return err
	}
	switch has, err := b.lockedUntil(ctx, probe); {
	case err != nil:
		return err
	case has.Before(until.Add(-time.Minute)): // the servers of a store differ in their clocks
		return cannotLock(b, "the store ignores the lock of a new object")
	}
	until = until.Add(10 * time.Minute)
	if err := b.lockUntil(ctx, probe, until); err != nil {
		return err
	}
	has, err := b.lockedUntil(ctx, probe)
	if err == nil && has.Before(until) {
		return cannotLock(b, "the store ignores the extension of a lock")
	}
	return err
}

// ExtendLock locks the current version of a file as if it were written now. A longer lock stays. The error is
// fs.ErrNotExist for a missing file.
func (b *Bucket) ExtendLock(ctx context.Context, name string) error {
	until, err := b.lockEnd()
	if err = errors.Join(err, b.checkName(name)); err != nil {
		return err
	}
	return b.lockUntil(ctx, name, until)
}

func (b *Bucket) lockUntil(ctx context.Context, name string, until time.Time) error {
	retention := &types.ObjectLockRetention{Mode: types.ObjectLockRetentionModeCompliance, RetainUntilDate: &until}
	in := &s3.PutObjectRetentionInput{Bucket: &b.at.bucket, Key: new(b.at.key(name)), Retention: retention}
	err := b.uplink.carry(ctx, name, 0, func(t *transfer) error {
		return b.request(mayPutRetention, name).do(ctx, func(c *client) error {
			_, err := c.PutObjectRetention(ctx, in, withMD5, t.option)
			return err
		})
	})
	switch f := failureIn(err); {
	case f.is(noSuchKey, "MethodNotAllowed"): // the latter for a delete marker
		return backend.NotExist(b, "lock", name)
	case f.denied() || f.status == http.StatusBadRequest: // also the answer to an attempt to shorten a lock
		if has, failed := b.lockedUntil(ctx, name); failed == nil && !has.Before(until) {
			return nil
		}
	}
	return err
}

// lockedUntil returns the end of a lock in compliance mode, or the zero time.
func (b *Bucket) lockedUntil(ctx context.Context, name string) (until time.Time, err error) {
	out, err := call(ctx, b.request(mayGetRetention, name), (*client).GetObjectRetention,
		&s3.GetObjectRetentionInput{Bucket: &b.at.bucket, Key: new(b.at.key(name))})
	if err == nil && out.Retention != nil && out.Retention.Mode == types.ObjectLockRetentionModeCompliance {
		until = aws.ToTime(out.Retention.RetainUntilDate)
	}
	if failureIn(err).hasNoLock() {
		err = nil
	}
	return until, err
}
