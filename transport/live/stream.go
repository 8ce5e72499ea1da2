package live

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
)

// stream is the journal behind the newest entry, in memory. Each place gets it at its own pace.
type stream struct {
	observer Observer
	taken    atomic.Pointer[history.Name] // a target cannot take the journal after this entry, and needs the next one
	mu       sync.Mutex
	streamed
}

type streamed struct {
	changed chan struct{} // closed at the next change
	entry   history.Name
	chain   history.Name    // the full backup of the newest chain
	bytes   []byte          // only ever extended, and replaced with entry
	last    filestorage.TID // in bytes
	commits int             // the offset after the frame of last; 0: there is no transaction
	read    time.Time       // when last was read
	named   []named         // by the frames in bytes
	leads   bool            // it has its last frame, which leads to the next journal
	before  *streamed       // the journal that leads to this one; nil: none does
	ships   int             // how many shipments were asked for
	// kept is how many of the bytes the repository has. No target gets more, unless the repository fails: what
	// somebody has recovered from a target must not be lost when this host dies, and Data.fs is packed before its next
	// backup.
	kept  int
	fails bool
}

// named are the blobs that a place must have before it gets the byte at an offset of the journal.
type named struct {
	at    int
	blobs []blob.Blob
}

func newStream(o Observer) *stream {
	return &stream{observer: o, streamed: streamed{changed: make(chan struct{})}}
}

// change does something with the stream and wakes all that wait for it.
func (s *stream) change(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
	close(s.changed)
	s.changed = make(chan struct{})
}

// begin begins the journal behind the newest entry, and asks for the shipment of the increments up to it.
func (s *stream) begin(entry history.Name, begin []byte) {
	s.change(func() {
		before := s.streamed
		if s.before = nil; before.leads { // the repository has its increment
			before.before, before.kept, s.before = before.remembered(), len(before.bytes), &before
		}
		s.entry, s.bytes, s.last, s.named, s.kept, s.leads = entry, begin, 0, nil, 0, false
		s.commits = 0
		s.ships++
	})
}

// remembered returns what stays of the journal before this one, when this one ends. A short journal may end before a
// place has reached it, as that between a delta and a full backup that is due.
func (s streamed) remembered() *streamed {
	if s.before == nil || len(s.bytes) > journal.MaxFrame {
		return nil
	}
	before := *s.before
	before.before = nil
	return &before
}

// earlier returns the journal of an entry if it leads to this one, and the next journal on that way. Otherwise it
// returns nil and this one.
func (s streamed) earlier(entry history.Name) (before, next *streamed) {
	for next = &s; next.before != nil; next = next.before {
		if next.before.entry == entry {
			return next.before, next
		}
	}
	return nil, &s
}

// keep notes what the repository has of a journal.
func (s *stream) keep(entry history.Name, n int) {
	s.change(func() {
		if s.fails = false; s.entry == entry {
			s.kept = n
		}
	})
}

func (s *stream) add(f journal.Frame, enc *journal.Encoder) {
	s.change(func() {
		if len(f.Blobs) > 0 {
			s.named = append(s.named, named{len(s.bytes), f.Blobs})
		}
		s.bytes, s.last = enc.Append(s.bytes, f), f.Last
		if s.leads = f.Next != (history.Ref{}); !s.leads {
			s.read, s.commits = time.Now(), len(s.bytes)
			s.observer.Read(s.read) // before anybody can deliver it
		}
	})
}

func (s *stream) ship() { s.change(func() { s.ships++ }) }

// now returns the stream as it is. Its changed is closed when it is another one.
func (s *stream) now() streamed {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.streamed
}

// firstNamed returns the first index in named of a frame behind so many bytes.
func (s streamed) firstNamed(sent int) int {
	i, _ := slices.BinarySearchFunc(s.named, sent, func(n named, at int) int { return cmp.Compare(n.at, at) })
	return i
}
