//go:build interop

package hosts

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// site is the hosts of the runbooks. Each has its own /srv, /home, /var/backups, /usr/local/bin, /etc and /run, an
// SSH server, and the user zope, who runs ZEO and zodbrepl; /mnt is one directory that all see. ZEO is the real one,
// under a systemctl that knows as much as the runbooks need.
type site struct {
	t      *testing.T
	hosts  map[string]*node
	python string // with the real ZODB
}

const systemctl = `#!/bin/sh
# As much of systemd as the runbooks use. Everybody may use it, as with a rule for polkit.
run=/srv/units
verb=$1
shift
case $verb in
daemon-reload | show) exit 0 ;;
reload) exec kill -HUP "$(cat $run/$1.pid)" ;;
restart) "$0" stop "$@"; verb=start ;;
esac
now=
[ "$1" != --now ] || { now=yes; shift; }
case $verb in
enable) [ -n "$now" ] || exit 0; verb=start ;;
disable) [ -n "$now" ] || exit 0; verb=stop ;;
esac
as_zope() {
	[ "$(id -u)" = 0 ] || exec "$@"
	exec setpriv --reuid zope --regid zope --init-groups "$@"
}
started() { (umask 0; echo $1 >$run/$unit.pid); }
exec_start() {
	file=/etc/systemd/system/$(echo $1 | sed 's/@.*/@/').service
	echo "umask $(sed -n s/^UMask=//p $file); exec $(sed -n "s/%i/${1#*@}/; s/^ExecStart=//p" $file)"
}
for unit; do
	unit=${unit%.service}
	pid=$(cat $run/$unit.pid 2>/dev/null)
	[ -n "$pid" ] && kill -0 $pid 2>/dev/null || pid=
	case $verb:$unit in
	stop:*)
		[ -z "$pid" ] || { kill $pid; while kill -0 $pid 2>/dev/null; do sleep 0.05; done; }
		rm -f $run/$unit.pid
		;;
	start:*) [ -z "$pid" ] || continue ;;
	esac
	case $verb:$unit in
	start:zeo)
		(as_zope setsid @PYTHON@ -m ZEO.runzeo -a /srv/zeo/sock -f /srv/zeo/Data.fs) >>$run/log 2>&1 </dev/null &
		started $!
		for i in $(seq 600); do
			[ "$(cat /srv/zeo/Data.fs.lock 2>/dev/null | tr -d ' ')" = $! ] && break
			sleep 0.05
		done
		;;
	start:zodbrepl@*)
		(as_zope setsid sh -c "$(exec_start $unit)") >>$run/log 2>&1 </dev/null &
		started $!
		;;
	esac
done
`

// enter runs a command as a user, in the host's own directories.
const enter = `#!/bin/sh
set -e
hostname @HOST@
for dir in srv home var/backups usr/local/bin etc run; do mount --bind @ROOT@/$dir /$dir; done
mount --bind @SHARED@ /mnt
case @PREFIX@ in
/root/*) # of Python, which zope needs for ZEO
	mount --bind @PREFIX@ @ROOT@/python
	mount -t tmpfs -o mode=755 root /root
	mkdir -p @PREFIX@
	mount --move @ROOT@/python @PREFIX@
	;;
esac
export PATH=/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin
user=$1
shift
umask 077 # of a hardened host: nothing may depend on it
exec setpriv --reuid $user --regid $user --init-groups "$@"
`

const sshdConfig = `ListenAddress @ADDRESS@
HostKey /etc/ssh/ssh_host_ed25519_key
PidFile /srv/units/ssh.pid
PasswordAuthentication no
UsePAM no
Subsystem sftp internal-sftp
Include /etc/ssh/sshd_config.d/*.conf
`

// newSite makes hosts with a line between all of them.
func newSite(t *testing.T, names ...string) *site {
	t.Helper()
	dir := t.TempDir()
	id := fmt.Sprintf("zr%d-%d", os.Getpid(), pairs.Add(1))
	lines := id + "l"
	addNamespace(t, lines)
	must(t, "ip", "-n", lines, "link", "add", "lines", "type", "bridge")
	must(t, "ip", "-n", lines, "link", "set", "lines", "up")
	python, err := filepath.Abs(filepath.Join(root, ".venv", "bin", "python"))
	require.NoError(t, err)
	s := &site{t: t, hosts: map[string]*node{}, python: python}
	known := "127.0.0.1 localhost\n"
	for i, name := range names {
		n := &node{t: t, name: name, ns: id + name, addr: fmt.Sprintf("10.77.0.%d", i+1), dir: mkdir(t, dir, name),
			home: "/home/zope", data: "/srv/zeo/Data.fs"}
		s.hosts[name] = n
		n.enter = s.as(name, "zope")
		known += n.addr + " " + name + "\n"
		addNamespace(t, n.ns)
		must(t, "ip", "link", "add", "line", "netns", n.ns, "type", "veth", "peer", "name", name, "netns", lines)
		must(t, "ip", "-n", lines, "link", "set", name, "master", "lines", "up")
		must(t, "ip", "-n", n.ns, "addr", "add", n.addr+"/24", "dev", "line")
		must(t, "ip", "-n", n.ns, "link", "set", "lo", "up")
		must(t, "ip", "-n", n.ns, "link", "set", "line", "up")
	}
	shared := mkdir(t, dir, "shared")
	for _, name := range names {
		s.install(name, shared, known)
	}
	t.Cleanup(s.explainFailure)
	s.ok(names[0], "root", "chown zope:zope /mnt")
	s.ok(names[0], "zope", "mkdir /mnt/zodb")
	return s
}

// explainFailure logs the output of the units if the test has failed.
func (s *site) explainFailure() {
	if !s.t.Failed() {
		return
	}
	for host := range s.hosts {
		r := s.sh(host, "zope", "zodbrepl status; grep -v -e ZEO. -e ^--- /srv/units/log")
		s.t.Logf("%s:\n%s", host, r.stdout)
	}
}

// path returns where a path of a host is on this machine.
func (s *site) path(host, name string) string { return filepath.Join(s.hosts[host].dir, "root", name) }

// install makes the files of a host, and starts its SSH server.
func (s *site) install(name, shared, known string) {
	s.t.Helper()
	n, fs := s.hosts[name], s.path(name, "")
	for _, d := range []string{"srv/zeo", "srv/units", "home", "var/backups", "usr/local/bin", "etc/ssh/sshd_config.d",
		"etc/systemd/system", "run/systemd/system", "run/sshd", "python"} {
		mkdir(s.t, fs, d)
	}
	real, err := filepath.EvalSymlinks(s.python)
	require.NoError(s.t, err)
	fill := strings.NewReplacer("@HOST@", name, "@ROOT@", fs, "@SHARED@", shared, "@ADDRESS@", n.addr,
		"@PYTHON@", s.python, "@PREFIX@", filepath.Dir(filepath.Dir(real)))
	write := func(path, text string, mode os.FileMode) {
		require.NoError(s.t, os.WriteFile(path, []byte(fill.Replace(text)), mode))
	}
	write(filepath.Join(n.dir, "enter"), enter, 0o755)
	write(fs+"/usr/local/bin/systemctl", systemctl, 0o755)
	write(fs+"/etc/hosts", known, 0o644)
	write(fs+"/etc/ssh/sshd_config", sshdConfig, 0o644)
	copyFile(s.t, binary, fs+"/usr/local/bin/zodbrepl")
	// No secret of this machine: the accounts get their own.
	must(s.t, "cp", "-a", "--parents", "/etc/passwd", "/etc/group", "/etc/nsswitch.conf", "/etc/login.defs",
		"/etc/alternatives", "/etc/ld.so.cache", "/etc/localtime", fs)
	must(s.t, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", fs+"/etc/ssh/ssh_host_ed25519_key")
	s.ok(name, "root", `touch /etc/shadow && pwconv && chmod 777 /srv/units &&
		install -m 666 /dev/null /srv/units/log &&
		useradd --system --create-home --home-dir /home/zope --shell /bin/sh zope &&
		usermod -p '*' zope && chown zope:zope /srv/zeo`)
	s.serveSSH(name)
}

// boot starts a host that was killed, with its service.
func (s *site) boot(host string) {
	s.t.Helper()
	s.serveSSH(host)
	s.ok(host, "root", "rm -f /srv/units/*.pid; systemctl start zodbrepl@main")
}

// serveSSH starts the SSH server of a host.
func (s *site) serveSSH(host string) {
	s.t.Helper()
	root := *s.hosts[host]
	root.enter = s.as(host, "root")
	root.serve("/etc/ssh/sshd_config")
}

// as returns what runs a command as a user on the host.
func (s *site) as(host, user string) []string {
	return []string{"unshare", "-m", "-u", filepath.Join(s.hosts[host].dir, "enter"), user}
}

func copyFile(t *testing.T, from, to string) {
	t.Helper()
	b, err := os.ReadFile(from)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(to, b, 0o755))
}

// sh runs a command on a host as the operator does.
func (s *site) sh(host, user, command string) result {
	s.t.Helper()
	n := *s.hosts[host]
	n.enter = s.as(host, user)
	cmd := n.command("/bin/sh", "-c", command)
	cmd.Dir = root
	cmd.WaitDelay = time.Second
	out, err := os.CreateTemp(s.t.TempDir(), "out") // not a pipe: what is started in the background may keep it
	require.NoError(s.t, err)
	defer out.Close()
	cmd.Stdout, cmd.Stderr = out, out
	_ = cmd.Run()
	b, err := os.ReadFile(out.Name())
	require.NoError(s.t, err)
	return result{code: cmd.ProcessState.ExitCode(), stdout: string(b)}
}

// ok runs a command that must succeed.
func (s *site) ok(host, user, command string) {
	s.t.Helper()
	r := s.sh(host, user, command)
	require.Zero(s.t, r.code, "%s on %s: %s: %s", user, host, command, r.stdout)
}

// configured installs the service on all hosts, and a configuration: one repository, and other settings.
func (s *site) configured(repository string, more ...string) {
	s.t.Helper()
	lines := append([]string{"data: /srv/zeo/Data.fs", "repository: " + repository, "from: " + repository,
		"interval: 200ms"}, more...)
	for host := range s.hosts {
		s.ok(host, "root", "install -m 644 scripts/systemd/zodbrepl@* /etc/systemd/system/ && umask 022 && "+
			"mkdir /etc/zodbrepl && cat >/etc/zodbrepl/zodbrepl.yaml <<'END'\nstorages:\n  main:\n    "+
			strings.Join(lines, "\n    ")+"\nEND\n")
	}
}

// set changes or adds a setting in the configuration of a host.
func (s *site) set(host, name, value string) {
	s.t.Helper()
	s.ok(host, "root", fmt.Sprintf("cd /etc/zodbrepl && sed -i '/^    %[1]s:/d' zodbrepl.yaml && "+
		"echo '    %[1]s: %[2]s' >>zodbrepl.yaml", name, value))
}

// configuredAsInTheREADME gives each host a blob directory and a repository, and /mnt/zodb as target and source.
func (s *site) configuredAsInTheREADME(more ...string) {
	s.t.Helper()
	s.configured("/var/backups/zodb", append(more, "blobs: /srv/zeo/blobs", "targets: [/mnt/zodb]", "min-free: 1")...)
	for host := range s.hosts {
		s.set(host, "from", "/mnt/zodb")
		s.ok(host, "root", "install -d -o zope -g zope /var/backups/zodb")
	}
	s.blobDirectories()
}

// blobDirectories makes an empty blob directory on each host, as ZODB does.
func (s *site) blobDirectories() {
	s.t.Helper()
	for host := range s.hosts {
		s.ok(host, "zope", "mkdir /srv/zeo/blobs && printf bushy >/srv/zeo/blobs/.layout")
	}
}

// create makes the database of a host.
func (s *site) create(host string) {
	s.t.Helper()
	commit(s.t, s.path(host, "srv/zeo/Data.fs"), 5)
	s.ok(host, "root", "chown zope:zope /srv/zeo/Data.fs")
}

// commits has a ZEO client commit on the host.
func (s *site) commits(host string) {
	s.t.Helper()
	zeo, err := filepath.Abs("../zeo.py")
	require.NoError(s.t, err)
	client := *s.hosts[host]
	client.enter = s.as(host, "root")
	cmd := client.command(s.python, zeo, "write", "/srv/zeo/sock", "client")
	stdin, err := cmd.StdinPipe()
	require.NoError(s.t, err)
	stdout, err := cmd.StdoutPipe()
	require.NoError(s.t, err)
	var errs bytes.Buffer
	cmd.Stderr = &errs
	require.NoError(s.t, cmd.Start())
	acked := 0
	for lines := bufio.NewScanner(stdout); lines.Scan(); {
		if acked++; acked == 3 {
			stdin.Close()
		}
	}
	require.NoError(s.t, cmd.Wait(), errs.String())
	require.GreaterOrEqual(s.t, acked, 3)
}

// repozoVerifies has the real repozo check the newest chain of a repository, by its .dat.
func (s *site) repozoVerifies(host, repository string) {
	s.t.Helper()
	s.ok(host, "zope", s.python+" -m ZODB.scripts.repozo -V -r "+repository)
}

// bytes is the Data.fs of a host.
func (s *site) bytes(host string) string {
	s.t.Helper()
	return bytesOf(s.t, s.path(host, "srv/zeo/Data.fs"))
}

// follows waits until a host has all of another's Data.fs.
func (s *site) follows(host, master string) {
	s.t.Helper()
	until(s.t, host+" has all that "+master+" has", func() bool { return s.bytes(host) == s.bytes(master) })
}

// replicates commits on a master, and waits until its standby has that.
func (s *site) replicates(master, standby string) {
	s.t.Helper()
	s.commits(master)
	s.follows(standby, master)
}

// backedUp waits until a copy has all commits of a master.
func (s *site) backedUp(master, copy string) {
	s.t.Helper()
	until(s.t, copy+" has everything", func() bool {
		return strings.Contains(s.sh(master, "zope", "zodbrepl status").stdout, copy+": is up to date")
	})
}

// loses kills a master that has commits which are in no backup.
func (s *site) loses(master string) {
	s.t.Helper()
	s.ok(master, "root", "systemctl stop zodbrepl@main")
	s.commits(master)
	s.kill(master)
}

// kill is the end of a host.
func (s *site) kill(host string) { killIn(s.hosts[host].ns) }

// mayShip lets one host ship to another that has the account of the page.
func (s *site) mayShip(from, to string) {
	s.t.Helper()
	key := bytesOf(s.t, s.path(from, "home/zope/.ssh/zodbship.pub"))
	s.ok(to, "root", "echo 'restrict "+strings.TrimSpace(key)+"' >>/home/zodbship/.ssh/authorized_keys")
	s.ok(from, "zope", "sed -i 's/^Host /&"+to+" /' ~/.ssh/config && zodbrepl list -r sftp://"+to+
		"/increments --accept-new-host-key")
}

// trusted lets zope of every host into every host, as zope.
func (s *site) trusted() {
	s.t.Helper()
	keys, hosts := "", ""
	for name := range s.hosts {
		s.ok(name, "zope", "mkdir -m 700 ~/.ssh; ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519")
		keys += bytesOf(s.t, s.path(name, "home/zope/.ssh/id_ed25519.pub"))
		hosts += name + " " + bytesOf(s.t, s.path(name, "etc/ssh/ssh_host_ed25519_key.pub"))
	}
	for name := range s.hosts {
		s.ok(name, "zope", "cat >~/.ssh/authorized_keys <<'END'\n"+keys+"END\ncat >~/.ssh/known_hosts <<'END'\n"+hosts+
			"END\n")
	}
}
