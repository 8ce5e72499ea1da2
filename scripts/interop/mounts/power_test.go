//go:build interop

package mounts

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// words are those of the scripts below. /srv has the master zeo, its repo, a target and a standby. $old and $new are
// the hashes of the master's database before and after an operation.
const words = `cd /srv
commit() { python3 /host/commit.py "$@"; }
backup() { zodbrepl backup -f zeo/Data.fs --blobs zeo/blobs -r repo --target target "$@"; }
watch() { zodbrepl watch --once --from target -f standby/Data.fs --blobs standby/blobs; }
of() { (cd $1 && ` + hashes + `); }
has() { echo "$new" | (cd $1 && md5sum --check --quiet); }
recover() {
	rm -rf out; mkdir out
	zodbrepl recover -r $1 --at latest -o out/Data.fs --blobs out/blobs
	has out || [ "$(of out)" = "$old" ]
}
stored() { for copy in repo target; do recover $copy; has out; done; }
promoted() { rm -rf out; cp -r standby out; (cd out && ` + cutEmptyEnd + `); has out; }
verify() { zodbrepl verify -r repo; zodbrepl verify -r target; }
refused() { code=0; "$@" || code=$?; [ $code = 3 ]; }
`

// operation is interrupted by power cuts. All its fields but the name are scripts.
type operation struct {
	name, prepare, run string
	always             string // holds after any cut
	result             string // holds after a cut when run has returned, and after any cut and a second run
	isUnrepeatable     bool
}

const (
	repozoReads = `$python -m ZODB.scripts.repozo -R -w -r repo -o out/repozo.fs; cmp out/repozo.fs zeo/Data.fs`
	keepsBlobs  = "recover repo; if has out; then has zeo; fi" // which ZODB leaves in the page cache
)

var operations = []operation{
	{name: "first backup", prepare: "commit blob plain", run: "backup", result: "stored; verify; " + repozoReads},
	{name: "first replay", run: "watch", result: "has standby"},
	{name: "delta", prepare: "commit blob plain", run: "backup", always: "recover repo; recover target",
		result: "stored; verify; " + repozoReads},
	{name: "replay", run: "watch", result: "has standby"},
	{name: "backup after a pack", prepare: "commit blob pack", run: "backup", always: "recover repo; recover target",
		result: "stored; verify"},
	{name: "replay after a pack", run: "watch", result: "has standby"},
	{name: "prune", run: "zodbrepl prune -r repo --keep-last 1", always: "stored",
		result: "stored; verify; [ $(ls repo/*.fsz | wc -l) = 1 ]"},
	{name: "repair", run: "zodbrepl repair -f zeo/Data.fs --blobs zeo/blobs -r repo", result: "has zeo",
		prepare: `for file in zeo/Data.fs $(find zeo/blobs -name '*.blob'); do
			printf damaged | dd of=$file bs=1 seek=3000 conv=notrunc; done`},
	{name: "fresh blob", run: "commit blob; backup", always: keepsBlobs, result: "stored", isUnrepeatable: true},
	{name: "live backup", always: keepsBlobs + "; recover target", result: "stored", isUnrepeatable: true,
		prepare: "backup --live & until ls target/journal/*; do sleep 1; done",
		run: `commit blob; tid=$(find zeo/blobs -name '*.blob' -printf '%f\n' | sort | tail -1 | cut -c3-18)
			until [ $(cat repo/hints/live* | grep -o $tid | wc -l) = 2 ]; do sleep 1; done`},
	{name: "promotion", prepare: "kill -KILL $(head -1 repo/zodbrepl.live.lock)",
		run: "zodbrepl promote -f standby/Data.fs",
		result: "promoted; refused watch; refused zodbrepl ship -r repo --target target; " +
			"zodbrepl verify -r target"},
}

// A guest records its writes to ext4. Each state that a power cut can leave at a flush is then mounted on this host.
func TestAPowerCutAtAnyFlushLosesNothing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	sh(t, dir, `mkfs.ext4 -q -b 4096 -E lazy_itable_init=0 disk 1G; cp disk state; truncate -s 1G log`)
	databases := record(t, dir)
	state, err := os.OpenFile(dir+"/state", os.O_WRONLY, 0)
	require.NoError(t, err)
	defer state.Close()
	python, err := filepath.Abs(root + "/.venv/bin/python")
	require.NoError(t, err)

	done, cuts, isRunning := 0, 0, false
	for mark := range replay(t, dir+"/log", state) {
		if !isRunning {
			cuts, isRunning = 0, mark == "begin"
			continue
		}
		op := operations[done]
		script := []string{"hostname bms1; cp --remove-destination state cut; mount -o loop cut /srv",
			words, op.always}
		if cuts++; mark == "end" {
			script = append(script, op.result)
		} else if !op.isUnrepeatable {
			script = append(script, op.run, op.result)
		}
		require.True(t, t.Run(fmt.Sprint(op.name, "/", cuts, mark), func(t *testing.T) {
			sh(t, dir, strings.Join(script, "\n"), "old="+databases[done], "new="+databases[done+1], "python="+python)
		}))
		if mark == "end" {
			require.Greater(t, cuts, 2, op.name)
			done, isRunning = done+1, false
		}
	}
	require.Len(t, operations, done)
}

// record runs the operations, and returns the hashes of the database between them.
func record(t *testing.T, dir string) []string {
	host := newLAN(t).Add("bms1")
	host.Systemd, host.Disks = false, []string{dir + "/disk", dir + "/log"}
	host.Boot()
	defer host.Cut()
	// Only an fsync shall make something durable, however slow the guest is.
	host.OK(`ln -s /host/zodbrepl /usr/bin/; modprobe dm-log-writes; echo 0 >/proc/sys/vm/dirty_writeback_centisecs
		dmsetup create disk --noudevsync --table "0 $(blockdev --getsz /dev/ubdb) log-writes /dev/ubdb /dev/ubdc"
		mount -o commit=600 /dev/dm-0 /srv; cd /srv; mkdir zeo repo target standby`)
	databases := []string{""}
	for _, op := range operations {
		host.OK(strings.Join([]string{words, op.prepare, "sync; dmsetup message disk 0 mark begin", op.run,
			"dmsetup message disk 0 mark end"}, "\n"))
		databases = append(databases, host.OK(words+"of zeo"))
	}
	host.OK("umount /srv; dmsetup remove --noudevsync disk")
	return databases
}

// sh runs a script on this host, with mounts and a host name of its own.
func sh(t *testing.T, dir, script string, variables ...string) {
	t.Helper()
	cmd := exec.Command("unshare", "--mount", "--uts", "sh", "-exc", script)
	cmd.Dir, cmd.Env = dir, append(variables, "PATH="+filepath.Dir(binary)+":/usr/sbin:/usr/bin")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
}
