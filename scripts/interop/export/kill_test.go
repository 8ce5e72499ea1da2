//go:build interop

package export

import (
	"bytes"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
)

// killAtEachChange runs a command with SIGKILL at the first call of each system call that changes a file, then at the
// second, and so on until it survives. strace counts for each thread, so the exact calls vary between runs. prepare
// returns the arguments of a run, and check is called after each kill.
func killAtEachChange(t *testing.T, prepare func() []any, check func(where string)) {
	t.Helper()
	for _, call := range []string{"write", "fsync", "linkat", "unlinkat", "/^rename"} {
		for n := 1; ; n++ {
			inject := fmt.Sprintf("inject=%s:signal=KILL:when=%d", call, n)
			args := []any{"-D", "-f", "-o", os.DevNull, "-e", "trace=" + call, "-e", inject, binary}
			out, err := command(t, "strace", append(args, prepare()...)...).CombinedOutput()
			if err == nil {
				break
			}
			var exit *exec.ExitError
			require.ErrorAs(t, err, &exit)
			require.Equal(t, syscall.SIGKILL, exit.Sys().(syscall.WaitStatus).Signal(), "%s: %s", inject, out)
			check(inject)
		}
	}
}

// backedUp returns a small Data.fs, and a repository that has it.
func backedUp(t *testing.T) (data, repo string) {
	data, repo = filepath.Join(t.TempDir(), "Data.fs"), t.TempDir()
	g, err := fixtures.Create(data, fixtures.Options{NoSync: true})
	require.NoError(t, err)
	defer g.Close()
	_, err = g.CommitRandom(rand.New(rand.NewPCG(1, 2)), 20, 50<<10)
	require.NoError(t, err)
	run(t, binary, "backup", "-f", data, "-r", repo)
	return data, repo
}

// filesOf returns the content of the files in a directory and below it, by their relative paths.
func filesOf(t *testing.T, dir string) map[string][]byte {
	files := make(map[string][]byte)
	require.NoError(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			files[name], err = os.ReadFile(filepath.Join(dir, name))
		}
		return err
	}))
	return files
}

func TestAKilledExportLeavesAWholeFileAndNoScratch(t *testing.T) {
	t.Parallel()
	_, repo := backedUp(t)
	whole, earlier := export(t, "-r", repo, "--path", "/").content, []byte("ZEXP of an earlier run")
	scratch, dir := t.TempDir(), t.TempDir()
	output := filepath.Join(dir, "a.zexp")
	args := []any{"export", "-r", repo, "--path", "/", "--scratch", scratch, "-o", output}
	var kept, replaced int
	killAtEachChange(t, func() []any {
		require.NoError(t, os.WriteFile(output, earlier, 0o644))
		return args
	}, func(where string) {
		require.Empty(t, filesOf(t, scratch), where)
		if got := filesOf(t, dir)["a.zexp"]; bytes.Equal(got, earlier) {
			kept++
		} else {
			require.True(t, bytes.Equal(got, whole), where)
			replaced++
		}
		run(t, binary, args...)
		files := filesOf(t, dir)
		require.Len(t, files, 1, where)
		require.True(t, bytes.Equal(files["a.zexp"], whole), where)
	})
	require.Positive(t, kept)
	require.Positive(t, replaced)
}

func TestAKilledNamingIsFinishedByTheSameCommand(t *testing.T) {
	t.Parallel()
	data, before := backedUp(t)
	var repo, target string
	args := func() []any { return []any{"backup", "-f", data, "-r", repo, "--target", target, "--name", "upgrade"} }
	left := 0
	killAtEachChange(t, func() []any {
		repo, target = t.TempDir(), t.TempDir()
		run(t, "cp", "-a", before+"/.", repo)
		run(t, binary, "backup", "-f", data, "-r", repo, "--target", target)
		return args()
	}, func(where string) {
		run(t, binary, args()...)
		for _, dir := range []string{repo, target} {
			names, err := repository.ReadNames(t.Context(), backend.Dir(dir))
			require.NoError(t, err, where)
			require.Len(t, names, 1, where)
			run(t, binary, "verify", "-r", dir)
			left += len(filesOf(t, filepath.Join(dir, "names"))) - 1
			run(t, binary, "prune", "-r", dir, "--keep-last", 1)
			require.Len(t, filesOf(t, filepath.Join(dir, "names")), 1, where)
		}
	})
	require.Positive(t, left, "no kill left a temporary file")
}
