//go:build interop

package mounts

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestThePairOfTheREADMESurvivesItsShare(t *testing.T) {
	onEachShare(t, func(s *site) {
		promotion := s.setUp()
		s.replicates()
		s.seesNewNames()
		s.explainsDenials()

		s.now("the standby is cut off")
		s.beginJournal() // NFS 4 does not delegate a file again for a minute after a recall
		s.deliversWithoutStandby(func() { s.bms2.Cable(false) })
		s.bms2.Cable(true)
		s.replicates()

		s.now("the server loses its power")
		s.nas.Cut()
		s.commit(s.bms1, "blob plain")
		s.nas.Boot()
		s.replicates()

		s.losesTheNetwork()

		s.now("the standby loses its power")
		s.deliversWithoutStandby(s.bms2.Cut)
		s.bms2.Boot()
		s.replicates()

		s.now("the master is cut off, and loses its power")
		s.bms2.OK("systemctl kill -s STOP zodbrepl@main") // so the promotion has to read these commits
		s.deliver()
		delivered := s.database(s.bms1)
		s.bms1.Cable(false)
		s.commit(s.bms1, "plain")
		s.bms1.Cut()
		s.bms2.OK("systemctl kill -s KILL zodbrepl@main; systemctl stop zodbrepl@main")
		s.runbook("Failover: the master is lost")
		s.follow(promotion)
		s.bms2.OK("systemctl start zodbrepl@main")
		require.Equal(s.t, delivered,
			s.bms2.OK("cd $(mktemp -d) && cp -r /srv/zeo/Data.fs /srv/zeo/blobs . && "+cutEmptyEnd+" && "+hashes))

		s.commit(s.bms2, "blob plain")
		s.bms1.Cable(true)
		s.bms1.Boot()
		s.runbook("The former master comes back")
		s.follows(s.bms1, s.bms2)
		s.bms1.OK(asZope("zodbrepl verify -r /mnt/zodb"))
		s.now("done")
	})
}

// Commits with blobs wait for a shipment, which extends the .dat that a verify reads.
func TestAStandbyThatDiesAfterAVerifyDelaysNoShipment(t *testing.T) {
	t.Parallel()
	s := newSite(t, nfs4)
	s.setUp()
	s.replicates()
	s.bms2.OK(asZope("zodbrepl verify -r /mnt/zodb"))
	s.bms2.Cut()
	s.bms1.OK(asZope("zodbrepl backup --name now >/dev/null 2>&1 &"))
	s.until(s.nas, "ls /export/log/00001-0000000002")
	s.deliver()
	s.now("delivered")
	require.NotContains(t, s.bms1.OK("journalctl -u zodbrepl@main"), "commits are")
}

func (s *site) replicates() {
	s.t.Helper()
	s.commit(s.bms1, "blob plain")
	s.follows(s.bms2, s.bms1)
}

// A client remembers for up to a minute that a name did not exist. A standby asks for each entry before it exists.
func (s *site) seesNewNames() {
	open := asZope("/host/mounts.test open new/name")
	s.nas.OK(asZope("mkdir /export/new"))
	s.until(s.bms2, asZope("ls /mnt/zodb/new"))
	require.Contains(s.t, s.bms2.Run(open).Output, "no such file")
	s.nas.OK(asZope("touch /export/new/name"))
	if s.share == samba { // CIFS remembers it for one second, whatever a program does
		time.Sleep(2 * time.Second)
	}
	s.bms2.OK(open)
	s.bms2.OK(asZope("rm -r /mnt/zodb/new"))
}

func (s *site) explainsDenials() {
	if s.share == samba { // all users of a host have the account of the mount
		return
	}
	for _, command := range []string{"status", "recover -r /mnt/zodb -o /tmp/Data.fs"} {
		require.Regexp(s.t, `(?s)root_squash.*next:? +run zodbrepl as zope`, s.bms2.Run("zodbrepl "+command).Output)
	}
	s.bms2.OK("useradd --uid 1001 plone; install -d -o plone /srv/plone /srv/backups")
	s.bms2.OK(asZope("mkdir /mnt/zodb/new"))
	for _, dir := range []string{"/mnt/zodb", "/mnt/zodb/new"} {
		r := s.bms2.Run("runuser -u plone -- zodbrepl check --preflight -f /srv/plone/Data.fs -r /srv/backups " +
			"--target " + dir + " --from " + dir)
		require.NotZero(s.t, r.Code, r.Output)
		require.Regexp(s.t, `uids differ: .* 1000, .* plone \(uid 1001\).*\n +next: .* uid 1000`, r.Output)
	}

	s.bms2.OK(asZope("chmod 750 /mnt/zodb/new"))
	s.bms2.OK(`printf '<filestorage %s>\npath /srv/zeo/%s.fs\n</filestorage>\n' a a b b >/srv/zeo/etc/two.conf
		zodbrepl init /srv/zeo/etc/two.conf -r /var/backups/two --target /mnt/zodb/new -o /etc/two.yaml`)
	s.bms2.OK(asZope("rm -r /mnt/zodb/new/a /mnt/zodb/new/b; rmdir /mnt/zodb/new"))
}

// deliver commits, and waits until the server has that.
func (s *site) deliver() {
	s.t.Helper()
	s.commit(s.bms1, "blob plain")
	s.until(s.bms1, asZope("zodbrepl status | grep '/mnt/zodb: is up to date'"))
}

// beginJournal makes the live backup write an increment, and waits until the server has only the next journal.
func (s *site) beginJournal() {
	s.bms1.OK(asZope("zodbrepl backup --name n$(date +%s)"))
	s.until(s.nas, `cd /export; [ "$(ls journal)" = "$(ls log | tail -1)" ]`)
}

// deliversWithoutStandby verifies that the master does not wait for a standby that vanishes.
func (s *site) deliversWithoutStandby(vanish func()) {
	s.t.Helper()
	const stalls = "journalctl -u zodbrepl@main | grep 'commits are waiting' || :"
	before := s.bms1.OK(stalls)
	s.bms2.OK(asZope("zodbrepl status; cat /mnt/zodb/journal/* >/dev/null"))
	vanish()
	s.deliver()
	s.beginJournal()
	s.deliver()
	s.now("delivered")
	require.Equal(s.t, before, s.bms1.OK(stalls))
}

// losesTheNetwork lasts for longer than a lease of NFS 4.
func (s *site) losesTheNetwork() {
	s.now("the network fails")
	s.nas.Cable(false)
	over := time.After(100 * time.Second)
	s.commit(s.bms1, "plain blob")
	<-over
	status := "systemctl show -P StatusText zodbrepl@main"
	require.Contains(s.t, s.bms1.OK(status), "commits are not copied to /mnt/zodb immediately")
	s.nas.Cable(true)
	s.replicates()
	s.until(s.bms1, status+" | grep -v 'not copied'")
}
