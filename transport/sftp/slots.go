package sftp

import (
	"errors"
	"io"
	"sync"
	"time"
)

// OpenSSH refuses a channel too many, but ProFTPD ends the connection, and no server tells its limit. So a session
// stays within the default of both. When its connection ends while it opens a channel, the next one takes half as
// many. That may have been the network, so the lower limit expires.
const (
	defaultChannels = 10
	lowerLimitLasts = time.Hour
)

// channelLimit is how many channels each session of a target may have.
type channelLimit struct {
	sync.Mutex
	lower int
	until time.Time
}

func (l *channelLimit) get() int {
	l.Lock()
	defer l.Unlock()
	if time.Now().Before(l.until) {
		return l.lower
	}
	return defaultChannels
}

// reduce reports whether the limit was higher than n.
func (l *channelLimit) reduce(n int) bool {
	l.Lock()
	defer l.Unlock()
	if time.Now().Before(l.until) && l.lower <= n {
		return false
	}
	l.lower, l.until = n, time.Now().Add(lowerLimitLasts)
	return true
}

// slots count the channels of a session, its own included.
type slots struct {
	sync.Mutex
	limit  *channelLimit
	single bool // an ssh command carries the connection, which has one channel
	taken  int
}

// take reserves a slot, and reports whether there was one.
func (s *slots) take() bool {
	s.Lock()
	defer s.Unlock()
	if s.single || s.taken >= s.limit.get() {
		return false
	}
	s.taken++
	return true
}

// leave frees the slot of a channel that has ended.
func (s *slots) leave() {
	s.Lock()
	defer s.Unlock()
	s.taken--
}

func (s *slots) count() int {
	s.Lock()
	defer s.Unlock()
	return s.taken
}

func (s *slots) exhausted() bool { return s.count() >= s.limit.get() }

var errNoChannel = errors.New("the connection may have no more channels")

// further opens a further channel, for a subsystem or a command, unless the limit is reached.
func (s *session) further(open func(string) (io.Reader, io.WriteCloser, error), what string) (io.Reader,
	io.WriteCloser, error) {
	if s.dead() != nil || !s.slots.take() {
		return nil, nil, errNoChannel
	}
	r, w, err := open(what)
	switch {
	case err == nil:
	case s.conn.Alive() == nil: // refused
		s.slots.leave()
	case s.slots.limit.reduce(s.slots.count() / 2):
		s.log.Info("the connection ended when a further channel was opened; the next one uses fewer channels")
	}
	return r, w, err
}
