//go:build interop

package mounts

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/scripts/interop/guest"
)

// BenchmarkLag measures the seconds from a commit until the standby's Data.fs has it. The peer appends as much to a
// file on the share, which the standby polls.
func BenchmarkLag(b *testing.B) {
	const samples = 15
	commits := func(word string, n int) string {
		return "python3 /host/commit.py" + strings.Repeat(" pause "+word, n)
	}
	for _, share := range shares {
		b.Run(share.name, func(b *testing.B) {
			s := newSite(b, share)
			s.setUp()
			s.bms1.OK(asZope("touch /mnt/zodb/peer"))
			s.until(s.bms2, asZope("cat /mnt/zodb/peer"))
			peer := s.lag(fmt.Sprint("python3 /host/growth.py make /mnt/zodb/peer ", samples), s.bms2,
				"/mnt/zodb/peer", samples)
			plain := s.lag(commits("plain", samples), s.bms2, "/srv/zeo/Data.fs", samples)
			b.ReportMetric(plain, "s/commit")
			b.ReportMetric(plain/peer, "x-peer")
			b.ReportMetric(s.lag(commits("blob", samples), s.bms2, "/srv/zeo/Data.fs", samples), "s/blob")

			// Until the server has the first commit after the death of the standby.
			afterDeath := func() float64 {
				s.bms2.OK(asZope("cat /mnt/zodb/journal/* >/dev/null"))
				s.bms2.Cable(false)
				defer s.bms2.Cable(true)
				return s.lag(commits("plain", 1), s.nas, "/export/journal/*", 1)
			}
			s.beginJournal()
			b.ReportMetric(afterDeath(), "s/death")
			s.losesTheNetwork()
			b.ReportMetric(afterDeath(), "s/death-after-outage")
		})
	}
}

// lag returns the median time from the n changes that a script makes on bms1 until a file of a host grows. All guests
// have the clock of this host.
func (s *site) lag(script string, host *guest.Guest, file string, n int) float64 {
	seeing := host.Start(asZope(fmt.Sprint("python3 /host/growth.py see ", file, " ", n)))
	made := strings.Fields(s.bms1.OK(asZope(script)))
	var lags []float64
	for i, seen := range strings.Fields((<-seeing).Output) {
		to, err := strconv.ParseFloat(seen, 64)
		require.NoError(s.t, err)
		from, err := strconv.ParseFloat(made[i], 64)
		require.NoError(s.t, err)
		lags = append(lags, to-from)
	}
	slices.Sort(lags)
	return lags[n/2]
}
