package main

import (
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/transport"
)

// What AWS sends for a key in a listing, and about what it sends for the headers of an answer.
const (
	keyBytes    = 220
	headerBytes = 400
)

const (
	blobDirs = 256
	pageKeys = 1000
)

// traffic is what some commands have requested from a bucket.
type traffic struct {
	blobKeys, historyKeys float64 // in listings of blobs/, and in whole listings of the log and the backups
	fullLists             float64 // downloads of the blob list of a full backup
	otherBytes            float64 // of all other listings and files, and of all headers

	lists, reads, writes, locks float64 // requests
}

func (a traffic) plus(factor float64, b traffic) traffic {
	return traffic{a.blobKeys + factor*b.blobKeys, a.historyKeys + factor*b.historyKeys,
		a.fullLists + factor*b.fullLists, a.otherBytes + factor*b.otherBytes, a.lists + factor*b.lists,
		a.reads + factor*b.reads, a.writes + factor*b.writes, a.locks + factor*b.locks}
}

// bytes returns the download of a site with so many blobs. A list takes 40 bytes for each.
func (a traffic) bytes(blobs float64) float64 {
	return keyBytes*(a.blobKeys+a.historyKeys) + 40*blobs*a.fullLists + a.otherBytes
}

// meteredSite is a master with a pruned repository, an encrypted bucket that is not pruned and whose locks are
// extended each day, and a standby that follows the bucket. Each delta has a blob, and each day a full backup.
type meteredSite struct {
	*offsite
	memory *s3test.Memory
	now    time.Time
	blobs  int
	count  traffic
}

func newMeteredSite(t *testing.T) *meteredSite {
	usual := catalog.Recent
	catalog.Recent = 4
	t.Cleanup(func() { catalog.Recent = usual })
	s := &meteredSite{offsite: newOffsite(t, "directory"), memory: s3test.StartMemory(t), blobs: 1}
	year, month, day := time.Now().Date()
	s.now = time.Date(year, month, day+1, 1, 0, 0, 0, time.Local)
	s.wait(0)
	s.words["WRITE"] = transport.WithKey(s.memory.URL("site", "lock=5d"), "keys/writer.key")
	s.words["READ"] = transport.WithKey(s.memory.URL("site", "lock=5d"), "keys/recovery.key")
	s.configure("targets: ['WRITE']\nprune: true\nkeep-last: 2")
	require.NoError(t, os.WriteFile("standby.yaml", nil, 0o600))
	s.memory.With(func(c *s3test.Contents) {
		c.Intercept = func(r *s3test.Request) s3test.Fault {
			s.count = s.count.plus(1, trafficOf(c, r))
			return s3test.Fault{}
		}
	})
	return s
}

func trafficOf(c *s3test.Contents, r *s3test.Request) traffic {
	n := traffic{otherBytes: headerBytes}
	switch {
	case r.Query.Has("list-type"):
		prefix, after, keys := r.Query.Get("prefix"), r.Query.Get("start-after"), map[string]bool{}
		for key := range c.Objects {
			if name, ok := strings.CutPrefix(key, prefix); ok && key > after {
				name, _, _ = strings.Cut(name, "/")
				keys[name] = true
			}
		}
		n.lists = 1
		switch {
		case prefix == "site/blobs/":
			n.otherBytes += keyBytes * blobDirs
		case strings.HasPrefix(prefix, "site/blobs/"):
			n = traffic{blobKeys: float64(len(keys))} // afterAYear adds the requests
		case after == "" && (prefix == "site/" || prefix == "site/log/"):
			n = traffic{historyKeys: float64(len(keys))}
		default:
			n.otherBytes += keyBytes * float64(len(keys))
		}
	case r.Method == http.MethodPut && r.Query.Has("retention"):
		n.locks, n.otherBytes = 1, 0 // the answer has no content, and stores do not bill it as a download
	case r.Method != http.MethodGet:
		n.writes = 1
	default:
		n.reads = 1
		_, isOfFull := c.Objects[strings.TrimSuffix(r.Key, ".blobs")+".fsz"]
		switch {
		case r.Query.Has("retention") || r.Header.Get("Range") == "bytes=0-0":
		case isOfFull:
			n.fullLists = 1
		case path.Ext(r.Key) != ".fsz" && !strings.HasPrefix(r.Key, "site/blobs/"): // these may have any size
			n.otherBytes += float64(len(c.Objects[r.Key].Content))
		}
	}
	return n
}

func (s *meteredSite) wait(d time.Duration) {
	s.now = s.now.Add(d)
	s.t.Setenv("ZODBREPL_NOW", s.now.Format(time.RFC3339))
	s.memory.With(func(c *s3test.Contents) { c.Now = s.now })
}

func (s *meteredSite) measure(line string) (n traffic) {
	s.t.Helper()
	s.memory.With(func(*s3test.Contents) { s.count = traffic{} })
	s.run(0, line)
	s.memory.With(func(*s3test.Contents) { n = s.count })
	return n
}

func (s *meteredSite) addBlobs(count int) {
	for range count {
		s.blobs++
		s.upload(filestorage.OID(s.blobs), fmt.Sprint("blob ", s.blobs))
	}
}

// meteredDay is the traffic of a day, and the size of the bucket at its end.
type meteredDay struct {
	backups, checks, standby       traffic
	blobs, entries, chains, deltas float64
}

// day takes 24 hours, with a full backup, a prune, and a round of the audit. A backup runs each minute, the status is
// read every 30 seconds on both hosts, and the standby lists the log each hour.
func (s *meteredSite) day(deltas int) (d meteredDay) {
	const standby = " B --from READ --node-name b --config standby.yaml"
	began := s.now
	d.backups = s.measure("backup --full")
	d.standby = s.measure("watch --once" + standby)
	for range deltas {
		s.wait(time.Minute)
		s.addBlobs(1)
		d.backups = d.backups.plus(1, s.measure("backup"))
	}
	d.standby = d.standby.plus(1, s.measure("watch --once"+standby))

	s.wait(time.Hour)
	d.standby = d.standby.plus(24, s.measure("watch --once"+standby))
	d.standby = d.standby.plus(1, s.measure("status"+standby)) // it takes a sample of the new chain's blobs
	s.wait(time.Hour)
	for _, times := range []float64{24, 2880} { // the first run of an hour lists more
		d.backups = d.backups.plus(min(times, 1440), s.measure("backup"))
		d.checks = d.checks.plus(times, s.measure("status"))
		d.standby = d.standby.plus(times, s.measure("status"+standby))
	}

	s.wait(began.Add(21 * time.Hour).Sub(s.now))
	d.backups = d.backups.plus(1, s.measure("backup"))
	s.wait(3 * time.Hour)

	d.blobs, d.deltas = float64(s.blobs), float64(deltas)
	s.memory.With(func(c *s3test.Contents) {
		for key := range c.Objects {
			if strings.HasPrefix(key, "site/log/") {
				d.entries++
			} else if path.Ext(key) == ".fsz" {
				d.chains++
			}
		}
	})
	return d
}

func (s *meteredSite) grow(days, blobs int) {
	s.addBlobs(blobs)
	for range days {
		s.run(0, "backup --full")
		for range 3 {
			s.wait(time.Minute)
			s.addBlobs(1)
			s.run(0, "backup")
		}
		s.wait(24*time.Hour - 3*time.Minute)
	}
}

// The size of the site in docs/s3.md.
const (
	yearBlobs   = 200_000
	yearChains  = 365
	dayDeltas   = 300
	yearEntries = yearChains * (dayDeltas + 1)
)

// afterAYear extrapolates from a young site, an older one, and a busier day of the latter.
func afterAYear(young, old, busy meteredDay, of func(meteredDay) traffic) traffic {
	growth := of(old).plus(-1, of(young))
	perChain := traffic{}.plus(1/(old.chains-young.chains), growth)
	perDelta := traffic{}.plus(1/(busy.deltas-old.deltas), of(busy).plus(-1, of(old)).plus(-1, perChain))
	year := of(old).plus(yearChains-old.chains, perChain).plus(dayDeltas-old.deltas, perDelta)
	year.blobKeys = growth.blobKeys / (old.blobs - young.blobs) * yearBlobs
	year.historyKeys = growth.historyKeys / (old.entries - young.entries) * yearEntries
	pages := math.Round(year.blobKeys/yearBlobs)*blobDirs + year.historyKeys/pageKeys
	year = year.plus(pages, traffic{lists: 1, otherBytes: headerBytes})
	year.locks = growth.locks / (old.blobs - young.blobs) * yearBlobs
	return year
}

// The figures in "The monthly bill" of docs/s3.md come from the log of this test.
func TestADayOfAYearOldSiteDownloadsLittle(t *testing.T) {
	s := newMeteredSite(t)
	s.grow(2, 0)
	s.day(3) // the standby begins, and the audit finds that the backups run often
	s.day(3)
	young := s.day(3)
	s.grow(2, 20)
	s.day(3)
	s.day(3)
	old := s.day(3)
	busy := s.day(13)

	backups := afterAYear(young, old, busy, func(d meteredDay) traffic { return d.backups })
	checks := afterAYear(young, old, busy, func(d meteredDay) traffic { return d.checks })
	standby := afterAYear(young, old, busy, func(d meteredDay) traffic { return d.standby })
	for name, n := range map[string]traffic{"backups": backups, "checks": checks, "standby": standby} {
		t.Logf("%s: %.1f MB; %.0f", name, n.bytes(yearBlobs)/1e6, n)
	}
	require.Zero(t, busy.backups.fullLists+busy.checks.fullLists, "the repository has had each list")
	require.Zero(t, busy.checks.historyKeys+busy.standby.historyKeys, "only the audit lists all backups")
	budget := 20e6 + 250*yearBlobs*2 + 750*yearEntries + 30e3*(dayDeltas+1) // see docs/s3.md
	require.Less(t, backups.plus(1, checks).bytes(yearBlobs), budget)
	require.Less(t, backups.plus(1, checks).plus(1, standby).bytes(yearBlobs), 250e6)

	memos, err := filepath.Glob("repo/hints/*.chain-00000000*")
	require.NoError(t, err)
	require.NotEmpty(t, memos)
	for _, memo := range memos {
		limit := 100 + 40*busy.chains + 2*64*busy.blobs
		require.Less(t, float64(len(s.read(memo))), limit, "a blob is not stored for each chain")
	}
}

func TestMaxDownloadIncludesListingsEntriesAndLists(t *testing.T) {
	s := newMeteredSite(t)
	s.grow(12, 0)
	for i := range 30 {
		content := make([]byte, 20<<10)
		_, _ = rand.Read(content)
		s.upload(filestorage.OID(500+i), string(content))
	}
	s.run(0, "backup")
	s.configure("targets: ['READ']")
	download := func(limit int) (bytes int64, isComplete bool) {
		s.memory.With(func(c *s3test.Contents) { c.Downloaded = 0 })
		out := s.run(0, fmt.Sprint("verify --verbose --max-download ", limit))
		s.memory.With(func(c *s3test.Contents) { bytes = c.Downloaded })
		return bytes, !strings.Contains(out, nextRun)
	}

	const limit = 500 << 10
	runs := 0
	for isComplete := false; !isComplete; runs++ {
		var bytes int64
		bytes, isComplete = download(limit)
		require.LessOrEqual(t, bytes, int64(limit))
		require.Less(t, runs, 50, "each run makes progress")
	}
	require.Greater(t, runs, 1)
}

func TestAStatusThatCannotStoreItsCacheListsABucketOnceAnHour(t *testing.T) {
	s := newMeteredSite(t)
	s.grow(1, 0)
	s.run(0, "status")
	caches, err := filepath.Glob("repo/hints/listed-*")
	require.NoError(t, err)
	require.Len(t, caches, 1)
	require.NoError(t, errors.Join(os.Remove(caches[0]), os.MkdirAll(caches[0]+"/obstacle", 0o750)))

	require.NotZero(t, s.measure("status").lists)
	require.Zero(t, s.measure("status").lists)
	s.wait(time.Hour)
	require.NotZero(t, s.measure("status").lists)
	require.Zero(t, s.measure("status").lists)
}

func TestAPruneRestoresAnExpiringFileThatABucketHasLost(t *testing.T) {
	for _, pattern := range []string{"site/*.fsz", "site/*.deltafsz", "site/*.blobs", "site/log/*3"} {
		t.Run(pattern, func(t *testing.T) {
			s := newMeteredSite(t)
			s.configure("targets: ['WRITE']\nkeep-last: 1")
			s.grow(2, 0)
			var lost string
			s.memory.With(func(c *s3test.Contents) {
				for key := range c.Objects {
					if ok, _ := path.Match(pattern, key); ok && (lost == "" || key < lost) {
						lost = key
					}
				}
				delete(c.Objects, lost)
			})
			require.Contains(t, s.run(0, "prune"), "were restored")
			s.memory.With(func(c *s3test.Contents) { require.Contains(t, c.Objects, lost) })
		})
	}
}
