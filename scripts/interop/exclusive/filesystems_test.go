//go:build interop

package exclusive

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/scripts/interop/userspace"
	"zodbrepl/transport/placetest"
)

// rounds is how many names the processes race for on each file system. A creation that looked for the name before it
// gave it was always caught within the first 200.
const rounds = 1_000

func run(t *testing.T, name string, args ...string) {
	t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	require.NoError(t, err, "%s %v: %s", name, args, out)
}

// kernelHas reports whether this kernel has a file system.
func kernelHas(t *testing.T, name string) bool {
	t.Helper()
	known := func() bool {
		b, err := os.ReadFile("/proc/filesystems")
		require.NoError(t, err)
		for line := range strings.Lines(string(b)) {
			if fields := strings.Fields(line); fields[len(fields)-1] == name {
				return true
			}
		}
		return false
	}
	if !known() {
		_ = exec.Command("modprobe", name).Run() // there may be no modules
	}
	return known()
}

func requireKernel(t *testing.T, name string) {
	t.Helper()
	require.True(t, kernelHas(t, name), "this kernel has no %s", name)
}

func mounted(t *testing.T, magic int64, args ...string) string {
	t.Helper()
	dir := t.TempDir()
	run(t, "mount", append(args, dir)...)
	t.Cleanup(func() { run(t, "umount", dir) })
	var st unix.Statfs_t
	require.NoError(t, unix.Statfs(dir, &st))
	require.EqualValues(t, magic, st.Type, "another file system was mounted")
	return dir
}

func image(t *testing.T, mkfs ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "image")
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	require.NoError(t, os.Truncate(path, 512<<20))
	run(t, mkfs[0], append(mkfs[1:], path)...)
	return path
}

func ext4(t *testing.T) string {
	return mounted(t, unix.EXT4_SUPER_MAGIC, "-o", "loop", image(t, "mkfs.ext4", "-q", "-F"))
}

func xfs(t *testing.T) string {
	return mounted(t, unix.XFS_SUPER_MAGIC, "-o", "loop", image(t, "mkfs.xfs", "-q"))
}

func tmpfs(t *testing.T) string { return mounted(t, unix.TMPFS_MAGIC, "-t", "tmpfs", "interop") }

func overlay(t *testing.T) string {
	base := ext4(t)
	for _, d := range []string{"lower", "upper", "work"} {
		require.NoError(t, os.Mkdir(filepath.Join(base, d), 0o755))
	}
	return mounted(t, unix.OVERLAYFS_SUPER_MAGIC, "-t", "overlay", "-o",
		"lowerdir="+base+"/lower,upperdir="+base+"/upper,workdir="+base+"/work", "overlay")
}

// nfs is a mount that whoever runs the tests has made: a server is beyond what a test may start on a machine.
func nfs(t *testing.T) string {
	dir := os.Getenv("EXCLUSIVE_NFS")
	if dir == "" {
		if !kernelHas(t, "nfs") && !kernelHas(t, "nfs4") {
			t.Skip("this kernel has neither nfs nor nfs4: the file system that repeats requests stands in for it")
		}
		require.Fail(t, "this kernel has NFS: mount one and name it in EXCLUSIVE_NFS")
	}
	var st unix.Statfs_t
	require.NoError(t, unix.Statfs(dir, &st))
	require.EqualValues(t, unix.NFS_SUPER_MAGIC, st.Type)
	dir, err := os.MkdirTemp(dir, "interop")
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// fileSystem is where it is mounted, and the directory behind it in which a test may meddle: the same except in user
// space.
type fileSystem struct{ at, behind string }

func kernels(make func(t *testing.T) string) func(t *testing.T) fileSystem {
	return func(t *testing.T) fileSystem {
		at := make(t)
		return fileSystem{at, at}
	}
}

// inUserSpace mounts a file system of that kind.
func inUserSpace(t *testing.T, kind string) fileSystem {
	t.Helper()
	served, _ := serve(t, kind)
	return served
}

// serve is inUserSpace that also returns the process which serves the file system.
func serve(t *testing.T, kind string) (fileSystem, *os.Process) {
	t.Helper()
	requireKernel(t, "fuse")
	f := fileSystem{at: t.TempDir(), behind: t.TempDir()}
	return f, userspace.Serve(t, kind, f.behind, f.at)
}

// repository makes an empty directory with the mode that a repository has. It returns both of its paths.
func (f fileSystem) repository(t *testing.T) (dir, behind string) {
	t.Helper()
	behind, err := os.MkdirTemp(f.behind, "repository")
	require.NoError(t, err)
	require.NoError(t, os.Chmod(behind, 0o755))
	return filepath.Join(f.at, filepath.Base(behind)), behind
}

func TestEachFileSystemCreatesExclusively(t *testing.T) {
	testkit.Long(t, "it races on seven file systems")
	require.Zero(t, os.Geteuid(), "file systems are mounted by root")
	for _, c := range []struct {
		name string
		make func(t *testing.T) fileSystem
	}{
		{"ext4", kernels(ext4)}, {"xfs", kernels(xfs)}, {"tmpfs", kernels(tmpfs)}, {"overlayfs", kernels(overlay)},
		{"nfs", kernels(nfs)},
		{"fuse with " + userspace.NoHardLinks,
			func(t *testing.T) fileSystem { return inUserSpace(t, userspace.NoHardLinks) }},
		{"fuse that " + userspace.Repeats, func(t *testing.T) fileSystem { return inUserSpace(t, userspace.Repeats) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := c.make(t)
			t.Run("race", func(t *testing.T) {
				dir, behind := f.repository(t)
				race(t, dir, "", behind, rounds)
			})
			placetest.Contract(t, func(t *testing.T) placetest.Place {
				dir, behind := f.repository(t)
				open := func(name string) backend.Place { return backend.Dir(filepath.Join(dir, name)) }
				return placetest.Place{Place: open(""), Dir: behind, Sub: open}
			})
		})
	}
}

func TestAFileSystemWithoutAnyExclusiveCallIsRefused(t *testing.T) {
	dir, _ := inUserSpace(t, userspace.NothingAtAll).repository(t)
	for _, err := range []error{backend.ProveExclusive(t.Context(), backend.Dir(dir)),
		backend.Dir(dir).Create(t.Context(), entryName(1), []byte("ours"))} {
		require.ErrorIs(t, err, backend.ErrNotExclusive)
		require.ErrorContains(t, err, dir)
		require.NotEmpty(t, fault.Next(err))
	}
	entries, err := os.ReadDir(filepath.Join(dir, "log"))
	require.NoError(t, err)
	require.Empty(t, entries)
}
