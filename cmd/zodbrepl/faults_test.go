package main

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/restoretest"
)

// busySite makes a master with its repository, and a standby that follows the directory "in". Each has one commit more
// than the place behind it: every command has something to do.
func busySite(t *testing.T, dir string) {
	t.Helper()
	t.Chdir(dir)
	for _, d := range []string{"master", "repo", "in", "standby", "out"} {
		require.NoError(t, os.Mkdir(d, 0o755))
	}
	require.NoError(t, grow("master/Data.fs", true, 3, 300, "", false))
	commit := func() {
		g, err := fixtures.Open("master/Data.fs", fixtures.Options{NoSync: true})
		require.NoError(t, err)
		restoretest.CommitBlobs(t, g, "master/blobs", 5001, 5002)
		require.NoError(t, g.Close())
	}
	backup := func(more ...string) {
		zodbrepl(t, append([]string{"backup", "-f", "master/Data.fs", "-r", "repo", "--blobs", "master/blobs"},
			more...)...)
	}
	commit()
	backup("--target", "in")
	zodbrepl(t, "watch", "--once", "--from", "in", "--data", "standby/Data.fs", "--blobs", "standby/blobs")
	zodbrepl(t, "recover", "-r", "in", "-o", "out/Data.fs", "--blobs", "out/blobs")
	commit()
	backup("--target", "in")
	commit()
	backup()
	commit()
}

// Whatever fails, the error names the data that is unchanged and the next step.
func TestAnErrorOfAPlaceHasARemedy(t *testing.T) {
	testkit.NeedRoot(t, "it mounts file systems")
	if underRace() {
		t.Skip("its 500 processes find no race that others do not, and take minutes")
	}
	commands := []string{
		"backup -f master/Data.fs -r repo --no-blobs",
		"backup -f master/Data.fs -r repo --blobs master/blobs",
		"backup -f master/Data.fs -r repo --target in --blobs master/blobs",
		"ship -r repo --target in",
		"watch --once --from in --data standby/Data.fs",
		"promote --wait 1ms --data standby/Data.fs --from in",
		"handover --wait 1ms --data master/Data.fs -r repo --to in",
		"rejoin --data master/Data.fs --from in",
		"status --data standby/Data.fs",
		"recover -r repo -o out/Data.fs --blobs out/blobs",
		"recover -r repo -o out/Data.fs --no-blobs",
		"drill -r repo --scratch out",
		"verify -r repo",
		"verify -r in --blobs standby/blobs",
		"inspect master/Data.fs",
		"diff master/Data.fs repo",
		"check-fs -f master/Data.fs",
		"index -f master/Data.fs",
		"repozo -B -f master/Data.fs -r repo",
		"repozo -R -r repo -o out/Data.fs",
	}
	faults := map[string]string{
		"no right to read the files":      "chmod 000 $(find $D -type f)",
		"no right to use the directory":   "chmod 000 $D",
		"no right to write the directory": "chmod 500 $(find $D -type d)",
		"a read-only mount":               "mount --bind $D $D && mount -o remount,ro,bind $D",
		"a full disk": "cp -a $D $D.copy && mount -t tmpfs -o size=1m tmpfs $D && cp -a $D.copy/. $D && " +
			"rm -rf $D/Data.fs.index; cat /dev/zero >$D/fill 2>/dev/null",
		"no inode left": "cp -a $D $D.copy && mount -t tmpfs -o nr_inodes=500 tmpfs $D && cp -a $D.copy/. $D && " +
			"i=0; while true 2>/dev/null >$D/fill$i; do i=$((i+1)); done",
	}
	dir, saved := filepath.Join(t.TempDir(), "site"), t.TempDir()
	require.NoError(t, os.Mkdir(dir, 0o755))
	busySite(t, dir)
	require.NoError(t, os.CopyFS(saved, os.DirFS(dir)))
	t.Chdir(saved)
	// The stride is prime, so that each fault meets other commands and directories.
	n, stride := 0, testkit.Size(7, 1)
	for _, name := range slices.Sorted(maps.Keys(faults)) {
		fault := faults[name]
		for _, d := range []string{"master", "repo", "in", "standby", "out"} {
			t.Run(name+" of "+d, func(t *testing.T) {
				for _, c := range commands {
					if !strings.Contains(c, d+"/") && !strings.Contains(c+" ", " "+d+" ") {
						continue
					}
					if n++; n%stride != 0 {
						continue
					}
					require.NoError(t, os.RemoveAll(dir)) // the same path: nothing looks like a clone
					require.NoError(t, os.CopyFS(dir, os.DirFS(saved)))
					cmd := exec.Command("unshare", "-m", "sh", "-c", "D="+d+"; "+fault+
						"; exec setpriv --bounding-set=-dac_override,-dac_read_search zodbrepl "+c)
					cmd.Dir = dir
					out, _ := cmd.CombinedOutput()
					code := cmd.ProcessState.ExitCode()
					_ = exec.Command("chmod", "-R", "u+rwX", dir).Run()
					program := "zodbrepl: "
					if strings.HasPrefix(c, "repozo") {
						program = "repozo: "
					}
					_, said, failed := strings.Cut(string(out), program)
					if !failed { // the fault did not matter, or diff has found a difference
						require.LessOrEqual(t, code, 1)
						continue
					}
					said = strings.ReplaceAll(said, "\n    ", " ") // further alternatives of the next step
					lines := strings.Split(strings.TrimSpace(said), "\n  ")
					if len(lines) < 3 || !strings.HasPrefix(lines[len(lines)-1], "next: ") {
						t.Errorf("zodbrepl %s: exit code %d\n%s", c, code, out)
					}
				}
			})
		}
	}
}

func TestCheckIsNotOKWithoutInodesOrWithABlobThatCannotBeRead(t *testing.T) {
	testkit.NeedRoot(t, "it mounts file systems")
	const fill = "cp -a $D $D.copy && mount -t tmpfs -o nr_inodes=500 tmpfs $D && cp -a $D.copy/. $D && " +
		"zodbrepl backup -f master/Data.fs -r repo --blobs master/blobs && " +
		"i=0; while true 2>/dev/null >$D/fill$i; do i=$((i+1)); done"
	for _, c := range []struct{ fault, option, want string }{
		{"D=repo; " + fill, "", `CRITICAL - \S+/repo: its disk has fewer than 100 free inodes`},
		{"D=master; " + fill, "", `CRITICAL - master: its disk has fewer than 100 free inodes`},
		{"chmod 000 $(find master/blobs -name '*.blob' | tail -1)", "--preflight", `CRITICAL - a blob cannot be read`},
	} {
		dir := t.TempDir()
		busySite(t, dir)
		cmd := exec.Command("unshare", "-m", "sh", "-c", c.fault+"; exec setpriv "+
			"--bounding-set=-dac_override,-dac_read_search zodbrepl check -f master/Data.fs -r repo "+
			"--blobs master/blobs --min-free 1 "+c.option)
		cmd.Dir = dir
		out, _ := cmd.CombinedOutput()
		require.Regexp(t, c.want, string(out))
	}
}
