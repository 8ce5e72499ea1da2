package sitetest

import (
	"net/http"
	"os"
	"strings"
	"testing/synctest"
	"time"

	"zodbrepl/internal/testing/s3test"
)

var forEver = beginning.AddDate(100, 0, 0)

func (s *site) commit(blobs ...uint64) {
	s.note("commit, with the blobs %v", blobs)
	next, data := s.db.commit(blobs...), s.master+live+"Data.fs"
	t := next[len(next)-1]
	for _, r := range t.records {
		if s.retained[payload(r.oid, t.tid)] = forEver; r.isBlob() {
			s.write(s.master+live+liveBlob(r.oid, t.tid), payload(r.oid, t.tid))
		}
	}
	s.write(data, s.read(data)+next.bytes()[len(s.db.bytes()):])
	s.become(next)
}

func (s *site) become(db database) {
	s.db, s.states[endHash(db.bytes())] = db, db
	s.scan()
}

// pack needs a commit since the last pack. The revisions that it removes are retained as long as that commit is.
func (s *site) pack() {
	s.note("pack")
	next, data := s.db.pack(), s.master+live+"Data.fs"
	s.must(os.Rename(s.path(data), s.path(data+".old")))
	s.write(data, next.bytes())
	kept := next.files()
	for name, content := range s.db.files() {
		for _, p := range payloads.FindAllString(content, -1) {
			if !strings.Contains(kept[name], p) {
				s.retained[p] = time.Now().Add(keepWithin - time.Hour)
			}
		}
		if kept[name] == "" {
			s.remove(s.master + live + name)
		}
	}
	s.become(next)
}

func unavailable(*s3test.Request) s3test.Fault {
	return s3test.Fault{Status: http.StatusServiceUnavailable, Code: "ServiceUnavailable",
		AnswerHeader: http.Header{"Connection": {"close"}}}
}

// denyPruning is the policy of docs/immutable.md for the master.
func denyPruning(r *s3test.Request) s3test.Fault {
	if strings.HasPrefix(r.Key, bucket+"readers/") {
		return s3test.Fault{}
	}
	return s3test.DenyDelete(r)
}

// outage takes a target or the standby away for some events.
func (s *site) outage(of string, during func()) {
	set := func(down string) {
		was := s.path(directory)
		if s.down = down; of == directory {
			s.must(os.Rename(was, s.path(directory)))
		}
	}
	s.note("OUTAGE of %s", of)
	s.isDisturbed = true
	set(of)
	during()
	s.note("%s is back", of)
	set("")
	s.pass(time.Minute)
}

// failover promotes the standby. The commits that it does not have must survive the rejoin of the old master.
func (s *site) failover() { failover{site: s}.run() }

func (s *site) handover() {
	s.note("HANDOVER")
	ended := make(chan int)
	go func() {
		code, _ := s.run(s.master, "handover")
		ended <- code
	}()
	synctest.Wait() // for the offer
	s.run(s.standby, "watch", "--once")
	s.logIn(s.master)
	if code := <-ended; code != 0 {
		s.fail("steps: handover exits with code %d", code)
	}
	s.master, s.standby = s.standby, s.master
	s.scheduled(s.standby, "watch", "--once")
	s.observe()
	s.pass(time.Minute)
}

// work commits and perhaps packs, with a backup after each.
func (s *site) work(packs bool, blobs ...uint64) {
	s.commit(blobs...)
	s.pass(time.Minute)
	if packs {
		s.pack()
		s.pass(time.Minute)
	}
}
