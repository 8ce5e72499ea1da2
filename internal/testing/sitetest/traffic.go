package sitetest

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"zodbrepl/internal/testing/s3test"
)

// Budget is the formula of docs/format-bucket.md for the downloads of a day, as the page spells it.
const Budget = `    20 MB
    + 250 bytes × blobs + 750 bytes × log entries             for the audit
    + 30 KB × new log entries + 250 bytes × blobs × new full backups
`

// budget applies that formula to the bucket, which had other files a day ago.
func (s *site) budget(was map[string]file) int64 {
	blobs, entries := countNew(nil, s.files, bucket+"blobs/"), countNew(nil, s.files, bucket+"log/")
	newEntries := countNew(was, s.files, bucket+"log/")
	newFulls := countNew(was, s.files, bucket+"meta/") // each has a checksum there
	return 20_000_000 + 250*blobs + 750*entries + 30_000*newEntries + 250*blobs*newFulls
}

// meter counts what the master downloads from the bucket.
type meter struct {
	bytes int64
	keys  map[string]bool // of the objects that were read
	locks map[string]bool // the keys of those whose locks were extended
}

// start counts the downloads of a command, until stop is called.
func (m *meter) start(c *s3test.Contents) (stop func(*s3test.Contents)) {
	before, policy := c.Downloaded, c.Intercept
	c.Intercept = func(r *s3test.Request) s3test.Fault {
		if r.Method == http.MethodGet && !r.Query.Has("retention") {
			m.keys[r.Key] = true
		}
		if r.Method == http.MethodPut && r.Query.Has("retention") {
			m.locks[r.Key] = true
		}
		if policy == nil {
			return s3test.Fault{}
		}
		return policy(r)
	}
	return func(c *s3test.Contents) { m.bytes += c.Downloaded - before }
}

// measure returns the downloads of all commands but verify during some events.
func (s *site) measure(during func()) meter {
	s.meter = &meter{keys: map[string]bool{}, locks: map[string]bool{}}
	defer func() { s.meter = nil }()
	during()
	return *s.meter
}

// meterDay compares a day of a healthy site with the budget. The day begins with some work. Of the backups and checks
// of each minute, one after an hour and one after a minute take place, and stand for the others.
func (s *site) meterDay(work func()) {
	s.note("a metered day")
	was, began := s.files, time.Now()
	poll := func(after time.Duration) meter {
		return s.measure(func() {
			time.Sleep(after)
			s.scheduled(s.master, "backup")
			s.run(s.master, "check")
		})
	}
	daily := s.measure(func() {
		work()
		s.pass(day)
		s.run(s.master, "check")
	})
	hourly, idle := poll(time.Hour), poll(time.Minute)
	s.pass(time.Minute)
	if countNew(was, s.files, "/pruned/") > 0 { // a prune verifies what stays, which the budget leaves out
		return
	}

	total := daily.bytes + 24*hourly.bytes + (24*60-24)*idle.bytes
	budget := s.budget(was)
	s.note("downloads: %d bytes of %d; daily %d, hourly %d, idle %d", total, budget, daily.bytes, hourly.bytes,
		idle.bytes)
	if total > budget {
		s.t.Errorf("traffic: a day downloads %d bytes, but the budget is %d", total, budget)
	}
	if idle.bytes > 2*5000 {
		s.t.Errorf("traffic: an idle backup and check download %d bytes, but the budget has 5 KB for each", idle.bytes)
	}
	s.requireReadOnce(daily, began)
}

// requireReadOnce fails if the blob list of an old chain was downloaded. On a small site, that fits into the budget.
// If the repository has pruned a list, it may be read for the extension of the locks of a base of the newest chain,
// and by the first audit after its chain has been sent again.
func (s *site) requireReadOnce(m meter, began time.Time) {
	all := s.increments(bucket)
	newest := s.newestChain(bucket)
	for i := len(all) - 1; all[i].Created.After(began) && i > 0; i-- {
		newest = all[i-1].Content.Full // that of the morning
	}
	stack, _ := s.stack(s.claims[bucket+newest.path()])
	for _, c := range all {
		list := bucket + c.Content.Blobs.File
		isBase := slices.ContainsFunc(stack, func(b claim) bool { return b.Content.Full == c.Content.Full })
		_, isLocal := s.files[s.master+repository+c.Content.Blobs.File]
		isNew := s.files[list].Written.After(began.Add(-day))
		if isBase && m.locks[list] && !isLocal || isNew && !isLocal {
			continue
		}
		if c.Content.Full.path() < newest.path() && m.keys[list] {
			s.fail("traffic: %s of an old chain is downloaded again", list)
		}
	}
}

// countNew returns how many files with a text in their paths have appeared.
func countNew(was, now map[string]file, text string) (n int64) {
	for path := range now {
		if _, isOld := was[path]; !isOld && strings.Contains(path, text) {
			n++
		}
	}
	return n
}

// Traffic meters a day with a pack, on a site that has many blobs and has had many packs. Only the bucket still has
// their chains. blobs is at most 240.
func (p Product) Traffic(t *testing.T, blobs, packs int) {
	s := p.newSite(t)
	s.longer = bucket
	s.policy = denyPruning
	s.simulate(t, beginning, func() {
		s.install()
		var oids []uint64
		for oid := range uint64(blobs) {
			oids = append(oids, 0x10+oid)
		}
		s.work(true, oids...)
		for range packs - 1 {
			s.commit()
			s.pack()
			s.pass(time.Minute)
		}
		blob, _ := s.find(s.master + live + liveBlob(2, s.db[0].tid))
		s.settle(s.injure(blob, changed, 0)) // its report stays in the bucket
		s.expireAll()
		s.calm()
		s.meterDay(func() { s.work(true, 1) })
	})
}
