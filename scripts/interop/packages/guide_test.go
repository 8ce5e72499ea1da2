//go:build interop

package packages

import (
	"fmt"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/s3test"
	"zodbrepl/scripts/interop/built"
	"zodbrepl/scripts/interop/machine"
	"zodbrepl/scripts/interop/runbook"
)

const (
	zeoUnit = `[Service]
User=zope
ExecStart=/opt/zope/bin/python -m ZEO.runzeo -C /srv/zeo/etc/zeo.conf
[Install]
WantedBy=multi-user.target
`
	// mail stands for the host's mail program.
	mail = "#!/bin/sh\n{ echo \"$(id -un): $*\"; cat; } >>/var/mail/sent\n"

	// upload commits a blob with the text of its argument, and prints the id of that transaction.
	upload = `import sys, ZEO, ZODB.blob
db = ZEO.DB(8100, blob_dir="/var/tmp/blobs")
with db.transaction() as connection:
    connection.root()[sys.argv[1]] = ZODB.blob.Blob(sys.argv[1].encode())
print(db.lastTransaction().hex())
db.close()`

	// hashes prints the hashes of the database and of its blobs.
	hashes = `cd /srv/zeo; sha256sum Data.fs; find blobs -name '*.blob' | sort | xargs sha256sum`

	// undone is the text of the blob that a recovery of the master takes back.
	undone = "to be undone"

	// standbyHashes omits that blob, which a standby keeps for a while after it has rejoined.
	standbyHashes = hashes + ` | grep -v "$(printf '` + undone + `' | sha256sum | cut -c-64)"`

	// enabled prints the units of zodbrepl that start at boot.
	enabled = `find /etc/systemd/system -path '*.wants/zodbrepl*' -printf '%f\n' | sort`

	masterKey = "/etc/zodbrepl/keys/recovery.key"
	siteZone  = "Asia/Kolkata" // far from UTC in all seasons
)

// reader is a site with the real Plone database, a real ZEO server and a real bucket, whose operator reads the guide.
type reader struct {
	*site
	made      string
	key       string   // the operator's copy of recovery.key
	undoneTID string   // the transaction that the rollback has undone
	pings     sync.Map // the paths that the dead man's switch has got
}

// followTheGuide does every section of the guide in its order, and undoes a bad edit beside the service.
func followTheGuide(t *testing.T, made string) {
	r := newReader(t, made)
	bms1 := r.lan.Add("bms1")
	bms2 := r.lan.Add("bms2")
	bms3 := r.lan.Add("bms3")
	laptop := r.lan.Add("laptop")

	r.backsUp(bms1)
	r.drills(laptop)

	r.installSite(bms2)
	r.bringKey(bms2, r.steps("Add a standby"))
	r.replicates(bms1, bms2, "second")

	r.getsAlerts(bms1)
	r.getsAFileBack(bms1)
	r.recoversTheSite(bms1, bms2)
	r.losesTheDisk(bms1, bms2)
	r.survivesReboots(bms1, bms2)
	r.refusesARehearsal(bms3, bms1, bms2)
	r.failsOver(bms1, bms2)
	r.losesAllHosts(bms3, bms2, bms1)
}

func newReader(t *testing.T, made string) *reader {
	r := &reader{site: newSite(t), made: made}
	r.dist = "/root"
	bucket := s3test.Start(t)
	endpoint, err := url.Parse(bucket.Endpoint)
	require.NoError(t, err)
	store := r.serve(httputil.NewSingleHostReverseProxy(endpoint))
	deadMansSwitch := r.serve(http.HandlerFunc(func(_ http.ResponseWriter, request *http.Request) {
		r.pings.Store(request.URL.Path, true)
	}))
	r.fill = append(r.fill, "https://s3.example.org", store, "acme-backup", bucket.Bucket,
		"ACCESS-KEY", string(s3test.Owner), "SECRET-KEY", s3test.Owner.Secret(), "https://hc-ping.com", deadMansSwitch,
		"/Plone/docs/contract.pdf", "/Volto/section-2/report-4.pdf", "/Plone --deleted", "/Volto --deleted",
		"/Plone/about", "/Plone/news/year-0/page-4", "HOST-CHECK", "$(hostname)")
	r.answers = answers{
		"Access key ID":     func(*machine.Machine) string { return string(s3test.Owner) },
		"Secret access key": func(*machine.Machine) string { return s3test.Owner.Secret() },
		"URL of the store":  func(*machine.Machine) string { return store },
		"switched off for":  func(*machine.Machine) string { return "yes" },
		"Paste your copy": func(m *machine.Machine) string {
			r.key = r.sh(m, "cat "+masterKey)
			return r.key
		},
	}
	return r
}

// serve returns the URL at which the machines reach a handler.
func (r *reader) serve(handler http.Handler) string {
	listener := r.lan.Listen()
	go func() { _ = http.Serve(listener, handler) }()
	return "http://" + listener.Addr().String()
}

func (r *reader) steps(heading string) []runbook.Step {
	return runbook.Steps(r.t, root+"/docs/*.md", heading)
}

// installSite boots a machine that has ZEO and its user, but no database.
func (r *reader) installSite(m *machine.Machine) {
	venv, err := filepath.Abs(root + "/.venv")
	require.NoError(r.t, err)
	python, err := filepath.EvalSymlinks(venv + "/bin/python")
	require.NoError(r.t, err)
	m.Bind(venv, "/opt/zope")
	if prefix := filepath.Dir(filepath.Dir(python)); prefix != "/usr" {
		m.Bind(prefix, prefix)
		require.NoError(r.t, os.Chmod(m.Path("/root"), 0o711)) // it may be there
	}
	m.Bind(r.made, "/mnt/dist")
	m.Write("/etc/systemd/system/zeo.service", zeoUnit, 0o644)
	m.Write("/usr/local/bin/mail", mail, 0o755)
	m.Write("/srv/upload.py", upload, 0o644)
	m.Write("/var/mail/sent", "", 0o666)
	r.boot(m)
	r.sh(m, "useradd --system --user-group --create-home zope; chown zope: /srv/zeo; cp /mnt/dist/*.deb .; "+
		"ln -sf /usr/share/zoneinfo/"+siteZone+" /etc/localtime; echo "+siteZone+" >/etc/timezone")
	const hasNoCloud = " printenv AWS_EC2_METADATA_DISABLED"
	r.sh(m, hasNoCloud+"; systemd-run -qP"+hasNoCloud+"; su - zope -c '"+hasNoCloud+"'")
}

// bringKey does steps with the operator's copy of recovery.key, which only root can read, and which is then removed.
func (r *reader) bringKey(m *machine.Machine, steps []runbook.Step) {
	r.t.Helper()
	m.Write(r.dist+"/recovery.key", r.key+"\n", 0o600)
	r.follow(steps...)
	r.sh(m, "rm recovery.key")
}

func (r *reader) cut(m *machine.Machine) {
	m.Cut()
	r.up = slices.DeleteFunc(r.up, func(other *machine.Machine) bool { return other == m })
}

func (r *reader) upload(m *machine.Machine, text string) (tid string) {
	r.t.Helper()
	return output(r.t, m.Command("/opt/zope/bin/python", "/srv/upload.py", text))
}

// requireSame waits until a standby has the Data.fs and the blobs of its master.
func (r *reader) requireSame(standby, master *machine.Machine) {
	r.t.Helper()
	sum := r.sh(master, "cd /srv/zeo; sha256sum Data.fs")
	r.until(standby, fmt.Sprintf("cd /srv/zeo; echo '%s' | sha256sum -c", sum))
	want := r.sh(master, standbyHashes) // it may have been a standby
	require.Subset(r.t, strings.Split(r.sh(standby, hashes), "\n"), strings.Split(want, "\n"))
}

// replicates commits a blob, and waits until the standby has it, and all is well on every host.
func (r *reader) replicates(master, standby *machine.Machine, text string) {
	r.t.Helper()
	r.upload(master, text)
	r.requireSame(standby, master)
	r.requireWell()
}

// requireWell waits until check is OK on every running host, for root and for the service's user. Each must run the
// service, and no other unit.
func (r *reader) requireWell() {
	r.t.Helper()
	for _, m := range r.up {
		r.until(m, "zodbrepl check; su - zope -c 'zodbrepl check'; systemctl is-active zodbrepl@main")
		require.Equal(r.t, "zodbrepl@main.service", r.sh(m, enabled), m.Name)
		require.Empty(r.t, r.sh(m, "find /srv/zeo /var/backups/zodb ! -user zope ! -path '/srv/zeo/etc*'"), m.Name)
	}
}

// chooseNow makes the manual's examples of a time select the present state, and no later commit.
func (r *reader) chooseNow() {
	zone, err := time.LoadLocation(siteZone)
	require.NoError(r.t, err)
	now := time.Now()
	r.fill = append([]string{"--at 10:30", "--at " + now.In(zone).Format(time.TimeOnly)}, r.fill...)
	time.Sleep(time.Until(now.Truncate(time.Second).Add(time.Second)))
}

func (r *reader) backsUp(master *machine.Machine) {
	r.installSite(master)
	built.CopyPloneSite(r.t, root, master.Path("/srv/zeo"))
	r.sh(master, "chown -R zope: /srv/zeo; systemctl enable --now zeo")
	r.upload(master, "first")

	r.follow(r.steps("Back up one host to a bucket")...)
	require.Contains(r.t, r.key, "AGE-SECRET-KEY-")
	require.Empty(r.t, r.sh(master, "find /etc /root /srv -name recovery.key"))
	r.sh(master, "grep -x 'prune-targets: true' /etc/zodbrepl/zodbrepl.yaml")
	r.requireWell()
}

// drills runs the drill on a machine that has only the binary, and all its commands in one shell.
func (r *reader) drills(laptop *machine.Machine) {
	laptop.Bind(r.made, "/mnt/dist")
	r.boot(laptop)
	r.sh(laptop, "rm -r /srv/zeo; install /mnt/dist/zodbrepl-linux-"+runtime.GOARCH+" /usr/local/bin/zodbrepl")

	steps := r.steps("Test your copy of the key")
	require.Len(r.t, steps, 2)
	steps[1].Command = steps[0].Command + "; " + steps[1].Command
	r.bringKey(laptop, steps[1:])
	r.cut(laptop)
}

func (r *reader) getsAlerts(master *machine.Machine) {
	r.follow(r.steps("Get alerts")...)
	for _, m := range r.up {
		require.NotEmpty(r.t, r.sh(m, "cat /var/mail/sent"), "the test mail of %s", m.Name)
		r.requirePing(m)
		require.Empty(r.t, r.sh(m, "runuser -u nobody -- grep -rls /"+m.Name+" /etc/zodbrepl || :"), "a secret URL")
	}

	// Only check reports a disk that is filling up.
	r.sh(master, ": >/var/mail/sent; echo 'min-free: 1000T' >>/etc/zodbrepl/zodbrepl.yaml")
	r.until(master, "grep '^zope: .*free.* root$' /var/mail/sent")
	r.sh(master, "sed -i '$d' /etc/zodbrepl/zodbrepl.yaml")
	r.requireWell()
}

// requirePing waits for the next ping of a host.
func (r *reader) requirePing(m *machine.Machine) {
	r.t.Helper()
	require.Eventually(r.t, func() bool {
		_, isPinged := r.pings.LoadAndDelete("/" + m.Name)
		return isPinged
	}, patience, 100*time.Millisecond, "a ping of %s", m.Name)
}

func (r *reader) getsAFileBack(master *machine.Machine) {
	r.chooseNow()
	r.follow(r.steps("Get a file back")...)
	file := r.sh(master, "sha256sum <contract.pdf | cut -c-64")
	require.Contains(r.t, r.sh(master, hashes), file, "the file is one of the blobs")
	require.Contains(r.t, r.sh(master, "cat page.html"), "Grüße, 世界 0 4")

	r.follow(r.steps("Undo a bad edit")...)
	r.requireWell()
}

// hashesUpToNow is hashes for the bytes that Data.fs has now. After a recovery, empty transactions follow them.
func (r *reader) hashesUpToNow(m *machine.Machine) string {
	size := r.sh(m, "stat -c %s /srv/zeo/Data.fs")
	beginning := "head -c " + size + " Data.fs | sha256sum | sed 's/-$/Data.fs/'"
	return strings.Replace(hashes, "sha256sum Data.fs", beginning, 1)
}

func (r *reader) recoversTheSite(master, standby *machine.Machine) {
	r.chooseNow()
	want, recovered := r.sh(master, hashes), r.hashesUpToNow(master)
	r.undoneTID = r.upload(master, undone)
	r.requireSame(standby, master)

	r.follow(r.steps("Recover the whole site")...)
	require.Equal(r.t, want, r.sh(master, recovered))
	r.requireSame(standby, master)
	require.Empty(r.t, r.sh(master, "find /srv/zeo -name '*.replaced*'"), "the guide removes nothing there")
	r.sh(standby, "rm -r /srv/zeo/Data.fs.diverged-*")
	r.requireWell()
}

// losesTheDisk follows the variant of that section for a lost Data.fs.
func (r *reader) losesTheDisk(master, standby *machine.Machine) {
	want, recovered := r.sh(master, hashes), r.hashesUpToNow(master)
	r.sh(master, "systemctl stop zeo; cd /srv/zeo; rm -r Data.fs* blobs")
	r.sh(master, "zodbrepl recover --at latest --in-place; systemctl start zeo")
	require.Equal(r.t, want, r.sh(master, recovered))
	r.replicates(master, standby, "on a new disk")
}

// readsUndoneWork recovers a point of the first chain, which a later master has only in the bucket.
func (r *reader) readsUndoneWork(m *machine.Machine, options string) {
	r.t.Helper()
	r.sh(m, "zodbrepl recover --at "+r.undoneTID+" -o old.fs --blobs old-blobs "+options)
	r.sh(m, "grep -rqx '"+undone+"' old-blobs")
}

func (r *reader) survivesReboots(master, standby *machine.Machine) {
	master.PowerOff()
	standby.Cut()
	master.Boot()
	standby.Boot()
	r.replicates(master, standby, "after a reboot")
}

// refusesARehearsal follows "All hosts are lost" while they are not, and switches the new host off again.
func (r *reader) refusesARehearsal(spare, master, standby *machine.Machine) {
	r.installSite(spare)
	steps := r.steps("All hosts are lost")[:2]
	steps[1].Sees = []string{"exit code 3", "...the master bms1 is still backing up..."}
	// The operator says that the master is off, so only its backups can show otherwise.
	const edit = "/opt/zope/bin/python /srv/upload.py edit; zodbrepl backup --name $(mktemp -u XXXXXX)"
	r.sh(master, "systemd-run -q -u editor sh -c 'while sleep 3; do "+edit+"; done'")
	r.bringKey(spare, steps)
	r.sh(master, "systemctl stop editor")
	r.sh(spare, "test ! -e /srv/zeo/Data.fs")
	require.Empty(r.t, r.sh(spare, enabled))
	r.cut(spare)

	r.replicates(master, standby, "after a rehearsal")
}

// failsOver loses the master with a commit that it could not ship, and lets it return.
func (r *reader) failsOver(old, standby *machine.Machine) {
	before := r.sh(old, hashes)
	promoted := strings.Replace(standbyHashes, hashes, r.hashesUpToNow(old), 1)
	old.Cable(false)
	r.upload(old, "never shipped")
	r.cut(old)

	r.follow(r.steps("Failover: the master is lost")...)
	require.Equal(r.t, before, r.sh(standby, promoted))
	r.upload(standby, "after the failover")
	r.until(standby, "zodbrepl status | grep 's3://.*: is up to date'")
	r.requireWell()
	r.readsUndoneWork(standby, "")
	r.pings.Clear()
	r.requirePing(standby)

	r.restart(old)
	r.bringKey(old, r.steps("The old master returns"))
	r.replicates(standby, old, "after the return")
	r.sh(old, "grep -q 'never shipped' /srv/zeo/Data.fs.diverged-????????????????")
}

func (r *reader) restart(m *machine.Machine) {
	m.Boot()
	r.up = append(r.up, m)
}

func (r *reader) losesAllHosts(spare, master, standby *machine.Machine) {
	want := r.sh(master, standbyHashes)
	recovered := r.hashesUpToNow(master)
	r.cut(master)
	r.cut(standby)

	r.restart(spare)
	r.bringKey(spare, r.steps("All hosts are lost"))
	require.Equal(r.t, want, r.sh(spare, recovered))
	r.upload(spare, "after the restore")
	r.until(spare, "zodbrepl status | grep 's3://.*writer.key: is up to date'")
	r.sh(spare, "test ! -e "+masterKey)
	spare.Write("/root/recovery.key", r.key+"\n", 0o600)
	r.readsUndoneWork(spare, "--key recovery.key")
	r.requireWell()
}
