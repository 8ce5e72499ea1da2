//go:build interop

package mounts

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
	"zodbrepl/scripts/interop/guest"
	"zodbrepl/scripts/interop/runbook"
)

// share is a way to serve /export of nas. All other options are the defaults, among them root_squash.
type share struct{ name, serve, fstab string }

const (
	serveNFS = `echo '/export bms?(rw,no_subtree_check)' >/etc/exports; systemctl enable --now nfs-server
		echo Y >/proc/fs/lockd/nlm_end_grace # a new server has no locks to recover`
	serveSamba = `printf '[zodb]\npath = /export\nread only = no\n' >/etc/samba/smb.conf
		printf 'secret\nsecret\n' | smbpasswd -s -a zope; systemctl enable --now smbd`
)

var (
	nfs4   = share{"nfs4", serveNFS, "nas:/export /mnt/zodb nfs vers=4.2"}
	nfs3   = share{"nfs3", serveNFS, "nas:/export /mnt/zodb nfs vers=3"}
	samba  = share{"samba", serveSamba, "//nas/zodb /mnt/zodb cifs username=zope,password=secret,uid=zope,gid=zope"}
	shares = []share{nfs4, nfs3, samba}
)

// patience outlasts the grace periods, leases and retransmissions of the servers.
const patience = 6 * time.Minute

const addZope = "useradd --uid 1000 --user-group --home-dir /srv/zeo zope\n"

// install is what the README presumes, and what the package does. make hosts tests the package itself.
const install = addZope + `install -d -o zope -g zope /srv/zeo /srv/zeo/etc /var/backups/zodb
ln -s /host/zodbrepl /usr/bin/
systemctl enable --no-reload remote-fs.target
cp /host/systemd/*.service /host/systemd/*.timer /etc/systemd/system/
cp /host/systemd/zodbrepl.rules /etc/polkit-1/rules.d/
printf '%s\n' '<zeo>' 'address 127.0.0.1:8100' '</zeo>' \
	'<filestorage 1>' 'path /srv/zeo/Data.fs' 'blob-dir /srv/zeo/blobs' '</filestorage>' >/srv/zeo/etc/zeo.conf
printf '%s\n' '[Service]' User=zope 'ExecStart=python3 -m ZEO.runzeo -C /srv/zeo/etc/zeo.conf' \
	>/etc/systemd/system/zeo.service
`

// site is the pair of the README, and its file server.
type site struct {
	t testing.TB
	share
	nas, bms1, bms2 *guest.Guest
	begun           time.Time
}

// onEachShare runs a test on a new site for each share. Most of the time they wait.
func onEachShare(t *testing.T, test func(*site)) {
	t.Parallel()
	for _, share := range shares {
		t.Run(share.name, func(t *testing.T) {
			t.Parallel()
			test(newSite(t, share))
		})
	}
}

// newSite returns a site without a configuration, in which bms1 has a database.
func newSite(t testing.TB, share share) *site {
	lan := newLAN(t)
	s := &site{t, share, lan.Add("nas"), lan.Add("bms1"), lan.Add("bms2"), time.Now()}
	t.Cleanup(s.explainFailure)
	s.nas.Boot()
	s.nas.OK(addZope + "install -d -o zope -g zope /export\n" + share.serve + "\nsync")
	for _, host := range []*guest.Guest{s.bms1, s.bms2} {
		host.Boot()
		host.OK(install + "echo " + share.fstab + " >/etc/fstab; mkdir /mnt/zodb; mount /mnt/zodb")
	}
	s.commit(s.bms1, "blob plain")
	return s
}

func (s *site) explainFailure() {
	for _, host := range []*guest.Guest{s.nas, s.bms1, s.bms2} {
		if s.t.Failed() && host.IsOn() {
			s.t.Log(host.Name, host.Run("journalctl -q -n 40 -t zodbrepl; dmesg | tail -5; cat /proc/locks").Output)
		}
	}
}

// now logs the next part of a test.
func (s *site) now(what string) {
	s.t.Helper()
	s.t.Logf("%4.0f s: %s", time.Since(s.begun).Seconds(), what)
}

func asZope(script string) string {
	return "HOME=/srv/zeo exec setpriv --reuid zope --regid zope --init-groups sh -ec " + fault.Quote(script)
}

// commit runs commit.py.
func (s *site) commit(host *guest.Guest, words string) {
	s.t.Helper()
	host.OK(asZope("python3 /host/commit.py " + words))
}

// until waits for the success of a script.
func (s *site) until(host *guest.Guest, script string) {
	s.t.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(2 * time.Second) {
		r := host.Run(script)
		if r.Code == 0 {
			return
		}
		require.True(s.t, time.Now().Before(deadline), "%s: %s\n%s", host.Name, script, r.Output)
	}
}

// hashes prints those of the database in the current directory.
const hashes = `find Data.fs blobs -name Data.fs -o -name '*.blob' | sort | xargs md5sum`

// cutEmptyEnd removes the 100 empty transactions of a promotion from the Data.fs in the current directory. It fails
// if they are not there.
const cutEmptyEnd = `[ $(tail -c 7050 Data.fs | grep -ao 'drop their caches' | wc -l) = 100 ] &&
	truncate -s -7050 Data.fs`

func (s *site) database(host *guest.Guest) string { return host.OK("cd /srv/zeo; " + hashes) }

// follows waits until a standby has the Data.fs and the blobs of its master.
func (s *site) follows(standby, master *guest.Guest) {
	s.t.Helper()
	s.until(standby, fmt.Sprintf("[ $(wc -c </srv/zeo/Data.fs) = %s ]", master.OK("wc -c </srv/zeo/Data.fs")))
	require.Equal(s.t, s.database(master), s.database(standby))
}

func (s *site) follow(steps ...runbook.Step) {
	s.t.Helper()
	for _, step := range steps {
		host := map[string]*guest.Guest{"bms1": s.bms1, "bms2": s.bms2}[step.Host]
		script := strings.ReplaceAll(step.Command, "-TID", "-"+strings.Repeat("?", 16))
		if step.User == "zope" && !strings.HasPrefix(script, "systemctl ") { // as the runbooks say
			script = asZope(script)
		}
		step.Follow(s.t, patience, func() (int, string) {
			r := host.Run(script)
			return r.Code, r.Output
		})
	}
}

func (s *site) runbook(heading string) {
	s.t.Helper()
	s.now(heading)
	s.follow(runbook.Steps(s.t, root+"/docs/*.md", heading)...)
}

// setUp starts ZEO, and follows the README from after the installation. It returns the last step: the promotion.
func (s *site) setUp() runbook.Step {
	s.t.Helper()
	s.now("the README")
	s.bms1.OK("systemctl start zeo")
	steps := runbook.Steps(s.t, root+"/README.md", "A pair of hosts in ten minutes")
	s.follow(steps[1 : len(steps)-1]...)
	s.until(s.bms1, "ss -ltn | grep :8100 && sync")
	s.bms2.OK("sync")
	return steps[len(steps)-1]
}
