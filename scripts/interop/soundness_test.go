//go:build interop

package interop

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/restore/restoretest"
)

// fails runs a command that must end with a code, and returns all that it has said.
func fails(t *testing.T, code int, args ...string) string {
	t.Helper()
	r := tryAt(t, "", args...)
	require.Equal(t, code, r.code, "%v: %s%s", args, r.stdout, r.stderr)
	return r.stdout + r.stderr
}

func makeDatabases(t *testing.T, kind, dir string) {
	t.Helper()
	out, err := exec.Command(python(t, ".venv"), "databases.py", kind, dir).CombinedOutput()
	require.NoError(t, err, string(out))
}

func TestDamageThatZODBHasPackedIsNotBackedUpAndIsRepaired(t *testing.T) {
	t.Parallel()
	eachVersion(t, func(t *testing.T, p *peer) {
		for _, keepsOld := range []bool{true, false} {
			dir := t.TempDir()
			data, repo, out := filepath.Join(dir, "Data.fs"), mkdir(t, dir, "repo"), filepath.Join(dir, "out.fs")
			pack := func(steps ...string) []byte {
				b := p.grow(data, steps...)
				if !keepsOld {
					require.NoError(t, os.Remove(data+".old"))
				}
				return b
			}
			p.grow(data, "plain", "plain", "undo", "plain", "delete", "undo")
			zodbrepl(t, "backup", "-f", data, "-r", repo)
			pack("plain", "undo", "pack", "big", "undo", "plain")
			zodbrepl(t, "backup", "-f", data, "-r", repo) // an honest pack is no damage
			b := restoretest.Read(t, data)
			good, bad := bytes.Clone(b[len(b)/2:][:10]), []byte("ten bytes!")
			restoretest.Overwrite(t, data, int64(len(b)/2), bad)

			want := restoretest.ReplaceOnce(t, pack("plain", "pack", "plain"), string(bad), string(good))
			fails(t, 4, "backup", "-f", data, "-r", repo)
			fails(t, 2, "check", "-f", data, "-r", repo)
			zodbrepl(t, "prune", "-r", repo, "--keep-last", "1")
			zodbrepl(t, "recover", "-r", repo, "-o", out)
			sameBytes(t, want, out, "the recovery")
			p.good("2100-01-01-00-00-00", "-V", "-r", repo)

			p.do("hold", call{"data": data})
			fails(t, 75, "repair", "-f", data, "-r", repo)
			p.do("release", call{"data": data})
			zodbrepl(t, "repair", "-f", data, "-r", repo)
			sameBytes(t, want, data, "the repair")
			require.Equal(t, p.do("load", call{"data": out}).Digest, p.do("load", call{"data": data}).Digest)
			zodbrepl(t, "check", "-f", data, "-r", repo, "--min-free", "1")
		}
	})
}

func TestWhatZODBHasTruncatedIsPutTogetherAsTheRunbookSays(t *testing.T) {
	t.Parallel()
	p, dir := newPeer(t, ".venv"), t.TempDir()
	data, repo := filepath.Join(dir, "Data.fs"), mkdir(t, dir, "repo")
	position := len(p.grow(data, "plain"))
	p.grow(data, "plain", "plain")
	zodbrepl(t, "backup", "-f", data, "-r", repo)
	want := p.grow(data, "plain")
	restoretest.Overwrite(t, data, int64(position+16), []byte("c")) // the status of a transaction
	require.NoError(t, os.Remove(data+".index"))
	require.Less(t, len(p.grow(data, "plain")), len(want))
	require.Contains(t, fails(t, 5, "backup", "-f", data, "-r", repo), "Data.fs.tr0")

	join := exec.Command("sh", "-ec", fmt.Sprintf("mv Data.fs Data.fs.truncated\n"+
		"head -c %d Data.fs.truncated | cat - Data.fs.tr0 > Data.fs", position))
	join.Dir = dir
	require.NoError(t, join.Run())
	zodbrepl(t, "repair", "-f", data, "-r", repo)
	sameBytes(t, want, data, "the repair")
	require.EqualValues(t, len(want), p.do("load", call{"data": data, "read_only": false}).End)
	zodbrepl(t, "backup", "-f", data, "-r", repo)
	zodbrepl(t, "check", "-f", data, "-r", repo, "--min-free", "1")
}

func TestALiveBackupStoresNoDamage(t *testing.T) {
	t.Parallel()
	p, dir := newPeer(t, ".venv"), t.TempDir()
	data, repo, out := filepath.Join(dir, "Data.fs"), mkdir(t, dir, "repo"), filepath.Join(dir, "out.fs")
	b := p.grow(data, "plain", "big", "plain")
	live := exec.Command(binary, "backup", "--live", "-f", data, "-r", repo)
	require.NoError(t, live.Start())
	defer func() { _ = live.Process.Signal(syscall.SIGTERM); _ = live.Wait() }()
	recovers := func(want []byte) func() bool {
		return func() bool {
			_ = os.Remove(out)
			tryAt(t, "", "recover", "-r", repo, "-o", out)
			got, _ := os.ReadFile(out)
			return bytes.Equal(want, got)
		}
	}
	until(t, "the first backup", recovers(b))
	good, bad := string(b[len(b)/2:][:10]), "ten bytes!"
	restoretest.Overwrite(t, data, int64(len(b)/2), []byte(bad))
	until(t, "a commit", recovers(restoretest.ReplaceOnce(t, p.grow(data, "plain"), bad, good)))
	until(t, "a pack", recovers(restoretest.ReplaceOnce(t, p.grow(data, "pack", "plain"), bad, good)))
	until(t, "the finding", func() bool { return tryAt(t, "", "check", "-f", data, "-r", repo).code == 2 })
	until(t, "a later commit", recovers(restoretest.ReplaceOnce(t, p.grow(data, "plain"), bad, good)))
}

func TestADrillWithPythonUnpickles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	data := filepath.Join(dir, "one.fs")
	makeDatabases(t, "odd", dir)
	drill := func(code int, more ...string) string {
		repo := t.TempDir()
		zodbrepl(t, "backup", "-f", data, "-r", repo)
		return fails(t, code, append([]string{"drill", "-r", repo, "--scratch", t.TempDir(), "--json"}, more...)...)
	}
	for _, venv := range versions() {
		require.Contains(t, drill(0, "--python", python(t, venv)), `"missing_class_count": 1`)
	}
	// The opcodes stay right. Only the class knows that there is no month 99.
	changed := restoretest.ReplaceOnce(t, restoretest.Read(t, data), "\x07\xe8\x03\x01", "\x07\xe8\x63\x01")
	restoretest.Overwrite(t, data, 0, changed)
	drill(0)
	for _, venv := range versions() {
		require.Contains(t, drill(4, "--python", python(t, venv)), "cannot be unpickled")
	}
}

func TestTheDatabasesOfASiteAreCheckedAgainstEachOther(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	config, text := filepath.Join(dir, "site.yaml"), "storages:\n"
	for _, name := range []string{"one", "two"} {
		text += fmt.Sprintf("  %s: {data: %s.fs, repository: %s}\n", name, filepath.Join(dir, name),
			mkdir(t, dir, name))
	}
	require.NoError(t, os.WriteFile(config, []byte(text), 0o644))
	makeDatabases(t, "linked", dir)
	zodbrepl(t, "backup", "--config", config)
	require.Contains(t, zodbrepl(t, "check-fs", "--objects", "-f", filepath.Join(dir, "one.fs"), "--json"),
		`"cross_database_reference_count": 1`)
	zodbrepl(t, "drill", "--config", config, "--scratch", t.TempDir(), "--python", python(t, ".venv"))
	zodbrepl(t, "recover", "--config", config, "-o", t.TempDir())
	two := filepath.Join(dir, "two.fs")
	earlier := newPeer(t, ".venv").do("load", call{"data": two}).Last

	makeDatabases(t, "linked", dir)
	zodbrepl(t, "backup", "--config", config, "--storage", "one")
	out := t.TempDir()
	said := fails(t, 4, "recover", "--config", config, "-o", out)
	require.Regexp(t, `do not fit(?s:.*)oid 0000000000000002`, said)
	sameBytes(t, restoretest.Read(t, filepath.Join(dir, "one.fs")), filepath.Join(out, "one", "Data.fs"), "one")

	zodbrepl(t, "backup", "--config", config)
	zodbrepl(t, "recover", "--config", config, "-o", out)
	r := tryAt(t, "", "recover", "--config", config, "--storage", "two", "-o", two, "--at", earlier)
	require.Zero(t, r.code, r.stderr)
	require.Contains(t, r.stderr, "do not fit")
}
