// Package readonce lets one command download each log entry, blob list and increment of a remote copy only once.
//
//	store := readonce.New(scratch, reserve)
//	defer store.Close()
//	place = store.Wrap(place, url)
//
// A file is kept only after its reader has verified it (see streams.MarkVerified), so a damaged or missing file is
// always requested again. So are listings, blobs, and all files that can change: a prune stays visible.
//
// The first megabytes are kept in memory, and the rest in files without a name, which end with the process. Increments
// go to such a file only if a second read is announced, by [KeepIncrements] or [Expect]. Nothing here fails: a
// file that finds no space, or that does not come back with its checksum, is downloaded again. A scratch file is
// freed as soon as it is larger than the free space beyond the reserve, so it never fills a disk.
package readonce

import (
	"path"
	"strings"
	"sync"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/diskspace"
)

// Store has the files that one command has read. Several goroutines may use it at once.
type Store struct {
	scratch string
	reserve func() int64

	mu         sync.Mutex
	metadata   *shelf          // log entries and blob lists; nil after Close
	increments *shelf          // nil after Close
	expected   map[string]bool // the names of the increments that go to metadata: see Expect
}

// New returns a store that may create files in the directory scratch. reserve returns the bytes that must stay free
// there, and is called only if a file is needed. New does no I/O.
func New(scratch string, reserve func() int64) *Store {
	s := &Store{scratch: scratch, reserve: sync.OnceValue(reserve), expected: map[string]bool{}}
	s.metadata = s.newMetadata()
	s.increments = s.newShelf(noRoom)
	return s
}

// metadataShare divides the free space for the shelf that lasts as long as the command. Its output may need the rest.
const metadataShare = 20

func (s *Store) newMetadata() *shelf {
	return s.newShelf(func() int64 { return s.free() / metadataShare })
}

func noRoom() int64 { return 0 }

// free returns the free bytes of the scratch directory, and 0 if they are unknown.
func (s *Store) free() int64 {
	disk, err := diskspace.At(s.scratch)
	if err != nil || !disk.IsKnown() {
		return 0
	}
	return disk.Free
}

func (s *Store) spare() int64 { return s.free() - s.reserve() }

// Close frees the memory and the files. The wrapped places stay usable, and keep nothing any more.
func (s *Store) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.metadata.close()
	s.increments.close()
	s.metadata = nil
	s.increments = nil
}

// ForgetMetadata makes the next reads of log entries and blob lists go to the storage. It is for a second attempt
// after damage: an entry is verified by itself, and only the next one shows that it was read wrongly. s may be nil.
func (s *Store) ForgetMetadata() {
	if s != nil {
		s.replace(&s.metadata, s.newMetadata())
	}
}

// replace closes a shelf of the store, and puts another one in its place.
func (s *Store) replace(current **shelf, next *shelf) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if *current != nil {
		(*current).close()
		*current = next
	}
}

// shelfFor returns the shelf for a file of a repository, and nil if the file is not kept.
func (s *Store) shelfFor(name string) *shelf {
	s.mu.Lock()
	defer s.mu.Unlock()
	if isIncrement(name) && !s.expected[name] {
		return s.increments
	}
	if !isEntry(name) && !isBlobList(name) && !s.expected[name] {
		return nil
	}

	if s.metadata != nil && s.metadata.isFull() { // a search of a long history needs the entries that it read last
		s.metadata.close()
		s.metadata = s.newMetadata()
	}
	return s.metadata
}

func isIncrement(name string) bool {
	_, is := repository.ParseFileName(name)
	return is
}

func isEntry(name string) bool {
	_, err := history.ParseName(path.Base(name))
	return err == nil && path.Dir(name) == history.Dir
}

func isBlobList(name string) bool {
	return repository.IsKnownName(name) && strings.HasSuffix(name, ".blobs")
}

// Keeper is a source that reads through a Store, or a layer above one. Embedding an interface hides the method, so
// each layer declares it. A layer without it only causes more traffic.
type Keeper interface {
	// Store returns nil if there is none.
	Store() *Store
}

// StoreOf returns the store through which a source reads, or nil.
func StoreOf(src backend.Source) *Store {
	if keeper, ok := src.(Keeper); ok {
		return keeper.Store()
	}
	return nil
}

// KeepIncrements announces that the full backups, patches and deltas which are read from now on will be read again.
// They may take half of the space that is free in the scratch directory beyond leave bytes. release frees that space.
// For a source without a store it does nothing.
func KeepIncrements(src backend.Source, leave int64) (release func()) {
	s := StoreOf(src)
	if s == nil {
		return func() {}
	}

	room := (s.free() - leave) / 2
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.increments != nil {
		s.increments.allow(room)
	}
	return func() { FreeIncrements(src) }
}

// FreeIncrements frees the space of all kept increments, and ends the effect of KeepIncrements.
func FreeIncrements(src backend.Source) {
	if s := StoreOf(src); s != nil {
		s.replace(&s.increments, s.newShelf(noRoom))
	}
}

// Expect announces that the file of one increment is about to be read, and will be read again. It is kept with the log
// entries, unless it would crowd them out. For a source without a store it does nothing.
func Expect(src backend.Source, inc repository.Increment) {
	s := StoreOf(src)
	if s == nil {
		return
	}

	size := inc.End - inc.Start
	if inc.Entry != nil {
		size = inc.StoredSize()
	}
	if size > s.free()/metadataShare/2 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expected[inc.File] = true
}
