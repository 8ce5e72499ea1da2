package page

import (
	"sync"
	"time"
)

// PastReader has the Past of a database in memory while somebody looks at the page. A nil one has none.
type PastReader struct {
	Read func() Past // may take long, or hang

	mu      sync.Mutex
	last    *Past
	reading chan struct{} // closed at the end of a reading; nil: there is none
	next    time.Time
}

const (
	pastPause        = 10 * time.Second
	pastShare        = 50               // a reading may take this part of the time
	longestPastPause = 10 * time.Minute // after a reading that hung
	pastWait         = 2 * time.Second
)

// Last returns the Past. It has it read again if it is old, and waits a moment for that. If the reading takes longer,
// it returns what was read before, which the page shows with its own time, or nil.
func (r *PastReader) Last() *Past {
	if r == nil {
		return nil
	}
	last, reading := r.look()
	if reading != nil {
		select {
		case <-reading:
			last, _ = r.look()
		case <-time.After(pastWait):
		}
	}
	return last
}

func (r *PastReader) look() (*Past, chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.reading == nil && time.Now().After(r.next) {
		r.reading = make(chan struct{})
		go r.read(r.reading)
	}
	return r.last, r.reading
}

func (r *PastReader) read(done chan struct{}) {
	defer close(done)
	begun := time.Now()
	p := r.Read()
	pause := pastPause
	if p.read.IsZero() { // nothing could be read
		p.read = begun
	} else { // from the start of the reading itself: Read may first have waited for its turn
		pause = min(max(pause, pastShare*time.Since(p.read)), longestPastPause)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last, r.reading = &p, nil
	r.next = time.Now().Add(pause)
}
