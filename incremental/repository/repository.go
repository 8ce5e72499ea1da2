package repository

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"sort"
	"strings"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/clock"
)

// Repository is a repository that is read as a whole: its files were listed by Open, its log is read on first use.
// Commands that only need what is new use the log alone.
type Repository struct {
	// Jobs is the number of pieces of an increment that are decoded in parallel; 0 means the number of cores.
	Jobs int

	src   backend.Source
	log   *history.Log
	names []string        // of all files, sorted
	files []Increment     // the stored increments as their names tell them, by stamp
	fulls []int           // indexes in files
	odd   map[string]bool // those that are directories, links or the like

	storedFulls listing // for their sizes
	isPart      bool    // see Alone

	quarantined []string // directories: see QuarantineDir
	begun       *Past    // what the listing of the log and its newest entries tell; nil until begin
	past        *Past    // nil until the log was read

	abridged []ends            // oldest first
	listing  *dirlimit.Listing // with the files of the abridged chains; nil if there is none
	entries  []history.Name    // that Past reads; nil: all

	dats    map[Stamp]datFile
	surplus int // the sum of those in dats
}

// datFile is the cached result of readDat.
type datFile struct {
	lines   Dat
	size    int64
	surplus int // lines for which the chain has no file: see maxSurplus
	err     error
}

// Problem is a fault of one file in a repository. Err has a kind of package fault.
type Problem struct {
	File string
	Err  error
}

func (p Problem) Error() string {
	if s := p.Err.Error(); strings.Contains(s, p.File) {
		return s
	}
	return p.File + ": " + p.Err.Error()
}

// Unwrap returns the cause.
func (p Problem) Unwrap() error { return p.Err }

// Effect returns the words for a chain that ends at the problem. A file of a later format is no damage.
func (p Problem) Effect() string {
	if errors.Is(p, fault.LaterFormat) {
		return "cannot be read"
	}
	return "is broken"
}

// Open lists the repository in src and reads no file. It returns src's error when the listing fails.
func Open(ctx context.Context, src backend.Source) (*Repository, error) {
	entries, err := refusingEncrypted{src}.List(ctx, "")
	if err != nil {
		return nil, err
	}
	r := newRepository(src)
	r.setListed(entries)
	r.storedFulls = fullsOf(entries)
	return r, nil
}

func newRepository(src backend.Source) *Repository {
	return &Repository{src: src, log: ReadLog(src), dats: make(map[Stamp]datFile), odd: make(map[string]bool)}
}

func (r *Repository) setListed(entries []fs.DirEntry) {
	r.names, r.files = make([]string, 0, len(entries)), make([]Increment, 0, len(entries))
	for _, e := range entries {
		name := e.Name()
		r.names = append(r.names, name)
		if inc, ok := ParseFileName(name); ok {
			if r.files = append(r.files, inc); !e.Type().IsRegular() {
				r.odd[inc.File] = true
			}
		}
		if strings.HasPrefix(name, layout.QuarantinePrefix) && e.IsDir() {
			r.quarantined = append(r.quarantined, name)
		}
	}
	r.setFiles(r.files)
}

// setFiles sets the stored increments, and the index of the fulls among them.
func (r *Repository) setFiles(files []Increment) {
	r.files, r.fulls = files, nil
	for i, inc := range files {
		if inc.Kind == history.Full {
			r.fulls = append(r.fulls, i)
		}
	}
}

// Source returns the source that was passed to Open.
func (r *Repository) Source() backend.Source { return r.src }

// Log returns the log for reading. It has the entries that Past has read.
func (r *Repository) Log() *history.Log { return r.log }

// Names returns the sorted names of the listing. The caller must not change them.
func (r *Repository) Names() []string { return r.names }

// Files returns the stored increments of the listing by stamp, with only what their names tell: Stamp, Kind, File and
// Codec. The caller must not change them.
func (r *Repository) Files() []Increment { return r.files }

// QuarantineDirs returns the directories of the listing that are in quarantine: see QuarantineDir.
func (r *Repository) QuarantineDirs() []string { return r.quarantined }

// Has reports whether the listing shows a file.
func (r *Repository) Has(name string) bool {
	_, found := slices.BinarySearch(r.names, name)
	return found || r.endsAround(StampOf(name)) != nil && r.listing.Has(name)
}

// fullOf returns the stamp of the newest full up to a stamp, "" when there is none: so repozo finds the chain of a
// file.
func (r *Repository) fullOf(s Stamp) Stamp {
	if i := r.fullsUpTo(s); i > 0 {
		return r.files[r.fulls[i-1]].Stamp
	}
	return ""
}

// fullsUpTo returns the number of stored fulls up to a stamp.
func (r *Repository) fullsUpTo(s Stamp) int {
	return sort.Search(len(r.fulls), func(i int) bool { return r.files[r.fulls[i]].Stamp > s })
}

// storedIn returns the number of stored increments from a full up to the next one.
func (r *Repository) storedIn(full Stamp) int {
	switch i := r.fullsUpTo(full); {
	case i == 0 || r.fullOf(full) != full:
		return 0
	case i == len(r.fulls):
		return len(r.files) - r.fulls[i-1]
	default:
		return r.fulls[i] - r.fulls[i-1]
	}
}

// NewestFull returns the stamp of the newest stored full, "" when there is none.
func (r *Repository) NewestFull() Stamp { return r.fullOf(r.LastStamp()) }

// NewestFiles returns the stored increments from the newest full on, which repozo recovers.
func (r *Repository) NewestFiles() (files []string) {
	full := r.NewestFull()
	for _, f := range r.files {
		if full != "" && f.Stamp >= full {
			files = append(files, f.File)
		}
	}
	return files
}

// LastStamp returns the greatest stamp of any file, "" when no file has a stamp.
func (r *Repository) LastStamp() (last Stamp) {
	for _, name := range r.names {
		last = max(last, StampOf(name))
	}
	return last
}

// Dat returns the .dat of a chain as ReadDat does, and its size, -1 when repozo cannot read it. It caches the result,
// errors included, unless ctx is done.
func (r *Repository) Dat(ctx context.Context, full Stamp) (lines Dat, size int64, err error) {
	d, ok := r.dats[full]
	if !ok {
		own := usualLines(r, full)
		d.lines, d.size, d.err = readDat(ctx, r.src, full, own+maxSurplus-r.surplus)
		if d.surplus = max(len(d.lines)-own, 0); ctx.Err() == nil {
			r.dats[full] = d
			r.surplus += d.surplus
		}
	}
	return d.lines, d.size, d.err
}

// datsAtOnce is how many .dat files are requested at the same time: each costs a round trip.
const datsAtOnce = 16

// readDats reads the .dat files of those logged chains that are not abridged, for Dat. It leaves one with surplus
// lines to Dat, which limits the sum of those.
func readDats(ctx context.Context, r *Repository, chains [][]Increment) {
	var fulls []Stamp
	for _, chain := range chains {
		full := chain[0].Stamp
		if _, isRead := r.dats[full]; !isRead && !r.IsAbridged(full) {
			fulls = append(fulls, full)
		}
	}

	read := func(ctx context.Context, full Stamp) (d datFile) {
		d.lines, d.size, d.err = readDat(ctx, r.src, full, usualLines(r, full))
		return d
	}
	for full, d := range streams.Ahead(ctx, slices.Values(fulls), datsAtOnce, read) {
		if ctx.Err() == nil && !errors.Is(d.err, errLongDat) {
			r.dats[full] = d
		}
	}
}

// usualLines returns how many lines of a .dat are no surplus. Backups may have added some since the listing.
func usualLines(r *Repository, full Stamp) int { return 2 * r.storedIn(full) }

// ForgetDat makes Dat read the .dat of a chain again. Whoever changes the file calls it.
func (r *Repository) ForgetDat(full Stamp) {
	r.surplus -= r.dats[full].surplus
	delete(r.dats, full)
}

// Lock takes the lock that every change of the repository in dir needs. Until it is announced nothing is
// written, so that a run that finds nothing to do changes nothing.
func Lock(ctx context.Context, dir backend.Dir) (*backend.Lock, error) {
	if err := refuseEncrypted(dir); err != nil {
		return nil, err
	}
	return dir.Lock(ctx, layout.LockName)
}

// patience is how long a run waits for another one that holds a lock.
const patience = 30 * time.Second

// AwaitLock is Lock, and waits a while for a backup that is at work.
func AwaitLock(ctx context.Context, dir backend.Dir) (*backend.Lock, error) {
	return await(ctx, 50*time.Millisecond, func() (*backend.Lock, error) { return Lock(ctx, dir) })
}

func await(ctx context.Context, pause time.Duration, take func() (*backend.Lock, error)) (l *backend.Lock, err error) {
	stopped := clock.Poll(ctx, patience, pause, func() bool {
		l, err = take()
		return !errors.Is(err, fault.Busy)
	})
	return l, cmp.Or(stopped, err)
}

// TryLock reports whether this account could take the lock of the repository in dir now, and changes nothing.
func TryLock(ctx context.Context, dir backend.Dir) error { return dir.TryLock(ctx, layout.LockName) }

// Families returns the families of codecs in the repository, each with the name of one stored file.
func (r *Repository) Families() map[codec.Family]string {
	found := make(map[codec.Family]string)
	for _, f := range r.files {
		found[f.Family()] = f.File
	}
	return found
}
