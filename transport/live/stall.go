package live

import (
	"sync"
	"time"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/timeout"
)

// stall is the state of a directory whose mount hangs. Its operations fail only after minutes, or never.
type stall struct {
	mu         sync.Mutex
	has        time.Time // when the last commit was read that the place has
	since      time.Time // when a stalled operation first found that it lacks one; zero: none has
	isReported bool
}

// stalled is called while an operation makes no progress. That is a problem if commits wait meanwhile.
func (s *sender) stalled() {
	read, st := s.stream.now().read, &s.stall
	st.mu.Lock()
	defer st.mu.Unlock()
	switch {
	case st.isReported, read.Equal(st.has):
	case st.since.IsZero():
		st.since = time.Now()
	case time.Since(st.since) >= max(timeout.StallEvery, s.durableEvery):
		st.isReported = true
		err := fault.New(fault.Unreachable, "the directory is unresponsive").
			Remedy("check the mount and its file server; after a restart, an NFS server blocks for about 90 seconds")
		s.log.Warn("commits are waiting for an unresponsive directory", "target", s.String(), "next", fault.Next(err))
		s.stream.observer.Arrives(s.String(), err)
	}
}

// hasAll records that the place has the commits of a stream.
func (s *sender) hasAll(now streamed) {
	s.delivered(s.String(), now)
	st := &s.stall
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.isReported {
		s.log.Warn("the directory responds again, and has the commits", "target", s.String())
	}
	st.has, st.since, st.isReported = now.read, time.Time{}, false
}

// arrives tells the observer that commits arrive at once, unless they are waiting.
func (s *sender) arrives() {
	s.stall.mu.Lock()
	defer s.stall.mu.Unlock()
	if !s.stall.isReported {
		s.stream.observer.Arrives(s.String(), nil)
	}
}
