package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/internal/testing/testkit"
)

const zope = 12345 // the user that runs ZEO and, mostly, zodbrepl

// accounts are two sites of zope, on which root runs commands too.
type accounts struct {
	*testing.T
	dir, binary string
	umask       int // of root
}

func newAccounts(t *testing.T, umask int) *accounts {
	testkit.NeedRoot(t, "it runs commands as two users")
	a := &accounts{T: t, dir: t.TempDir(), umask: umask}
	require.NoError(t, os.Chmod(filepath.Dir(a.dir), 0o755))
	a.binary = a.path("zodbrepl")
	self, err := os.Executable()
	require.NoError(t, err)
	if os.Link(self, a.binary) != nil {
		b, err := os.ReadFile(self)
		require.NoError(t, err)
		syscall.ForkLock.RLock() // a child of a parallel test must not inherit it open for writing: ETXTBSY
		err = os.WriteFile(a.binary, b, 0o755)
		syscall.ForkLock.RUnlock()
		require.NoError(t, err)
	}
	for _, dir := range []string{"one", "two", "one/repo", "two/repo"} {
		require.NoError(t, os.Mkdir(a.path(dir), 0o755))
		require.NoError(t, os.Chown(a.path(dir), zope, zope))
	}
	for _, dir := range []string{"one/repo", "two/repo"} { // shared with their group
		require.NoError(t, os.Chmod(a.path(dir), 0o750))
	}
	a.grow("one", true)
	require.NoError(t, os.Chown(a.path("one/Data.fs"), zope, zope))
	require.NoError(t, os.Chmod(a.path("one/Data.fs"), 0o600))
	return a
}

func (a *accounts) path(name string) string { return filepath.Join(a.dir, name) }

func (a *accounts) grow(site string, create bool) {
	a.Helper()
	require.NoError(a, grow(a.path(site+"/Data.fs"), create, 3, 300, "", false))
}

// command is a command line of a user; the paths are relative to the directory of the sites.
func (a *accounts) command(ctx context.Context, uid int, line string) *exec.Cmd {
	umask := 0o022
	if uid == 0 {
		umask = a.umask
	}
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", fmt.Sprintf("umask %o; exec ./zodbrepl %s", umask, line))
	cmd.Dir = a.dir
	cmd.Env = []string{"HOME=" + a.dir, "PATH=/usr/bin:/bin", "GORACE=" + os.Getenv("GORACE")}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(uid)}}
	return cmd
}

// ok runs a command, and checks that zope can use every file, and nobody else but a repository's group.
func (a *accounts) ok(uid int, line string) {
	a.Helper()
	out, err := a.command(a.Context(), uid, line).CombinedOutput()
	require.NoError(a, err, "user %d: %s: %s", uid, line, out)
	for _, site := range []string{"one", "two"} {
		require.NoError(a, filepath.WalkDir(a.path(site), func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}
			var st unix.Stat_t
			require.NoError(a, unix.Lstat(path, &st))
			want := uint32(0o600)
			if strings.Contains(path, "/repo/") {
				want = 0o640
			}
			require.EqualValues(a, zope, st.Uid, "%s after %s", path, line)
			require.EqualValues(a, zope, st.Gid, "%s after %s", path, line)
			require.Equal(a, fmt.Sprintf("%o", want), fmt.Sprintf("%o", st.Mode&0o777), "%s after %s", path, line)
			return nil
		}))
	}
}

// Cluster managers, cron and people run single commands as root, with any umask. zope goes on afterwards, and the
// other way round; and a Data.fs that is secret stays secret.
func TestRootAndTheUserOfZEOTakeTurns(t *testing.T) {
	for _, umask := range testkit.Size([]int{0o177}, []int{0o177, 0o077, 0o027, 0o022}) {
		t.Run(fmt.Sprintf("%04o", umask), func(t *testing.T) {
			t.Parallel()
			a := newAccounts(t, umask)
			turns := func(site string, lines ...string) {
				t.Helper()
				for _, uid := range []int{0, zope, 0} {
					if site != "" {
						a.grow(site, false)
					}
					for _, line := range lines {
						a.ok(uid, line)
					}
				}
			}
			turns("one", "backup -f one/Data.fs -r one/repo", "ship -r one/repo --target two/repo",
				"watch --once --from two/repo --data two/Data.fs", "verify -r two/repo", "list -r two/repo",
				"status --data two/Data.fs")
			a.ok(0, "promote --data two/Data.fs")
			turns("two", "promote --data two/Data.fs", "backup -f two/Data.fs -r two/repo --target one/repo")
			turns("", "rejoin --dry-run --data one/Data.fs --from two/repo || [ $? = 3 ]")
			a.ok(0, "rejoin --data one/Data.fs --from two/repo")
			turns("two", "backup -f two/Data.fs -r two/repo --target one/repo",
				"watch --once --from one/repo --data one/Data.fs")

			watch := a.command(t.Context(), zope, "watch --from one/repo --data one/Data.fs --accept-handover "+
				"--interval 50ms")
			var said bytes.Buffer
			watch.Stderr = &said
			require.NoError(t, watch.Start())
			require.Eventually(t, func() bool {
				try := a.command(t.Context(), 0, "handover --dry-run --data two/Data.fs -r two/repo --to one/repo")
				return try.Run() == nil
			}, patience, 50*time.Millisecond)
			a.ok(0, "handover --data two/Data.fs -r two/repo --to one/repo")
			require.NoError(t, watch.Wait())
			require.Contains(t, said.String(), "the master has handed over")

			turns("one", "backup -f one/Data.fs -r one/repo --target two/repo",
				"watch --once --from two/repo --data two/Data.fs", "index -f one/Data.fs", "check-fs -f one/Data.fs",
				"recover -r one/repo -o one/recovered.fs", "diff one/Data.fs one/repo")
		})
	}
}

// The disk of a lost database is new, and root has made its directory.
func TestRootIsToldToGiveAwayWhatItRecovers(t *testing.T) {
	a := newAccounts(t, 0o022)
	a.ok(zope, "backup -f one/Data.fs -r one/repo")
	require.NoError(t, os.MkdirAll(a.path("new/blobs"), 0o755))
	for line, next := range map[string]string{
		"recover -r one/repo -o new/Data.fs":                     "chown USER: new new/Data.fs*",
		"recover -r one/repo -o two/Data.fs --blobs new/blobs":   "chown -R USER: new/blobs",
		"recover -r one/repo -o two/Data.fs --blobs two/blobs":   "",
		"recover -r one/repo -o new/Data.fs --dry-run":           "",
		"repozo -R -r one/repo -o new/Data.fs --blobs new/blobs": "new/Data.fs* && chown -R USER: new/blobs",
	} {
		out, err := a.command(t.Context(), 0, line).CombinedOutput()
		require.NoError(t, err, "%s: %s", line, out)
		require.Equal(t, next != "", strings.Contains(string(out), "chown"), "%s: %s", line, out)
		require.Contains(t, string(out), next, line)
	}
}

func TestRootAndTheUserOfZEOTakeTurnsInALiveBackup(t *testing.T) {
	t.Parallel()
	a := newAccounts(t, 0o077)
	for _, uid := range []int{0, zope, 0} {
		a.grow("one", false)
		backup := a.command(t.Context(), uid, "backup --live -f one/Data.fs -r one/repo --target two/repo")
		require.NoError(t, backup.Start())
		for _, repo := range []string{"one/repo", "two/repo"} { // the standby's account reads the journal
			require.Eventually(t, func() bool {
				journals, err := filepath.Glob(a.path(repo + "/journal/*"))
				var st unix.Stat_t
				return err == nil && len(journals) == 1 && unix.Stat(journals[0], &st) == nil && st.Uid == zope &&
					st.Mode&0o777 == 0o640
			}, patience, 10*time.Millisecond, repo)
		}
		require.NoError(t, backup.Process.Signal(os.Interrupt))
		require.NoError(t, backup.Wait())
		a.ok(zope, "watch --once --from two/repo --data two/Data.fs")
	}
}

// A monitoring system often runs as a user of its own.
func TestCheckByAnotherUserHasANextStep(t *testing.T) {
	t.Parallel()
	a := newAccounts(t, 0o022)
	a.ok(zope, "backup -f one/Data.fs -r one/repo")
	a.ok(zope, "watch --once --from one/repo --data two/Data.fs")
	out, err := a.command(t.Context(), zope+1, "check --data two/Data.fs").Output()
	require.ErrorContains(t, err, "exit status 3")
	require.Contains(t, string(out),
		"\n  next: check the owner and the permissions of two/Data.fs.zodbrepl and its directory")
}

// zope owns the directories and can put anything there, while root runs each command. No file of root changes, and no
// command hangs.
func TestRootIsNotLedByWhatIsInThePlaceOfAFile(t *testing.T) {
	a := newAccounts(t, 0o022)
	a.ok(zope, "backup -f one/Data.fs -r one/repo")
	a.ok(zope, "watch --once --from one/repo --data two/Data.fs")
	a.grow("one", false)
	a.ok(zope, "backup -f one/Data.fs -r one/repo")
	precious := a.path("precious")
	require.NoError(t, os.Rename(a.path("one"), a.path("was-one")))
	require.NoError(t, os.Rename(a.path("two"), a.path("was-two")))
	traps := map[string]func(path string) error{
		"symbolic link": func(path string) error { return os.Symlink(precious, path) },
		"hard link":     func(path string) error { return os.Link(precious, path) },
		"pipe":          func(path string) error { return unix.Mkfifo(path, 0o666) },
	}
	for line, names := range map[string]string{
		"promote --data two/Data.fs": "two/Data.fs two/Data.fs.lock two/Data.fs.index two/Data.fs.index.tmp " +
			"two/Data.fs.index.index_tmp two/Data.fs.zodbrepl two/Data.fs.zodbrepl.tmp two/Data.fs.zodbrepl-promote",
		"watch --once --from one/repo --data two/Data.fs": "two/Data.fs two/Data.fs.lock two/Data.fs.index.tmp " +
			"two/Data.fs.index.index_tmp two/Data.fs.zodbrepl.tmp two/Data.fs.zodbrepl-full " +
			"two/Data.fs.zodbrepl-promote",
		"recover -r one/repo -o two/out.fs": "two/out.fs two/out.fs.tmp two/out.fs.lock two/out.fs.index.tmp " +
			"two/out.fs.index.index_tmp",
		"index -f one/Data.fs":              "one/Data.fs.lock one/Data.fs.index.tmp one/Data.fs.index.index_tmp",
		"backup -f one/Data.fs -r one/repo": "one/Data.fs one/repo/zodbrepl.lock one/repo/hints one/repo/log",
	} {
		for i, name := range strings.Fields(names) {
			kinds := slices.Sorted(maps.Keys(traps))
			for _, kind := range testkit.Size([]string{kinds[i%len(kinds)]}, kinds) {
				t.Run(line+", "+name+" is a "+kind, func(t *testing.T) {
					for _, site := range []string{"one", "two"} {
						require.NoError(t, os.RemoveAll(a.path(site)))
						out, err := exec.Command("cp", "-a", a.path("was-"+site), a.path(site)).CombinedOutput()
						require.NoError(t, err, "%s", out)
					}
					require.NoError(t, errors.Join(os.RemoveAll(a.path(name)), os.RemoveAll(precious)))
					require.NoError(t, os.WriteFile(precious, []byte("precious"), 0o600))
					require.NoError(t, traps[kind](a.path(name)))
					if kind != "hard link" {
						require.NoError(t, os.Lchown(a.path(name), zope, zope))
					}
					ctx, cancel := context.WithTimeout(t.Context(), patience)
					defer cancel()
					out, _ := a.command(ctx, 0, line).CombinedOutput()
					require.NoError(t, ctx.Err(), "it hangs: %s", out)
					var st unix.Stat_t
					require.NoError(t, unix.Stat(precious, &st))
					require.Zero(t, st.Uid, "%s", out)
					require.EqualValues(t, unix.S_IFREG|0o600, st.Mode, "%s", out)
					b, err := os.ReadFile(precious)
					require.NoError(t, err)
					require.Equal(t, "precious", string(b), "%s", out)
				})
			}
		}
	}
}
