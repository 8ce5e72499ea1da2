package sitetest

import (
	"strings"
	"sync"
)

// overlap runs a job of the master, and stops it at the nth point that ends with a text. A point is a crash point, or
// the path of a file that is opened. Other jobs run from start to end while it stands still. overlap reports whether
// the job got there.
func (s *site) overlap(job, point string, nth int, others ...string) (hasMet bool) {
	var mu sync.Mutex
	var resumed chan struct{} // a goroutine that waits for a mutex would stop the simulated time
	hook := func(at string) {
		mu.Lock()
		if strings.HasSuffix(at, point) {
			nth--
		}
		isFirst := nth == 0 && resumed == nil
		if isFirst {
			resumed = make(chan struct{})
		}
		wait := resumed
		mu.Unlock()

		if isFirst {
			s.note("OVERLAP: %s stands at %s", job, at)
			s.runMeanwhile(others)
			s.note("%s goes on", job)
			close(wait)
		} else if wait != nil {
			<-wait
		}
	}

	code, printed := s.runWith(hook, s.master, job)
	s.requireSilence(job, code, printed)
	s.observe()
	return resumed != nil
}

// exitBusy is the exit code of a command that leaves its work to the next run.
const exitBusy = 75

// runMeanwhile runs jobs of the master in a goroutine of another command, where the test must not be stopped.
func (s *site) runMeanwhile(jobs []string) {
	for _, job := range jobs {
		if code, printed := s.run(s.master, job); code != exitBusy {
			s.requireSilence(job, code, printed)
		}
	}
}
