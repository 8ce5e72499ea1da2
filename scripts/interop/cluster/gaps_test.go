//go:build interop

package cluster

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// kind is a row of the manual's table of gaps.
type kind string

const (
	harmless      kind = "a standby is lost, `watch` is killed, or the shared directory is full"
	plannedMove   kind = "planned move"
	zeoExits      kind = "ZEO exits"
	zeoHangs      kind = "ZEO hangs"
	masterLost    kind = "the master loses its power, its network or corosync"
	awaitsReply   kind = "the master is lost while the client waits for a reply"
	fencingIsLate kind = "the master is lost, and fencing fails for 15 seconds"
	fencingIsDown kind = "the master is lost, and fencing fails for a minute"
	shareHangs    kind = "the master is lost, and the shared directory hangs"
	allLost       kind = "all hosts lose their power, and boot at once"
	severalFail   kind = "two or three failures at once; an operator restarts the hosts after a minute"
)

var gapRow = regexp.MustCompile(`(?m)^\| (.+) \| [^|]+ \| (\d+) \|$`)

// limits returns the longest gap that the manual allows for each kind of failure.
func limits(t *testing.T) map[kind]time.Duration {
	t.Helper()
	page, err := os.ReadFile(root + "/docs/pacemaker.md")
	require.NoError(t, err)
	all := map[kind]time.Duration{}
	for _, row := range gapRow.FindAllStringSubmatch(string(page), -1) {
		seconds, err := strconv.Atoi(row[2])
		require.NoError(t, err)
		all[kind(row[1])] = time.Duration(seconds) * time.Second
	}
	return all
}

// checkGap reports whether a gap is within the manual's limit. Only an idle machine keeps the limits.
func (s *site) checkGap(k kind, gap time.Duration) bool {
	s.t.Helper()
	limit := limits(s.t)
	if k != harmless && s.client.orphaned.Load() && limit[awaitsReply] > limit[k] {
		s.logf("the client waited for a reply of the lost master")
		k = awaitsReply
	}
	return assert.True(s.t, gap <= limit[k], "no commit for %.1f s; the manual allows %.0f s for: %s", gap.Seconds(),
		limit[k].Seconds(), k)
}

var interruption = regexp.MustCompile(`.*Initiating \w+ operation (zeo_stop|zodb-ip_stop|zodb_demote)_0.*`)

// interruptions returns the journals' lines in which Pacemaker stops the address or ZEO, or demotes the master.
func (s *site) interruptions(since time.Time) (lines []string) {
	s.t.Helper()
	for _, h := range s.hosts {
		b, err := h.journal("--identifier", "pacemaker-controld", "--since", fmt.Sprintf("@%dus", since.UnixMicro()))
		require.NoError(s.t, err, "the journal of %s", h.Name)
		lines = append(lines, interruption.FindAllString(string(b), -1)...)
	}
	return lines
}

// checkEvents reports whether a harmless failure has left the master and the client's connection alone. The load of
// the machine has no part in that.
func (s *site) checkEvents(k kind, since time.Time, connection string) bool {
	s.t.Helper()
	switch k {
	case harmless:
		return assert.Empty(s.t, s.interruptions(since), "Pacemaker has interrupted the master") &&
			assert.NotEmpty(s.t, connection, "the client had no connection") &&
			assert.Equal(s.t, connection, s.connection(), "the client has lost its connection")
	case plannedMove:
		return assert.NotEmpty(s.t, s.interruptions(since), "interruptions are not recognised in the journals")
	}
	return true
}

func TestTheManualHasAGapForEachFaultAndAFaultForEachGap(t *testing.T) {
	played := map[kind]bool{severalFail: true}
	for _, f := range slices.Concat(faults, ofTheShare, ofTheLine) {
		played[f.kind] = true
	}
	documented := map[kind]bool{}
	for k := range limits(t) {
		documented[k] = true
	}
	require.Equal(t, played, documented)
}
