//go:build interop

package cluster

import (
	"os/exec"

	"github.com/stretchr/testify/require"

	"zodbrepl/scripts/interop/cached"
)

// noBackups keeps the timer's backups from running, until the next boot.
const noBackups = `d=/run/systemd/system/zodbrepl-backup.service.d; mkdir -p $d
printf '[Unit]\nConditionPathExists=/nonexistent\n' >$d/off.conf
systemctl daemon-reload; systemctl stop zodbrepl-backup`

// loseSeenCommit loses the master with a commit that two clients have in their caches. It ends the client that writes,
// whose commits would soon make them drop their caches anyway.
func (s *site) loseSeenCommit() {
	s.t.Helper()
	s.logf("the master is lost with a commit that clients have seen")
	require.NoError(s.t, s.client.cmd.Process.Kill())
	clients := cached.Clients{T: s.t, Address: address + ":8100",
		Python: func(args ...string) *exec.Cmd { return s.lan.Command(s.python(), args...) }}
	clients.Create()
	master := s.master()
	for _, h := range s.others(master) {
		s.until("the standbys have all", func() bool { return h.read(s.t, tids{}) == master.read(s.t, tids{}) })
	}

	s.ok(master, noBackups)
	clients.See()
	s.lose(master)
	s.moved(master)
	clients.RequireForgotten()
	clients.Commit()
}
