//go:build interop

package packages

import (
	"fmt"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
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
	mail = "#!/bin/sh\necho \"$2\" >>/srv/zeo/mails\n"

	// upload commits a blob with the text of its argument.
	upload = `import sys, ZEO, ZODB.blob
db = ZEO.DB(8100, blob_dir="/var/tmp/blobs")
with db.transaction() as connection:
    connection.root()[sys.argv[1]] = ZODB.blob.Blob(sys.argv[1].encode())
db.close()`

	// hashes prints the hashes of the database and of its blobs.
	hashes = `cd /srv/zeo; sha256sum Data.fs; find blobs -name '*.blob' | sort | xargs sha256sum`

	// undone is the text of the blob that a recovery of the master takes back.
	undone = "to be undone"

	// standbyHashes omits that blob, which a standby keeps for a while after it has rejoined.
	standbyHashes = hashes + ` | grep -v "$(printf '` + undone + `' | sha256sum | cut -c-64)"`

	firstSection = "Back up one host to a bucket"
	recoveryKey  = "/etc/zodbrepl/keys/recovery.key"
	manualTime   = "2026-03-04 10:30 CET"
)

// reader is a site with the real Plone database, a real ZEO server and a real bucket, whose operator reads the guide.
type reader struct {
	*site
	made  string
	pings sync.Map // the paths that the dead man's switch has got
}

// followTheGuide does every section of the guide in its order, and undoes a bad edit beside the live backup.
func followTheGuide(t *testing.T, made string) {
	r := newReader(t, made)
	bms1 := r.lan.Add("bms1")
	bms2 := r.lan.Add("bms2")
	bms3 := r.lan.Add("bms3")

	r.installSite(bms1)
	built.CopyPloneSite(t, root, bms1.Path("/srv/zeo"))
	r.sh(bms1, "chown -R zope: /srv/zeo; systemctl start zeo")
	r.upload(bms1, "first")
	setUp := r.steps(firstSection)
	r.follow(setUp[:len(setUp)-1]...)
	key := r.sh(bms1, "cat "+recoveryKey)
	r.follow(setUp[len(setUp)-1])
	r.sh(bms1, "test ! -e "+recoveryKey+"; grep -x 'prune-targets: true' /etc/zodbrepl/zodbrepl.yaml")

	r.prepareHost(bms2, key)
	r.follow(r.steps("Add a standby")...)
	r.upload(bms1, "second")
	r.requireSame(bms2, bms1)

	r.getsAlerts(bms1)
	r.getsAFileBack(bms1)
	r.recoversTheSite(bms1, bms2)

	r.upload(bms1, "third")
	r.requireSame(bms2, bms1)
	before := r.sh(bms1, hashes)
	r.cut(bms1)
	r.follow(r.steps("Failover: the master is lost")...)
	require.Equal(t, before, r.sh(bms2, standbyHashes))

	r.upload(bms2, "fourth")
	r.until(bms2, "su - zope -c 'zodbrepl status' | grep 's3://.*: has everything'")
	before = r.sh(bms2, standbyHashes)
	r.cut(bms2)
	r.prepareHost(bms3, key)
	r.follow(r.steps("All hosts are lost")...)
	require.Equal(t, before, r.sh(bms3, hashes))
	r.followOn(bms3, between(setUp, "sed -i", "zodbrepl status"))
	r.upload(bms3, "fifth")
	r.until(bms3, "su - zope -c 'zodbrepl status' | grep 's3://.*writer.key: has everything'")
	r.sh(bms3, "su - zope -c 'zodbrepl check'")
}

func newReader(t *testing.T, made string) *reader {
	r := &reader{site: newSite(t), made: made}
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
		"/Plone/about", "/Plone/news/year-0/page-4")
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

// between returns the steps from the command that begins with first, up to but without the one that begins with next.
func between(steps []runbook.Step, first, next string) []runbook.Step {
	index := func(start string) int {
		return slices.IndexFunc(steps, func(s runbook.Step) bool { return strings.HasPrefix(s.Command, start) })
	}
	return steps[index(first):index(next)]
}

// followOn does steps on another host than the manual says.
func (r *reader) followOn(m *machine.Machine, steps []runbook.Step) {
	r.t.Helper()
	for _, step := range steps {
		step.Host = m.Name
		r.follow(step)
	}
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
	m.Bind(r.made, r.dist)
	m.Write("/etc/systemd/system/zeo.service", zeoUnit, 0o644)
	m.Write("/usr/local/bin/mail", mail, 0o755)
	r.boot(m)
	r.sh(m, "useradd --system --user-group --create-home zope; chown zope: /srv/zeo; mkdir -p /etc/cron.d")
}

// prepareHost does what the guide says in words for a further host: the site, steps 1 and 2, and recovery.key.
func (r *reader) prepareHost(m *machine.Machine, key string) {
	r.installSite(m)
	r.followOn(m, between(r.steps(firstSection), "apt install", "zodbrepl keygen"))
	m.Write(recoveryKey, key+"\n", 0o600)
	r.sh(m, "chown zope: "+recoveryKey)
}

func (r *reader) cut(m *machine.Machine) {
	m.Cut()
	r.up = slices.DeleteFunc(r.up, func(other *machine.Machine) bool { return other == m })
}

func (r *reader) upload(m *machine.Machine, text string) {
	r.t.Helper()
	output(r.t, m.Command("/opt/zope/bin/python", "-c", upload, text))
}

// requireSame waits until a standby has the Data.fs and the blobs of its master.
func (r *reader) requireSame(standby, master *machine.Machine) {
	r.t.Helper()
	sum := r.sh(master, "cd /srv/zeo; sha256sum Data.fs")
	r.until(standby, fmt.Sprintf("cd /srv/zeo; echo '%s' | sha256sum -c", sum))
	require.Subset(r.t, strings.Split(r.sh(standby, hashes), "\n"), strings.Split(r.sh(master, hashes), "\n"))
}

// chooseNow makes the manual's example of a time select the present state, and no later commit.
func (r *reader) chooseNow() {
	now := time.Now().UTC()
	r.fill = append([]string{manualTime, now.Format("2006-01-02 15:04:05 MST")}, r.fill...)
	time.Sleep(time.Until(now.Truncate(time.Second).Add(time.Second)))
}

func (r *reader) getsAlerts(master *machine.Machine) {
	r.follow(r.steps("Get alerts")...)
	for _, m := range r.up {
		require.NotEmpty(r.t, r.sh(m, "cat /srv/zeo/mails"), "the test mail of %s", m.Name)
	}
	for _, path := range []string{"/MASTER-CHECK", "/STANDBY-CHECK"} {
		require.Eventually(r.t, func() bool {
			_, isPinged := r.pings.Load(path)
			return isPinged
		}, patience, 100*time.Millisecond, path)
	}

	// cron mails what its job prints.
	job := `su - zope -c "$(sed 's/.* zope //' /etc/cron.d/zodbrepl-check)"`
	require.Empty(r.t, r.sh(master, job))
	require.Contains(r.t, r.sh(master, strings.Replace(job, `-c "`, `-c "export ZODBREPL_MIN_FREE=1000T; `, 1)),
		"ZODBREPL CRITICAL")
}

func (r *reader) getsAFileBack(master *machine.Machine) {
	r.chooseNow()
	r.follow(r.steps("Get a file back")...)
	file := r.sh(master, "sha256sum <~zope/contract.pdf | cut -c-64")
	require.Contains(r.t, r.sh(master, hashes), file, "the file is one of the blobs")
	require.Contains(r.t, r.sh(master, "cat ~zope/page.html"), "Grüße, 世界 0 4")

	r.sh(master, "systemctl is-active zodbrepl-live@main")
	r.follow(r.steps("Undo a bad edit")...)
	r.sh(master, "cd ~zope; test -s about.zexp; cmp about.zexp current.zexp")
}

func (r *reader) recoversTheSite(master, standby *machine.Machine) {
	r.chooseNow()
	want := r.sh(master, hashes)
	r.upload(master, undone)
	r.requireSame(standby, master)

	r.follow(r.steps("Recover the whole site")...)
	require.Equal(r.t, want, r.sh(master, hashes))
	r.requireSame(standby, master)
	r.sh(master, "rm -r /srv/zeo/blobs.replaced")
	r.sh(standby, "rm -r /srv/zeo/Data.fs.diverged-*")
	for _, m := range r.up {
		r.until(m, "su - zope -c 'zodbrepl check'")
	}
}
