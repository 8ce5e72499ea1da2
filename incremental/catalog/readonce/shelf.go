package readonce

import (
	"crypto/sha256"
	"hash/crc32"
	"os"
	"sync"
	"time"

	"zodbrepl/internal/sys/durable"
)

// The limits of one shelf.
const (
	maxMemory = 2 << 20   // bytes of content in memory
	maxFiles  = 100_000   // each takes about 100 bytes of memory
	maxPiece  = 128 << 10 // bytes that a reader holds
)

// watchEvery is how often a shelf with a scratch file checks the free space. Other writers may fill the disk.
const watchEvery = 100 * time.Millisecond

// key identifies a file of a place in less memory than the two names.
type key [16]byte

func keyOf(where, name string) key {
	sum := sha256.Sum256([]byte(where + "\x00" + name))
	return key(sum[:len(key{})])
}

// piece is a part of a kept file. Positions below maxMemory are in memory, and the others in the scratch file.
type piece struct {
	at   int64
	size uint32
	sum  uint32
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// shelf holds files until it is closed. Several goroutines may use it at once.
type shelf struct {
	dir   string
	spare func() int64 // returns the free bytes of dir beyond its reserve

	mu      sync.Mutex
	files   map[key][]piece // nil after close
	memory  []byte
	scratch *os.File     // nil until the first piece needs it
	watcher *time.Timer  // of scratch; nil when that is closed
	size    int64        // of scratch
	room    func() int64 // the limit of size
}

// newShelf returns an empty shelf. room is called when the first piece needs the scratch file.
func (s *Store) newShelf(room func() int64) *shelf {
	return &shelf{dir: s.scratch, spare: s.spare, files: map[key][]piece{}, room: sync.OnceValue(room)}
}

// allow lets the scratch file grow by so many bytes from now on.
func (s *shelf) allow(bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	limit := s.size + bytes
	s.room = func() int64 { return limit }
}

// close frees all that the shelf holds. s may be nil.
func (s *shelf) close() {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.giveUpScratch()
	s.files = nil
	s.memory = nil
}

func (s *shelf) isFull() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.files) >= maxFiles
}

// find returns the pieces of a file.
func (s *shelf) find(k key) (pieces []piece, isKept bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	pieces, isKept = s.files[k]
	return pieces, isKept
}

// add makes stored pieces the content of a file.
func (s *shelf) add(k key, pieces []piece) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.files != nil && len(s.files) < maxFiles {
		s.files[k] = pieces
	}
}

func (s *shelf) forget(k key) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.files, k)
}

// write stores a piece if there is space. Only a whole file goes to memory: a large one would fill it in vain.
func (s *shelf) write(content []byte, isWholeFile bool) (p piece, isStored bool) {
	p = piece{size: uint32(len(content)), sum: crc32.Checksum(content, castagnoli)}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.files == nil || len(s.files) >= maxFiles {
		return p, false
	}

	if isWholeFile && len(s.memory)+len(content) < maxMemory {
		p.at = int64(len(s.memory))
		s.memory = append(s.memory, content...)
		return p, true
	}

	if s.size+int64(len(content)) > s.room() {
		return p, false
	}
	p.at = maxMemory + s.size
	if s.isInTheWay(int64(len(content))) || s.appendToScratch(content) != nil {
		s.giveUpScratch()
		return p, false
	}
	return p, true
}

// isInTheWay reports whether the scratch file, with so many more bytes, would take more than it leaves to spare.
func (s *shelf) isInTheWay(more int64) bool { return s.size+more > s.spare()-more }

// watch frees the scratch file if the command's output or the site needs the space.
func (s *shelf) watch() {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.watcher == nil:
	case s.isInTheWay(0):
		s.giveUpScratch()
	default:
		s.watcher.Reset(watchEvery)
	}
}

func (s *shelf) appendToScratch(content []byte) (err error) {
	if s.scratch == nil {
		s.scratch, err = durable.CreateUnnamed(s.dir)
		if err != nil {
			return err
		}
		s.watcher = time.AfterFunc(watchEvery, s.watch)
	}
	_, err = s.scratch.WriteAt(content, s.size)
	s.size += int64(len(content))
	return err
}

// giveUpScratch frees the scratch file for good. Its pieces are downloaded again.
func (s *shelf) giveUpScratch() {
	s.room = noRoom
	if s.watcher != nil {
		s.watcher.Stop()
		s.watcher = nil
		s.scratch.Close()
	}
}

// read returns the content of a piece, in buffer if that is large enough.
func (s *shelf) read(p piece, buffer []byte) (content []byte, isIntact bool) {
	s.mu.Lock()
	memory := s.memory
	scratch := s.scratch
	s.mu.Unlock()

	content = append(buffer[:0], make([]byte, p.size)...)
	if p.at >= maxMemory {
		if _, err := scratch.ReadAt(content, p.at-maxMemory); err != nil {
			return nil, false
		}
	} else if p.at <= int64(len(memory)) { // else the shelf is closed
		copy(content, memory[p.at:])
	}
	return content, crc32.Checksum(content, castagnoli) == p.sum
}
