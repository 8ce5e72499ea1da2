//go:build interop

package hosts

import (
	"path/filepath"
	"testing"

	"zodbrepl/restore/restoretest"

	"github.com/stretchr/testify/require"
)

// Set-up, a standby that was down, a repair, divergence, failover and failback through a directory that both
// hosts see.
func TestTheRunbooksOfASharedDirectory(t *testing.T) {
	t.Parallel()
	s := newSite(t, "bms1", "bms2")
	s.configuredAsInTheREADME("http: :8001", "before-promote: touch /srv/zeo/fenced")
	s.create("bms1")
	s.ok("bms1", "zope", "systemctl start zeo")
	s.try("The master")
	s.try("The history")
	s.try("The standby")
	s.try("Is it well?")
	s.kill("bms2")
	s.boot("bms2")
	s.try("The standby is down")
	s.try("Health over HTTP")
	s.commits("bms1")
	s.ok("bms1", "zope", "zodbrepl backup -f /srv/zeo/Data.fs -r /var/backups/zodb --target /mnt/zodb")
	s.try("The repository is damaged")
	before := s.bytes("bms1")
	restoretest.Overwrite(t, s.path("bms1", "srv/zeo/Data.fs"), 200, make([]byte, 100))
	s.try("Repair Data.fs")
	require.True(t, before == s.bytes("bms1"))
	s.commits("bms1")
	s.ok("bms1", "zope", "zodbrepl backup -f /srv/zeo/Data.fs -r /var/backups/zodb --target /mnt/zodb")

	// Somebody starts ZEO on the standby.
	s.follows("bms2", "bms1")
	s.ok("bms2", "zope", "systemctl stop zodbrepl@main && systemctl start zeo")
	s.commits("bms2")
	s.ok("bms2", "zope", "systemctl start zodbrepl@main")
	s.try("Divergence")
	require.True(t, s.bytes("bms1") == s.bytes("bms2"))

	s.commits("bms1") // which are lost
	s.kill("bms1")
	s.try("Failover: the master is lost")
	require.FileExists(t, s.path("bms2", "srv/zeo/fenced"), "the hook of the configuration has run")
	s.commits("bms2")
	s.backedUp("bms2", "/mnt/zodb")
	s.boot("bms1")
	s.try("The former master comes back")
	s.follows("bms1", "bms2")
}

const acceptsHandover, startsZEO = "accept-handover: true", "exec: systemctl start zeo"

// The planned exchange through a directory that both hosts see.
func TestTheRunbookOfTheExchangeInASharedDirectory(t *testing.T) {
	t.Parallel()
	s := newSite(t, "bms1", "bms2")
	s.configuredAsInTheREADME(acceptsHandover, startsZEO)
	s.create("bms1")
	s.ok("bms1", "zope", "zodbrepl backup && systemctl start zeo zodbrepl@main")
	s.try("The standby")
	s.commits("bms1")
	s.try("Planned exchange (handover)")
	s.commits("bms2")
	s.follows("bms1", "bms2")
}

// The planned exchange, between repositories on both hosts.
func TestTheRunbookOfTheExchange(t *testing.T) {
	t.Parallel()
	s := newSite(t, "bms1", "bms2")
	s.trusted()
	s.configured("/var/backups/zodb", acceptsHandover, startsZEO)
	s.set("bms1", "targets", "[sftp://zope@bms2/var/backups/zodb]")
	s.set("bms2", "targets", "[sftp://zope@bms1/var/backups/zodb]")
	s.create("bms1")
	s.ok("bms1", "zope", "systemctl start zeo")
	for _, host := range []string{"bms1", "bms2"} {
		s.ok(host, "root", "install -d -o zope -g zope /var/backups/zodb")
	}
	s.ok("bms1", "zope", "zodbrepl backup && systemctl start zodbrepl@main")
	s.try("The standby")
	s.commits("bms1")
	s.try("Planned exchange (handover)")
	s.commits("bms2")
	s.follows("bms1", "bms2")
}

// Two standbys of one master are both promoted while neither sees the other, and clients write to both.
func TestTheRunbookOfASplitBrain(t *testing.T) {
	t.Parallel()
	s := newSite(t, "bms1", "bms2")
	s.configured("/mnt/zodb", "blobs: /srv/zeo/blobs")
	s.blobDirectories()
	commit(t, s.path("bms1", "srv/former.fs"), 5)
	s.ok("bms1", "zope", "zodbrepl backup -f /srv/former.fs -r /mnt/zodb")
	for _, host := range []string{"bms1", "bms2"} {
		s.ok(host, "zope", "zodbrepl watch --once --from /mnt/zodb --data /srv/zeo/Data.fs")
	}
	s.ok("bms1", "zope", "mv /mnt/zodb /mnt/away")
	for _, host := range []string{"bms1", "bms2"} {
		s.ok(host, "zope", "zodbrepl promote --no-drain --data /srv/zeo/Data.fs --exec 'systemctl start zeo'")
		s.commits(host)
	}
	s.ok("bms1", "zope", "mv /mnt/away /mnt/zodb")
	s.set("bms1", "repository", "/mnt/one")
	s.set("bms2", "from", "/mnt/one")
	s.try("Split brain: both were promoted")
	require.True(t, s.bytes("bms1") == s.bytes("bms2"))
	s.commits("bms1")
	s.follows("bms2", "bms1")
}

// exchanged lets each of two hosts play the part of the other.
var exchanged = []string{"bms1", "bms2", "bms2", "bms1"}

// Over SFTP the accounts that the page describes suffice: each directory is written by both, whatever their umask.
func TestTheRunbooksOfSFTP(t *testing.T) {
	t.Parallel()
	s := newSite(t, "bms1", "bms2")
	s.configured("/srv/zodbship/increments", "accept-handover: true")
	s.create("bms1")
	s.ok("bms1", "zope", "systemctl start zeo")
	s.try("The master")
	s.try("The account on bms2 (push)")
	s.try("The account on bms2 (push)", exchanged...)
	const preflight = "zodbrepl check --preflight --min-free 1 -f /srv/zeo/Data.fs "
	s.ok("bms1", "zope", preflight+"-r /var/backups/zodb --target sftp://bms2/increments")
	s.ok("bms1", "zope", "zodbrepl ship -r /var/backups/zodb --target sftp://bms2/increments")
	s.ok("bms2", "zope", preflight+"--from /srv/zodbship/increments")
	s.set("bms1", "repository", "/var/backups/zodb")
	s.set("bms1", "targets", "[sftp://bms2/increments]")
	s.set("bms2", "targets", "[sftp://bms1/increments]")
	s.ok("bms1", "root", "systemctl start zodbrepl@main")
	s.try("The standby")

	s.loses("bms1")
	s.try("bms1 is lost")
	s.commits("bms2")
	s.boot("bms1")
	s.try("bms1 returns")
	s.set("bms1", "repository", "/srv/zodbship/increments")
	s.replicates("bms2", "bms1")
	s.try("bms1 gets the role back")
	s.replicates("bms1", "bms2")
	s.try("bms1 gets the role back", exchanged...)
	s.replicates("bms2", "bms1")

	// This master backs up its lost commits into the directory that it is going to follow.
	s.loses("bms2")
	s.try("bms1 is lost", exchanged...)
	s.commits("bms1")
	s.boot("bms2")
	s.try("bms1 returns", exchanged...)
	s.replicates("bms1", "bms2")

	for host := range s.hosts {
		s.ok(host, "root", "systemctl stop zodbrepl@main")
		fulls, err := filepath.Glob(s.path(host, "srv/zodbship/increments/*.fsz"))
		require.NoError(t, err)
		require.Len(t, fulls, 1, "everything continued with deltas")
		s.ok(host, "zope", "zodbrepl verify -r /srv/zodbship/increments")
		s.repozoVerifies(host, "/srv/zodbship/increments")
	}
}

// The same with accounts that can only read: each host writes its own repository.
func TestTheRunbooksOfPulling(t *testing.T) {
	t.Parallel()
	s := newSite(t, "bms1", "bms2")
	s.configured("/var/backups/zodb")
	s.set("bms1", "from", "sftp://zodbread@bms2/zodb")
	s.set("bms2", "from", "sftp://zodbread@bms1/zodb")
	s.create("bms1")
	s.ok("bms1", "zope", "systemctl start zeo")
	s.try("The master")
	s.ok("bms2", "root", "install -d -o zope -g zope /var/backups/zodb")
	s.try("The account on bms1 (pull)")
	s.try("The account on bms1 (pull)", exchanged...)
	s.try("The standby")
	s.loses("bms1")
	s.boot("bms1")
	s.try("With accounts that can only read")
	s.replicates("bms1", "bms2")
}

func TestTheRunbooksOfACascade(t *testing.T) {
	t.Parallel()
	s := newSite(t, "bms1", "bms2", "bms3")
	s.configured("/srv/zodbship/increments")
	s.create("bms1")
	s.ok("bms1", "zope", "systemctl start zeo")
	s.try("The master")
	s.try("The account on bms2 (push)")
	s.try("The account on bms2 (push)", "bms1", "bms2", "bms2", "bms3")
	s.try("The account on bms2 (push)", "bms1", "bms3", "bms2", "bms1")
	s.mayShip("bms1", "bms3")
	s.mayShip("bms3", "bms2")
	s.mayShip("bms2", "bms1")
	s.set("bms1", "repository", "/var/backups/zodb")
	s.set("bms1", "targets", "[sftp://bms2/increments]")
	s.set("bms2", "targets", "[sftp://bms1/increments, sftp://bms3/increments]")
	s.set("bms3", "targets", "[sftp://bms1/increments, sftp://bms2/increments]")
	s.ok("bms1", "zope", "zodbrepl backup && systemctl start zodbrepl@main")
	s.try("The standby")
	s.try("Cascade: a third host")
	s.try("The standby", "bms2", "bms3")

	s.loses("bms1")
	s.try("bms2 is promoted, and bms3 follows it")
	s.loses("bms2")
	s.try("bms3 is promoted")
	s.boot("bms1")
	s.boot("bms2")
	s.try("Both others return")
	s.replicates("bms3", "bms1")
	s.follows("bms2", "bms3")
}

func TestTheRunbookOfALostRepository(t *testing.T) {
	t.Parallel()
	s := newSite(t, "bms1")
	s.configuredAsInTheREADME()
	s.create("bms1")
	s.try("The master")
	const backup = "ZODBREPL_TARGETS='[]' zodbrepl backup -v -f /srv/zeo/Data.fs -r /var/backups/zodb"
	grow := func() { commit(t, s.path("bms1", "srv/zeo/Data.fs"), 2) }
	lose := func() { grow(); s.ok("bms1", "root", "rm -r /var/backups/zodb") }
	lose()
	s.try("The repository is lost")

	lose()
	s.ok("bms1", "root", "install -d -o zope -g zope /var/backups/zodb")
	s.ok("bms1", "zope", backup)
	require.Equal(t, 5, s.sh("bms1", "zope", backup+" --target /mnt/zodb").code)
	grow()
	s.try("A new history has begun there")
	s.ok("bms1", "zope", "zodbrepl verify -r /var/backups/zodb && zodbrepl verify -r /mnt/zodb")
	s.ok("bms1", "zope", "zodbrepl recover -r /mnt/zodb -o /srv/zeo/Recovered.fs && cmp /srv/zeo/*.fs")
}

// The master was promoted, so that its copy has a state that says so.
func TestTheRunbookOfACopiedHost(t *testing.T) {
	t.Parallel()
	s := newSite(t, "bms1", "bms2")
	s.configured("/mnt/zodb")
	s.blobDirectories()
	commit(t, s.path("bms1", "srv/former.fs"), 5)
	const backup = "zodbrepl backup -f /srv/zeo/Data.fs -r /mnt/zodb"
	s.ok("bms1", "zope", "zodbrepl backup -f /srv/former.fs -r /mnt/zodb")
	s.ok("bms1", "zope", "zodbrepl watch --once --from /mnt/zodb --data /srv/zeo/Data.fs")
	s.ok("bms1", "zope", "zodbrepl promote --data /srv/zeo/Data.fs && "+backup)
	must(t, "cp", "-a", s.path("bms1", "srv/zeo"), s.path("bms2", "srv"))
	commit(t, s.path("bms2", "srv/zeo/Data.fs"), 2)
	s.try("A host was renamed, or copied")
	require.Equal(t, 3, s.sh("bms1", "zope", backup).code)

	// A standby and its copy report for themselves.
	s.ok("bms1", "zope", "cd /srv; mkdir zeo/a; zodbrepl watch --once --from /mnt/zodb --data zeo/a/Data.fs; "+
		"cp -a zeo/a zeo/b; zodbrepl watch --once --from /mnt/zodb --data zeo/b/Data.fs")
	statuses := s.sh("bms1", "zope", "ls /mnt/zodb/standby | wc -l")
	require.Equal(t, "3\n", statuses.stdout, "those, and the one of the promoted node")
}

// A person runs commands as root, once. They leave nothing that zope cannot use.
func TestWhatRootHasRunIsNotInTheWay(t *testing.T) {
	t.Parallel()
	s := newSite(t, "bms1")
	s.create("bms1")
	s.ok("bms1", "root", "install -d -o zope -g zope /var/backups/zodb /srv/b")
	grow := func() { commit(t, s.path("bms1", "srv/zeo/Data.fs"), 2) }
	for _, user := range []string{"root", "zope", "root", "zope"} {
		grow()
		s.ok("bms1", user, "zodbrepl backup -f /srv/zeo/Data.fs -r /var/backups/zodb --target /mnt/zodb")
		s.ok("bms1", user, "zodbrepl watch --once --from /mnt/zodb --data /srv/b/Data.fs")
	}
	for _, user := range []string{"root", "zope"} {
		s.ok("bms1", user, "zodbrepl promote --data /srv/b/Data.fs")
		s.ok("bms1", user, "zodbrepl backup --full -f /srv/b/Data.fs -r /mnt/zodb")
	}
	grow()
	s.ok("bms1", "root", "zodbrepl rejoin --data /srv/zeo/Data.fs --from /mnt/zodb")
	s.ok("bms1", "zope", "zodbrepl watch --once --from /mnt/zodb --data /srv/zeo/Data.fs")
	others := s.sh("bms1", "root", "find /srv/zeo /srv/b /var/backups /mnt/zodb -mindepth 1 ! -user zope")
	require.Empty(t, others.stdout)
}
