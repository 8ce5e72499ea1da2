//go:build interop

package stores

import (
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/s3test"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/transport/live"
)

const (
	day   = 24 * time.Hour
	month = 30 * day
	weeks = 30.0 / 7

	writePrice = 5 / 1e6 // in dollars; a listing costs the same
	readPrice  = 0.4 / 1e6
)

// requests are the requests that AWS bills, by their price. A DELETE is free.
type requests struct{ writes, reads float64 }

func (a requests) plus(factor float64, b requests) requests {
	return requests{a.writes + factor*b.writes, a.reads + factor*b.reads}
}

func (a requests) times(factor float64) requests { return requests{}.plus(factor, a) }

// counted returns the requests since the last call.
func (s *site) counted() (n requests) {
	for _, r := range s.bucket.Requests() {
		switch {
		case r.IsListing(), r.Method == http.MethodPut, r.Method == http.MethodPost:
			n.writes++
		case r.Method != http.MethodDelete:
			n.reads++
		}
	}
	s.bucket.Reset()
	return n
}

func (s *site) count(do func()) requests {
	s.bucket.Reset()
	do()
	return s.counted()
}

// billed returns the requests of the bill's row that begins with a text, and verifies the row's cost.
func billed(t *testing.T, activity string) requests {
	t.Helper()
	row := regexp.MustCompile(`(?m)^\| ` + regexp.QuoteMeta(activity) + `[^|]*\|([^|]*)\|([^|]*)\| \$([\d.]+) \|$`)
	cells := row.FindStringSubmatch(reference(t))
	require.NotNil(t, cells, "the bill has no row %q", activity)

	n := requests{number(t, cells[1]), number(t, cells[2])}
	assert.InEpsilon(t, n.writes*writePrice+n.reads*readPrice, number(t, cells[3]), 0.05, "the cost of %q", activity)
	return n
}

// number parses a cell such as "8,600" or "2.7 million". An empty one is 0.
func number(t *testing.T, cell string) float64 {
	text := strings.NewReplacer(",", "", " million", "e6", " ", "").Replace(cell)
	n, err := strconv.ParseFloat("0"+text, 64)
	require.NoError(t, err)
	return n
}

// compare verifies a row of the bill. A busy machine polls less often, so a count may be well below the row.
func compare(t *testing.T, activity string, counted requests, slack float64) {
	t.Helper()
	t.Logf("%s: %.0f writes and listings, %.0f reads", activity, counted.writes, counted.reads)
	row := billed(t, activity)
	assert.LessOrEqual(t, counted.writes, 1.1*row.writes+slack, "the writes and listings of %q", activity)
	assert.LessOrEqual(t, counted.reads, 1.1*row.reads+slack, "the reads of %q", activity)
	assert.GreaterOrEqual(t, counted.writes, 0.7*row.writes-slack, "the writes and listings of %q", activity)
	assert.GreaterOrEqual(t, counted.reads, 0.7*row.reads-slack, "the reads of %q", activity)
}

func TestTheServicesMakeTheRequestsOfTheBill(t *testing.T) {
	testkit.Long(t, "the services keep their real pace for sixteen minutes")
	t.Parallel()
	// The window has whole periods of all that recurs within minutes. Its edges may still gain or lose a request.
	const window = 10 * time.Minute
	const edges = float64(month / window)

	idle := newSite(t, s3test.Start(t))
	busy := newSite(t, s3test.Start(t))
	uploading := newSite(t, s3test.Start(t))
	sites := map[string]*site{"both services, idle": idle, "both services, a commit each second": busy,
		"the same, with a blob": uploading}
	for _, s := range sites {
		s.run(master, "verify") // the weekly jobs have their own rows
		s.run(master, "drill")
		s.run(standby, "verify")
		s.serve(master)
		s.serve(standby)
	}

	seconds := time.NewTicker(time.Second)
	defer seconds.Stop()
	work := func(long time.Duration) {
		for end := time.Now().Add(long); time.Now().Before(end); <-seconds.C {
			busy.commit()
			uploading.commitBlob()
		}
	}
	// A standby that starts changes the bucket's news. The master may only see that in its next round, and lists once.
	work(live.DefaultEvery + time.Minute)

	began := time.Now()
	for _, s := range sites {
		s.bucket.Reset()
	}
	work(window)
	for activity, s := range sites {
		n := s.counted()
		compare(t, activity, n.times(float64(month)/float64(time.Since(began))), edges)
	}
}

// The commands stand for the services, whose clocks cannot skip a day.
func TestTheHourlyAndDailyJobsMakeTheRequestsOfTheBill(t *testing.T) {
	testkit.Long(t, "it runs beside the services of the bill")
	t.Parallel()
	s := newSite(t, s3test.Start(t))
	for range 256 { // one for each directory of the bucket's blobs, which one listing covers up to 1,000
		s.commitBlob()
	}

	round := func() {
		s.run(master, "backup")
		s.run(master, "status")
		s.run(standby, "status")
	}
	after := func(pause time.Duration) requests {
		s.ahead += pause
		first := s.count(round)
		return first.plus(-1, s.count(round))
	}
	s.run(master, "backup")
	s.run(standby, "watch", "--once")
	after(2*day - time.Duration(time.Now().Hour())*time.Hour) // so that the next hours are of one day
	after(2 * time.Hour)

	hourly := after(2 * time.Hour)
	daily := after(day)
	compare(t, "hourly listings", daily.times(30).plus(30*23, hourly), 0)
}

func TestTheWeeklyJobsMakeTheRequestsOfTheBill(t *testing.T) {
	testkit.Long(t, "it runs beside the services of the bill")
	t.Parallel()
	s := newSite(t, s3test.Start(t))
	week := func() requests {
		s.run(master, "backup")
		s.run(standby, "watch", "--once")
		return s.count(func() {
			s.run(master, "verify")
			s.run(standby, "verify")
		})
	}
	addBlobs := func() {
		for range 256 {
			s.commitBlob()
		}
	}

	addBlobs()
	small := week()
	addBlobs()
	moreBlobs := week()
	perBlob := requests{reads: (moreBlobs.reads - small.reads) / 256}
	compare(t, "the weekly `verify` of both hosts, for 200,000 blobs",
		requests{writes: small.writes}.plus(200_000, perBlob).times(weeks), 0)

	const increments = 20
	for range increments {
		s.commit()
		s.run(master, "backup")
	}
	perIncrement := week().plus(-1, moreBlobs).times(1.0 / increments)
	compare(t, "the same, for 105,000 increments", perIncrement.times(105_000*weeks), 0)

	require.Zero(t, s.count(func() { s.run(master, "drill") }), "the weekly drill reads the repository")
}
