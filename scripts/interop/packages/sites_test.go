//go:build interop

package packages

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/scripts/interop/machine"
)

// customer is a site of an agency, with its own user and ZEO server.
type customer struct {
	name, user, dir, unit string
	uid, port             int
}

var (
	first     = customer{"main", "zope", "/srv/zeo", "zeo", 0, 8100}
	shop      = customer{"shop", "shop", "/srv/shop", "zeo-shop", 4101, 8101}
	club      = customer{"club", "club", "/srv/club", "zeo-club", 4102, 8102}
	customers = []customer{first, shop, club}
)

// agency is the reader of the page on several sites.
type agency struct{ *reader }

// hostThreeSites runs three sites of three users on two hosts, and fails one over alone.
func hostThreeSites(t *testing.T, made string) {
	a := agency{newReader(t, made)}
	a.answers["Paste your copy"] = func(m *machine.Machine) string {
		a.key = a.sh(m, "cat /etc/zodbrepl/sites/shop/keys/recovery.key")
		return a.key
	}
	bms1, bms2 := a.lan.Add("bms1"), a.lan.Add("bms2")
	shared := t.TempDir()
	for _, m := range []*machine.Machine{bms1, bms2} {
		m.Bind(shared, "/mnt/zodb")
		a.installCustomers(m)
	}
	for _, c := range customers {
		a.sh(bms1, "systemctl enable --now "+c.unit)
		a.commitTo(bms1, c, "first")
	}

	const addFirst = "zodbrepl init /srv/zeo/etc/zeo.conf --target /mnt/zodb/main --start"
	const addClub = "zodbrepl init /srv/club/etc/zeo.conf --storage club --target /mnt/zodb/club --start"
	bms1.Write("/etc/zodbrepl/environment", "AWS_SECRET_ACCESS_KEY=of-the-first-site\n", 0o600)
	a.sh(bms1, addFirst)
	a.refusesAPolkitRuleForAllServices(bms1, addClub)
	a.follow(a.steps("Add a site")...)
	a.sh(bms1, "install -d -m 700 -o nobody /var/backups/zodb-club /var/backups/zodb-club/log")
	require.Contains(t, a.sh(bms1, "! "+addClub+" 2>&1"), "has files of the user nobody")
	a.sh(bms1, "rm -r /var/backups/zodb-club; "+addClub)
	a.sh(bms2, addClub+" --standby; "+addFirst+" --standby")
	a.requireRoles(bms1, "master", "master", "master")
	a.requireSeparated(bms1)
	a.servesAll(bms1)

	a.commitTo(bms1, shop, "before the failover")
	bms1.Write("/root/recovery.key", a.key+"\n", 0o600)
	a.bringKey(bms2, a.steps("Fail one site over"))
	a.requireRoles(bms1, "master", "standby", "master")
	a.requireRoles(bms2, "standby", "promoted", "standby")

	for _, c := range customers {
		master, standby := bms1, bms2
		if c == shop {
			master, standby = bms2, bms1
		}
		a.commitTo(master, c, "after the failover")
		sum := a.sh(master, "cd "+c.dir+"; sha256sum Data.fs")
		a.until(standby, fmt.Sprintf("cd %s; echo '%s' | sha256sum -c", c.dir, sum))
	}
	a.sh(bms2, "grep -rqx 'before the failover' /srv/shop/blobs")
	a.requireSeparated(bms2)
}

func (a agency) installCustomers(m *machine.Machine) {
	a.installSite(m)
	a.sh(m, "dpkg -i ./zodbrepl_*_$(dpkg --print-architecture).deb")
	for _, c := range customers {
		own := strings.NewReplacer("/srv/zeo", c.dir, "8100", fmt.Sprint(c.port), "User=zope", "User="+c.user,
			"/var/tmp/blobs", "/var/tmp/blobs-"+c.name)
		m.Write(c.dir+"/etc/zeo.conf", own.Replace(zeoConf), 0o644)
		m.Write(c.dir+"/upload.py", own.Replace(upload), 0o644)
		m.Write("/etc/systemd/system/"+c.unit+".service", own.Replace(zeoUnit), 0o644)
		if c != first {
			a.sh(m, fmt.Sprintf("useradd --uid %d --user-group --create-home %s", c.uid, c.user))
		}
		a.sh(m, fmt.Sprintf("chown %[1]s: %[2]s; install -d -m 750 -o %[1]s -g %[1]s /mnt/zodb/%[3]s",
			c.user, c.dir, c.name))
	}
	a.sh(m, "chmod 755 /mnt/zodb; systemctl daemon-reload")
}

func (a agency) commitTo(m *machine.Machine, c customer, text string) {
	a.t.Helper()
	output(a.t, m.Command("/opt/zope/bin/python", c.dir+"/upload.py", text))
}

// requireRoles waits until all is well on a host, whose sites have these roles in the order of customers.
func (a agency) requireRoles(m *machine.Machine, roles ...string) {
	a.t.Helper()
	for i, c := range customers {
		a.until(m, fmt.Sprintf("zodbrepl status --storage %s | grep '^role *%s'; su - %s -c 'zodbrepl check'",
			c.name, roles[i], c.user))
		require.Equal(a.t, c.user, a.sh(m, "systemctl show -P User zodbrepl@"+c.name))
	}
	a.until(m, "zodbrepl check")
}

// requireSeparated lets each user try to read and to stop what belongs to the others.
func (a agency) requireSeparated(m *machine.Machine) {
	a.t.Helper()
	for _, c := range customers {
		for _, other := range customers {
			if other == c {
				continue
			}
			private := "/etc/zodbrepl/sites/" + other.name + " /var/backups/zodb-" + other.name
			if other == first {
				private = "/etc/zodbrepl/zodbrepl.yaml /etc/zodbrepl/environment /var/backups/zodb"
			}
			private += " /mnt/zodb/" + other.name + " " + other.dir + "/Data.fs.zodbrepl-service"
			as := "runuser -u " + c.user + " -- "
			require.Empty(a.t, a.sh(m, as+"find "+private+" -readable -o -writable 2>/dev/null || :"), c.name)
			require.Error(a.t, a.command(m, "root", as+"systemctl --no-ask-password stop zodbrepl@"+other.name).Run())
		}
		if c != first {
			environment := a.sh(m, "cat /proc/$(systemctl show -P MainPID zodbrepl@"+c.name+")/environ")
			require.NotContains(a.t, environment, "of-the-first-site")
		}
	}
}

// refusesAPolkitRuleForAllServices installs the manual's rule, first as it was when it also had zodbrepl@.
func (a agency) refusesAPolkitRuleForAllServices(m *machine.Machine, addSite string) {
	const rule = " /usr/share/doc/zodbrepl/examples/polkit/zodbrepl.rules >/etc/polkit-1/rules.d/zodbrepl.rules; " +
		"systemctl restart polkit"
	a.sh(m, `sed 's/|zodbrepl-/|zodbrepl[-@]/'`+rule)
	require.Contains(a.t, a.sh(m, "! "+addSite+" 2>&1"), "polkit lets the user zope stop zodbrepl@club")
	a.sh(m, "cat"+rule)
}

// servesAll starts the page of all sites, which no site's user may read.
func (a agency) servesAll(m *machine.Machine) {
	m.Write("/etc/systemd/system/zodbrepl-serve.service.d/override.conf",
		"[Service]\nUser=root\nCapabilityBoundingSet=CAP_DAC_READ_SEARCH\n", 0o644)
	a.sh(m, "systemctl daemon-reload; systemctl start zodbrepl-serve")
	a.until(m, "curl -fs 127.0.0.1:8230/healthz")
	require.Regexp(a.t, `(?s)#site-main.*#site-club.*#site-shop`, a.sh(m, "curl -fs 127.0.0.1:8230/"))
	for _, path := range []string{"/", "/status", "/metrics", "/healthz?format=json"} {
		require.NotContains(a.t, a.sh(m, "runuser -u club -- curl -s '127.0.0.1:8230"+path+"'"), "shop")
	}
}
