package repository

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"sync"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/nodename"
)

// A lease is a file and no lock, because the reader and the prune may be on different hosts.
const (
	leaseAfter = 5 * time.Second // most reads end sooner, and write nothing; little is lost if one of them fails
	leaseRenew = time.Hour
	leaseRetry = 5 * time.Minute
	leaseLasts = 24 * time.Hour // the clocks of two hosts may differ by less than a day

	// A repository that does not take writes must not hold up a recovery.
	leaseWriteLimit  = 30 * time.Second
	leaseRemoveLimit = 5 * time.Second

	maxLease = 4 << 10
)

// Lease asks retention to keep the chain of some increments while they are read: it is the file
// readers/<stamp>.<id>. It is no guarantee. The reader may have no right to write, and a prune may have decided
// already. Then Explain says what has happened. A reader that is killed leaves its file, which expires.
type Lease struct {
	src  backend.Source
	incs []Increment
	name string

	mu    sync.Mutex // guards the rest, and is held during a write
	timer *time.Timer
	tried bool  // the file may exist
	err   error // of the last write
	ended bool
}

// NewLease returns a lease on the chain of incs, the first of which is a stored increment. It does no I/O: the file is
// written after a few seconds, or by Renew, if src is a backend.Place. The caller must call Release.
func NewLease(ctx context.Context, src backend.Source, incs ...Increment) *Lease {
	var id [8]byte
	rand.Read(id[:])
	l := &Lease{src: src, incs: incs, name: fmt.Sprintf("%s/%s.%x", layout.ReadersDir, incs[0].Stamp, id)}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.timer = time.AfterFunc(leaseAfter, func() { l.Renew(context.WithoutCancel(ctx)) })
	return l
}

// Renew writes the file now, and again from time to time. A failure is kept for Explain.
func (l *Lease) Renew(ctx context.Context) {
	l.mu.Lock()
	defer l.mu.Unlock()
	p, writes := l.src.(backend.Place)
	if l.ended || !writes {
		return
	}
	ctx, cancel := clock.Within(ctx, leaseWriteLimit)
	defer cancel()
	host, _ := nodename.Get(ctx) // it is for people
	now := clock.Now(ctx)
	content, err := json.Marshal(Reader{Host: host, Renewed: now.UTC().Truncate(time.Second)})
	if err == nil {
		err = backend.WriteFile(ctx, p, l.name, append(content, '\n'))
	}
	if l.tried, l.err = true, err; err != nil {
		l.timer.Reset(leaseRetry)
	} else {
		l.timer.Reset(leaseRenew)
	}
}

// Release ends the lease, also after the reader's context has. A file that cannot be removed expires. l may be nil.
func (l *Lease) Release() {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.timer.Stop()
	if l.tried && !l.ended {
		ctx, cancel := clock.Within(context.Background(), leaseRemoveLimit)
		defer cancel()
		_ = l.src.(backend.Place).Remove(ctx, l.name)
	}
	l.ended = true
}

// ErrPruned is a kind of the error of a reader whose chain retention has removed. That is no damage.
var ErrPruned = errors.New("removed by retention")

// Explain returns err, the result of reading the increments, unless it is about a missing file and retention has
// removed them. Then it returns an error that says so, of the kinds ErrPruned and fault.Gap. l may be nil.
func (l *Lease) Explain(ctx context.Context, err error) error {
	if l == nil || !mayBeOfPrune(err) || errors.Is(err, ErrPruned) || !anyPruned(ctx, l.src, l.incs) {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	what := fmt.Sprintf("%s: prune or repozo -k removed the chain of %s while it was being read", l.src,
		l.incs[0].File)
	next := fault.Stepf("for the newest recovery point, run the command again\n"+
		"if a target or another copy still has that chain, read it from there\n"+
		"to see the chains that remain: %s", fault.Run("list", "-r", l.src))
	if l.err != nil {
		what += fmt.Sprintf("; this run could not protect the chain (%v)", l.err)
		next = fault.Stepf("%s\nto prevent this, give this account write permission for %s, or pause pruning "+
			"while it reads", next, fault.Path(l.src, layout.ReadersDir))
	}
	return fault.New(errors.Join(ErrPruned, fault.Gap), "%s", what).Keeping("%s", fault.Kept(err)).Remedy("%s", next)
}

// PrunedUnder reports whether the error of reading r may be due to retention, which has removed increments since r was
// opened. If the repository is opened and read again, the result is about what remains.
func (r *Repository) PrunedUnder(ctx context.Context, err error) bool {
	if r == nil || !mayBeOfPrune(err) {
		return false
	}
	return r.past != nil && anyPruned(ctx, r.src, r.past.Increments) || anyPruned(ctx, r.src, r.files)
}

func mayBeOfPrune(err error) bool {
	return fault.IsUnusable(err) || errors.Is(err, fs.ErrNotExist)
}

// anyPruned reports whether it is known that retention has removed one of the increments: pruned/ names its entry, or,
// without an entry, both its file and its line in the .dat are gone. A file that is only lost keeps its line.
func anyPruned(ctx context.Context, src backend.Source, incs []Increment) bool {
	now, err := listPacked(ctx, src)
	if err != nil {
		return false
	}
	listing, err := ReadLog(src).Listing(ctx)
	if err != nil {
		return false
	}
	var full, read Stamp
	var lines Dat // of read
	for _, inc := range incs {
		if inc.Kind == history.Full {
			full = inc.Stamp
		}
		switch {
		case inc.Entry != nil:
			if listing.Removed(inc.Entry.Name) {
				return true
			}
		case inc.Stamp != "" && !now.Has(inc.File): // a journal has no stamp
			if read != full {
				lines, err = ReadDat(ctx, src, full)
				read = full
			}
			if !now.Has(DatName(full)) || err == nil && !lines.Lists(inc.File) {
				return true
			}
		}
	}
	return false
}

// Reader is the file of a Lease.
type Reader struct {
	File    string    `json:"-"` // its name in the repository
	Stamp   Stamp     `json:"-"` // of an increment of the chain that is read
	Host    string    `json:"host"`
	Renewed time.Time `json:"renewed_at"`
}

// Expired reports whether the reader has died. A time far ahead counts as that too, or a clock that was wrong once
// would retain the chain for years.
func (r Reader) Expired(ctx context.Context) bool {
	return clock.Now(ctx).Sub(r.Renewed).Abs() > leaseLasts
}

// ReadReaders returns the leases in the repository, or with dir in one of its quarantine directories. One that cannot
// be read, as that of another account, has no Host, and the time of its file.
func ReadReaders(ctx context.Context, src backend.Source, dir string) (readers []Reader, err error) {
	dir = path.Join(dir, layout.ReadersDir)
	entries, err := dirlimit.ListIfAny(ctx, src, dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		r := Reader{File: dir + "/" + e.Name(), Stamp: StampOf(e.Name())}
		if r.Stamp == "" {
			continue
		}
		if b, err := backend.ReadSmall(ctx, src, r.File, maxLease); err != nil || json.Unmarshal(b, &r) != nil ||
			r.Renewed.IsZero() {
			fi, err := e.Info()
			if errors.Is(err, fs.ErrNotExist) { // released, or renamed into place
				continue
			}
			if err != nil {
				return nil, err
			}
			r.Renewed = fi.ModTime()
		}
		r.Host = history.Printable(r.Host)
		readers = append(readers, r)
	}
	return readers, ctx.Err()
}
