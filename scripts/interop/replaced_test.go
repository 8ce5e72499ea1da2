//go:build interop

package interop

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
)

func shell(t *testing.T, dir, line string) {
	t.Helper()
	cmd := exec.Command("sh", "-ec", line)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s: %s", line, out)
}

// suggested returns the rest of the line of a next step that begins with the word.
func suggested(t *testing.T, output, word string) string {
	t.Helper()
	line := regexp.MustCompile(`: (` + word + ` .*)`).FindStringSubmatch(output)
	require.NotNil(t, line, output)
	return line[1]
}

func TestCommitsIntoAReplacedDataFsAreNoticedAndRescued(t *testing.T) {
	t.Parallel()
	p := newPeer(t, ".venv")
	type replacement struct {
		line   string // for a shell in the parent of the directory of Data.fs
		packed bool   // since the last backup
	}
	cases := map[string]replacement{
		"a copy is moved over it after a pack": {"cp db/Data.fs copy; mv copy db/Data.fs", true},
		"it is deleted":                        {"rm db/Data.fs", false},
		"its directory is replaced":            {"mv db moved; cp -a moved db", false},
	}
	if !testing.Short() {
		cases["a copy is moved over it"] = replacement{"cp db/Data.fs copy; mv copy db/Data.fs", false}
		cases["it is renamed"] = replacement{"mv db/Data.fs db/kept; cp db/kept db/Data.fs", true}
		cases["it is restored without its lock"] = replacement{"cp db/Data.fs copy; rm db/*; mv copy db/Data.fs", true}
		cases["the file before the pack is put back"] = replacement{"mv db/Data.fs.old db/Data.fs", true}
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			data, repo := filepath.Join(mkdir(t, dir, "db"), "Data.fs"), mkdir(t, dir, "repo")
			other := filepath.Join(mkdir(t, dir, "other"), "Data.fs") // a second storage of the same server
			node := []string{"-f", data, "-r", repo}
			with := func(command string) []string { return append([]string{command}, node...) }
			p.do("hold", call{"data": other})
			p.do("hold", call{"data": data})
			p.do("commit", call{"data": data, "steps": []string{"plain", "plain"}})
			zodbrepl(t, with("backup")...)
			if c.packed {
				p.do("commit", call{"data": data, "steps": []string{"pack"}})
			}
			require.NotContains(t, tryAt(t, "", with("check")...).stdout, "another file")

			shell(t, dir, c.line)
			last := p.do("commit", call{"data": data, "steps": []string{"plain"}}).Last
			for _, command := range []string{"check", "status", "backup", "check"} {
				r := tryAt(t, "", with(command)...)
				require.Equal(t, command == "status", r.code == 0, command)
				require.Contains(t, r.stdout+r.stderr, "commits into another file", command)
				require.NotContains(t, r.stdout+r.stderr, "zodbrepl recover", command)
			}
			require.Contains(t, zodbrepl(t, "recover", "-r", repo, "--dry-run"), last, "the backup has saved them")

			advice := tryAt(t, "", with("check")...).stdout
			rescue := exec.Command("sh", "-c", suggested(t, advice, `\{`))
			require.NoError(t, rescue.Start())
			t.Cleanup(func() { _ = rescue.Process.Kill() })
			until(t, "the rescue has opened the file", func() bool {
				found, _ := filepath.Glob(data + ".rescued-*")
				return len(found) > 0
			})
			last = p.do("commit", call{"data": data, "steps": []string{"plain"}}).Last
			p.do("release", call{"data": data})
			require.NoError(t, rescue.Wait())
			shell(t, dir, suggested(t, advice, "rm"))
			require.Equal(t, last, p.do("load", call{"data": data}).Last)
			zodbrepl(t, with("backup")...)
			zodbrepl(t, with("check")...)
			p.do("release", call{"data": other})
		})
	}
}

func TestCommitsThatWereLostUnderAReplacedDataFsStayAFinding(t *testing.T) {
	t.Parallel()
	p, dir := newPeer(t, ".venv"), t.TempDir()
	data, repo := filepath.Join(dir, "Data.fs"), mkdir(t, dir, "repo")
	try := func(code int, args ...string) string {
		t.Helper()
		r := tryAt(t, "", append(args, "-f", data, "-r", repo)...)
		require.Equal(t, code, r.code, "%s: %s%s", args, r.stdout, r.stderr)
		return r.stdout + r.stderr
	}
	commit := func() { p.do("commit", call{"data": data, "steps": []string{"plain"}}) }
	replace := func() (advice string) {
		shell(t, dir, "cp Data.fs copy; mv copy Data.fs")
		advice = try(4, "backup")
		commit()
		return advice
	}
	rescue := func(advice, limit string) error {
		cmd := exec.Command("sh", "-c", limit+suggested(t, advice, `\{`))
		require.NoError(t, cmd.Start())
		t.Cleanup(func() { _ = cmd.Process.Kill() })
		until(t, "the rescue has opened the file", func() bool {
			found, _ := filepath.Glob(data + ".rescued-*")
			return len(found) > 0
		})
		p.do("release", call{"data": data})
		return cmd.Wait()
	}
	p.do("hold", call{"data": data})
	commit()
	try(0, "backup")

	// The disk fills up during the rescue, so its copy must not be put in place.
	advice := replace()
	require.Error(t, rescue(advice, "ulimit -f 1; "))
	require.Error(t, exec.Command("sh", "-c", suggested(t, advice, "rm")).Run())
	shell(t, dir, "rm Data.fs.rescued-*")
	require.Contains(t, try(0, "backup"), "may be missing commits")
	try(2, "check")

	// Neither a new server nor its backups bring the commit back.
	p.do("hold", call{"data": data})
	commit()
	try(0, "backup")
	shell(t, dir, filepath.Dir(binary)+"/"+suggested(t, try(2, "check"), "zodbrepl backup --replaced"))
	try(0, "check")

	// check has the rest of the rescue after the server has stopped.
	require.NoError(t, rescue(replace(), ""))
	try(0, "backup")
	shell(t, dir, suggested(t, try(2, "check"), "rm"))
	try(0, "backup")
	try(0, "check")

	// Only check has seen the server before it stopped.
	for _, loss := range []string{"cp copy new; mv new Data.fs", "rm Data.fs"} {
		p.do("hold", call{"data": data})
		commit()
		shell(t, dir, "rm -f Data.fs.zodbrepl-rescued; cp Data.fs copy; "+loss)
		commit()
		try(2, "check")
		p.do("release", call{"data": data})
		shell(t, dir, "rm -f Data.fs.index; mv copy Data.fs")
		try(0, "backup")
		try(2, "check")
		try(0, "backup", "--replaced")
	}
	if testing.Short() {
		return
	}

	// A rescue is evidence only for its own server: not for a later one, nor for an earlier one.
	shell(t, dir, "touch -d '1 hour ago' Data.fs.zodbrepl-rescued")
	p.do("hold", call{"data": data})
	replace()
	p.do("release", call{"data": data})
	try(0, "backup")
	try(2, "check")
	p.do("hold", call{"data": data})
	shell(t, dir, "touch -d '1 hour' Data.fs.lock")
	advice = replace()
	require.NoError(t, rescue(advice, ""))
	shell(t, dir, suggested(t, advice, "rm"))
	try(0, "backup")
	try(2, "check")
	try(0, "backup", "--replaced")
	try(0, "check")
}

// This user can see neither the server's open files nor take a lease.
func TestCommitsIntoAReplacedDataFsAreNoticedByAnotherUser(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		t.Skip("only root can run a command as another user")
	}
	p, dir := newPeer(t, ".venv"), t.TempDir()
	data, repo := filepath.Join(dir, "Data.fs"), mkdir(t, dir, "repo")
	shell(t, dir, "chmod 755 . ..; chown 65534 repo; cp "+binary+" zodbrepl")
	as := func(args ...string) (int, string) {
		cmd := exec.Command(filepath.Join(dir, "zodbrepl"), append(args, "-f", data, "-r", repo)...)
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
		out, err := cmd.CombinedOutput()
		require.NotNil(t, cmd.ProcessState, err)
		return cmd.ProcessState.ExitCode(), string(out)
	}
	quiet := func() {
		t.Helper()
		code, out := as("backup")
		require.Zero(t, code, out)
		require.NotContains(t, out, "server")
	}
	p.do("hold", call{"data": data})
	for _, step := range []string{"plain", "plain", "abort", "pack", "abort", "plain"} {
		p.do("commit", call{"data": data, "steps": []string{step}})
		quiet()
	}

	shell(t, dir, "cp Data.fs copy; mv copy Data.fs")
	code, out := as("backup", "--json")
	require.Zero(t, code, out)
	require.Contains(t, out, `"server_unexamined": true`)
	require.Contains(t, out, "cannot determine whether the server")
	quiet()
	_, out = as("check")
	require.Contains(t, out, "cannot see whether the server writes to it")

	until(t, "the server's temporary file shows the commits", func() bool { // file times are coarse
		p.do("commit", call{"data": data, "steps": []string{"plain", "plain"}})
		code, out = as("check")
		return code == 2
	})
	require.Contains(t, out, "commits into another file")
	code, out = as("backup")
	require.Equal(t, 4, code, out)
	require.Contains(t, out, "do not stop")
}

func TestBackupRefusesWhatFsrecoverHasDropped(t *testing.T) {
	testkit.Long(t, "it starts fsrecover, and a test of package incremental does what that does")
	t.Parallel()
	eachVersion(t, func(t *testing.T, p *peer) {
		dir := t.TempDir()
		data, repo := filepath.Join(dir, "Data.fs"), mkdir(t, dir, "repo")
		middle := len(p.grow(data, "plain", "plain", "pack", "plain"))
		file := p.grow(data, "plain", "plain", "plain")
		zodbrepl(t, "backup", "-f", data, "-r", repo)
		clear(file[middle : middle+30])
		require.NoError(t, os.WriteFile(data, file, 0o644))
		shell(t, dir, python(t, p.venv)+" -m ZODB.fsrecover Data.fs repaired; mv repaired Data.fs; rm Data.fs.index")
		for _, command := range []string{"check", "backup", "check"} {
			require.NotZero(t, tryAt(t, "", command, "-f", data, "-r", repo).code, command)
		}
		require.Equal(t, 5, tryAt(t, "", "backup", "-f", data, "-r", repo).code)
	})
}
