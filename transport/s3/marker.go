package s3

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"path"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// Format is that of the marker, and so of the layout of a bucket.
const Format = 1

const (
	markerName = "zodbrepl.bucket"
	probeName  = "zodbrepl.probe"

	// recheck is how long the repository is believed to exist before its marker is read again.
	recheck = time.Minute
)

// marker is the object that stands for the directory of a repository.
type marker struct {
	Format  int  `json:"format"`
	Archive bool `json:"archive,omitempty"`
}

// knowledge is what this process has learned about the prefix.
type knowledge struct {
	at      time.Time
	exists  bool   // false: the prefix is unused, and this place may begin it
	checked bool   // the marker was asked for
	marker  marker // zero if there is none
}

func (k *knowledge) fresh() bool { return k != nil && time.Since(k.at) < recheck }

// found records a successful read. Only the first one counts: a later one may be of a file that this process wrote
// after the repository had vanished.
func (b *Bucket) found() {
	if k := b.known.Load(); k == nil || !k.exists {
		b.known.CompareAndSwap(k, &knowledge{at: time.Now(), exists: true})
	}
}

// doubt makes the next operation check that the repository still exists.
func (b *Bucket) doubt() {
	if k := b.known.Load(); k != nil && k.exists {
		b.known.CompareAndSwap(k, &knowledge{exists: true})
	}
}

// mustExist returns nil if the absence of an object can be believed.
func (b *Bucket) mustExist(ctx context.Context) error {
	if b.known.Load().fresh() {
		return nil
	}
	_, err := b.check(ctx)
	return err
}

// missing returns the error for a name that the store does not have.
func (b *Bucket) missing(ctx context.Context, op, name string) error {
	if err := b.mustExist(ctx); err != nil {
		return err
	}
	return backend.NotExist(b, op, name)
}

// check reads the marker, unless that was done recently. It refuses a prefix that this place cannot use.
func (b *Bucket) check(ctx context.Context) (*knowledge, error) {
	if k := b.known.Load(); k.fresh() && k.checked {
		return k, ctx.Err()
	}
	return b.oneCheck(ctx, "read", func(before *knowledge) (k *knowledge, err error) {
		if before.fresh() && before.checked {
			return before, nil
		}
		k = &knowledge{at: time.Now(), checked: true}
		if k.marker, err = b.readMarker(ctx); err != nil {
			return nil, err
		}
		if k.exists = k.marker.Format != 0; !k.exists { // another program may have copied a repository here
			if k.exists, err = b.hasLog(ctx); err != nil {
				return nil, err
			}
		}
		switch {
		case k.exists:
		case b.isPast():
			return nil, b.notYet()
		case before != nil && before.exists && (before.checked || !before.fresh()):
			return nil, fault.New(fault.Absent, "%s does not exist any more: its marker and its log have vanished", b).
				Keeping("nothing was created").Remedy("find out who removed the objects, and restore them\n" +
				"to begin a new repository there, start this command again")
		case !b.options.MayBegin:
			return nil, b.noRepository(ctx)
		}
		return k, nil
	})
}

// failedCheck is the latest failure of oneCheck.
type failedCheck struct {
	what string
	at   time.Time
	err  error
}

// oneCheck updates the knowledge, one caller at a time. Callers that have waited for the same work share its failure:
// otherwise each file of a batch would wait for a timeout of its own.
func (b *Bucket) oneCheck(ctx context.Context, what string,
	learn func(*knowledge) (*knowledge, error)) (*knowledge, error) {
	asked := time.Now()
	if err := b.checking.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer b.checking.Release(1)
	if b.failed.what == what && b.failed.at.After(asked) {
		return nil, b.failed.err
	}
	k, err := learn(b.known.Load())
	if err == nil {
		b.known.Store(k)
	} else if ctx.Err() == nil {
		b.failed = failedCheck{what, time.Now(), err}
	}
	return k, err
}

// readMarker returns the zero marker if there is none.
func (b *Bucket) readMarker(ctx context.Context) (m marker, err error) {
	d, err := b.download(ctx, markerName, 0, toEnd)
	if d == nil {
		return m, err
	}
	defer d.Close()
	path := backend.PathOf(b, markerName)
	text, err := streams.ReadSmall(d, path, backend.MaxCreate)
	if err != nil {
		return m, err
	}
	err = json.Unmarshal(text, &m)
	switch {
	case m.Format > Format:
		return m, fault.Later(nil, path+": a marker", m.Format, Format)
	case err != nil || m.Format < 1:
		return m, fault.New(fault.Corrupt, "%s is not a valid marker", path).Keeping(unchanged).
			Remedy("find out who changed the object, then remove it: the next shipment writes it again")
	}
	return m, nil
}

// MendMarker writes the marker of a repository anew if it is damaged or cannot be read in its storage class, and then
// returns its name.
func (b *Bucket) MendMarker(ctx context.Context) (name string, _ error) {
	_, damage := b.check(ctx)
	if !errors.Is(damage, fault.Corrupt) && !errors.Is(damage, backend.ErrFrozen) || b.isPast() {
		return "", damage
	}
	if has, err := b.hasLog(ctx); !has || errors.Is(damage, fault.LaterFormat) {
		return "", cmp.Or(err, damage)
	}
	return markerName, b.overwrite(ctx, markerName, marker{Format, b.at.archive}.content())
}

// noRepository returns the error for a prefix with neither a marker nor a log.
func (b *Bucket) noRepository(ctx context.Context) error {
	var data string
	seen := 0
	_ = b.listPart(ctx, dirlimit.Part{}, 0, func(e *entry) bool { // it only improves the message
		if _, err := time.Parse("2006-01-02-15-04-05"+path.Ext(e.name), e.name); err == nil && isBulk(e.name) {
			data = e.name
		}
		seen++
		return data == "" && seen < fullPage
	})
	if data != "" {
		return fault.New(fault.Absent, "%s has backup files such as %s, but no log: files of repozo cannot be read "+
			"in a bucket", b, data).Keeping("nothing was created").
			Remedy("if they are repozo's, download them into a directory, and give that as the repository\n" +
				"if the log was deleted from a versioned bucket, add as-of=TIME to the URL")
	}
	return fault.New(fault.Absent, "%s does not exist: the bucket has no repository under the prefix %q",
		b, b.at.prefix).Keeping("nothing was created").
		Remedy("check the prefix\nif the repository is new, ship to it from the master first\n" +
			"if its objects were deleted from a versioned bucket, add as-of=TIME to the URL")
}

func (m marker) content() *payload {
	text, _ := json.Marshal(m) // it cannot fail
	return inMemory(append(text, '\n'))
}

// beginWrite must precede each write. It gives an unused prefix its marker. An exclusive write also needs the marker
// and the URL to agree on whether this is an archive.
func (b *Bucket) beginWrite(ctx context.Context, exclusive bool) error {
	if err := b.mayWrite(ctx); err != nil {
		return err
	}
	marked := func(k *knowledge) bool {
		return k.exists && !exclusive || k.marker.Format != 0 && (k.marker.Archive || !b.at.archive)
	}
	k, err := b.check(ctx)
	if err == nil && !marked(k) {
		k, err = b.oneCheck(ctx, "write", func(k *knowledge) (*knowledge, error) {
			if marked(k) {
				return k, nil
			}
			m, err := b.writeMarker(ctx)
			return &knowledge{at: time.Now(), exists: true, checked: true, marker: m}, err
		})
	}
	if err == nil && exclusive && k.marker.Archive && !b.at.archive {
		return backend.Creation{Place: b}.NotExclusive("its marker says that it is an archive", useArchive)
	}
	return err
}

// writeMarker returns the marker that the prefix has afterwards. That of an archive replaces another one, since a
// person chooses archive=yes after a failed probe, which has left a marker.
func (b *Bucket) writeMarker(ctx context.Context) (marker, error) {
	m := marker{Format: Format, Archive: b.at.archive}
	content := m.content()
	if !m.Archive {
		err := b.create(ctx, markerName, content)
		if errors.Is(err, backend.ErrExists) {
			return b.readMarker(ctx)
		}
		if !errors.Is(err, errHidden) {
			return m, err
		}
	}
	return m, b.overwrite(ctx, markerName, content)
}
