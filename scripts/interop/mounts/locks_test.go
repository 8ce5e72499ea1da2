//go:build interop

package mounts

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/scripts/interop/guest"
)

// Both hosts have their repository on the share, whose server keeps the locks of a dead host.
func TestAPromotedHostBacksUpDespiteTheLocksOfTheDeadMaster(t *testing.T) {
	onEachShare(t, func(s *site) {
		for _, host := range []*guest.Guest{s.bms1, s.bms2} {
			host.OK(`mkdir /etc/zodbrepl; printf '%s\n' 'data: /srv/zeo/Data.fs' 'blobs: /srv/zeo/blobs' \
				'repository: /mnt/zodb' 'from: /mnt/zodb' >/etc/zodbrepl/zodbrepl.yaml`)
		}
		s.bms1.OK(asZope("zodbrepl backup --live >/tmp/live.log 2>&1 &"))
		s.until(s.nas, "ls /export/journal/*")
		s.bms2.OK(asZope("zodbrepl watch --once"))
		require.Contains(s.t, s.bms1.OK(asZope("zodbrepl status")), " a live backup is running")
		busy := s.bms2.Run(asZope("zodbrepl backup"))
		require.Equal(s.t, 75, busy.Code, busy.Output)
		require.Regexp(s.t, `in use by process \d+ on bms1`, busy.Output)
		s.bms1.OK(asZope("exec 9<>/mnt/zodb/zodbrepl.lock; flock 9; sleep 1d &")) // as during an increment

		s.now("the master loses its power")
		s.bms1.Cut()
		s.bms2.OK(asZope("zodbrepl promote"))
		s.now("promoted")
		require.Contains(s.t, s.bms2.OK(asZope("zodbrepl status")), "no live backup is running")
		s.commit(s.bms2, "blob plain")
		s.until(s.bms2, asZope("zodbrepl backup")) // as cron would: NFS 4 blocks until the master's lease has expired
		s.now("backed up")
		require.Equal(s.t, s.database(s.bms2), s.nas.OK(
			"cd /tmp; /host/zodbrepl recover -r /export -o Data.fs --blobs blobs >/dev/null 2>&1; "+hashes))
	})
}
