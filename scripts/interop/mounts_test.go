//go:build interop

package interop

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/restore/restoretest"
)

// TestNothingIsBegunWhereAMountIsMissing runs each command among mounts of its own. The repository and the target are
// mount points of /etc/fstab.
func TestNothingIsBegunWhereAMountIsMissing(t *testing.T) {
	require.Zero(t, os.Geteuid(), "file systems are mounted by root")
	dir := t.TempDir()
	repo, target := mkdir(t, dir, "the repository"), mkdir(t, dir, "target")
	disk, shared := mkdir(t, dir, "disk"), mkdir(t, dir, "shared")
	fstab, data := filepath.Join(dir, "fstab"), filepath.Join(dir, "Data.fs")
	lines := fmt.Sprintf("%s %s none bind\n%s %s none bind\n", disk, strings.ReplaceAll(repo, " ", `\040`), shared,
		target)
	require.NoError(t, os.WriteFile(fstab, []byte(lines), 0o644))
	g, err := fixtures.Create(data, fixtures.Options{})
	require.NoError(t, err)
	defer g.Close()
	rng := rand.New(rand.NewPCG(1, 2))

	// with runs zodbrepl while only these are mounted, and returns what it prints.
	with := func(code int, mounted []string, args ...string) string {
		t.Helper()
		_, err := g.CommitRandom(rng, 1, 100)
		require.NoError(t, err)
		out := among(t, code, fstab, mounted, args...)
		require.Empty(t, contents(t, repo), "the mount point of the repository")
		require.Empty(t, contents(t, target), "the mount point of the target")
		return out
	}
	both, backup := []string{repo, target}, []string{"backup", "-f", data, "-r", repo}
	shipped := append(backup, "--target", target)
	missing := func(point string) string {
		return point + " is a mount point of /etc/fstab, and nothing is mounted there"
	}

	require.Contains(t, with(1, []string{repo}, shipped...), missing(target), "it may hold the history")
	require.Empty(t, contents(t, disk))
	require.Empty(t, with(0, both, shipped...))

	for _, args := range [][]string{backup, shipped} {
		out := with(1, []string{target}, args...)
		require.Contains(t, out, missing(repo))
		require.Contains(t, out, "next: if a file system belongs there: mount '"+repo+"'\n    if you want ")
	}
	require.Len(t, increments(t, shared), 1)

	require.Contains(t, with(1, []string{repo}, shipped...), missing(target))
	require.Len(t, increments(t, disk), 2, "the backup itself was made")
	require.Contains(t, with(1, []string{repo}, "ship", "-r", repo, "--target", target), missing(target))

	require.Empty(t, with(0, both, shipped...))
	require.Equal(t, increments(t, disk), increments(t, shared))

	for point, from := range map[string]string{repo: disk, target: shared} { // copies from before the mounts
		require.NoError(t, os.CopyFS(point, os.DirFS(from)))
	}
	_, err = g.CommitRandom(rng, 1, 100)
	require.NoError(t, err)
	old := contents(t, dir)
	for _, args := range [][]string{backup, shipped, {"ship", "-r", repo, "--target", target},
		{"prune", "-r", repo, "--keep-last", "1"}} {
		require.Contains(t, among(t, 1, fstab, []string{target}, args...), missing(repo), args)
		require.Equal(t, old, contents(t, dir), args)
	}
	require.Contains(t, among(t, 1, fstab, []string{repo}, shipped...), missing(target))
	require.Len(t, increments(t, disk), len(increments(t, shared))+1, "the backup itself was made")
	require.NoError(t, os.RemoveAll(filepath.Join(disk, "log")))
	require.Contains(t, among(t, 1, fstab, []string{repo}, shipped...), missing(target), "its copy has an old history")
}

// among runs zodbrepl among mounts of its own, of which fstab has some more, and returns what it prints.
func among(t *testing.T, code int, fstab string, mounted []string, args ...string) string {
	t.Helper()
	script := `mount --bind "$0" /etc/fstab`
	for _, point := range mounted {
		script += ` && mount "` + point + `"`
	}
	cmd := exec.Command("unshare", append([]string{"-m", "sh", "-c", script + ` && exec "$@"`, fstab, binary},
		args...)...)
	out, err := cmd.CombinedOutput()
	if exit := (*exec.ExitError)(nil); !errors.As(err, &exit) {
		require.NoError(t, err)
	}
	require.Equal(t, code, cmd.ProcessState.ExitCode(), "%s", out)
	return string(out)
}

// A standby that is missing may be in the file system that is to be mounted, and one that is there may be an old copy.
// The mount point in fstab is a link here.
func TestNoDatabaseIsBegunWhereAMountIsMissing(t *testing.T) {
	dir := t.TempDir()
	repo, point, site, fstab := mkdir(t, dir, "repo"), mkdir(t, dir, "disk"), filepath.Join(dir, "srv"),
		filepath.Join(dir, "fstab")
	require.NoError(t, os.Symlink(point, site))
	device := mkdir(t, dir, "device")
	lines := fmt.Sprintf("%s %s none bind\n", device, site)
	require.NoError(t, os.WriteFile(fstab, []byte(lines), 0o644))
	master, data := filepath.Join(dir, "Data.fs"), filepath.Join(site, "Data.fs")
	g, err := fixtures.Create(master, fixtures.Options{})
	require.NoError(t, err)
	defer g.Close()
	_, err = g.CommitRandom(rand.New(rand.NewPCG(1, 2)), 3, 100)
	require.NoError(t, err)
	require.Empty(t, among(t, 0, fstab, nil, "backup", "-f", master, "-r", repo))

	watch := []string{"watch", "--once", "--from", repo, "--data", data}
	missing := site + " is a mount point of /etc/fstab, and nothing is mounted there"
	refused := func() {
		t.Helper()
		left := func() (names []string, files map[string]string) {
			entries, err := os.ReadDir(point)
			require.NoError(t, err)
			for _, e := range entries {
				names = append(names, e.Name())
			}
			return names, contents(t, point)
		}
		names, files := left()
		for _, args := range [][]string{
			watch,
			{"promote", "--from", repo, "--data", data},
			{"rejoin", "--from", repo, "--data", data},
			{"handover", "-r", repo, "--data", data, "--to", filepath.Join(dir, "target")},
			{"recover", "-r", repo, "-o", data},
			{"drill", "-r", repo, "--scratch", site},
		} {
			out := among(t, 1, fstab, nil, args...)
			require.Contains(t, out, missing, args[0])
			require.Contains(t, out, "next: if a file system belongs there: mount "+site, args[0])
			now, changed := left()
			require.Equal(t, names, now, args[0])
			require.Equal(t, files, changed, args[0])
		}
	}
	status := []string{"status", "--data", data}
	refused()
	require.Contains(t, among(t, 1, fstab, nil, status...), missing)
	among(t, 0, fstab, []string{site}, watch...)
	refused()
	for _, args := range [][]string{watch, {"promote", "--from", repo, "--data", data}} {
		among(t, 0, fstab, []string{site}, args...)
		require.NoError(t, os.RemoveAll(point))
		require.NoError(t, os.CopyFS(point, os.DirFS(device))) // a copy from before the mount
		refused()
		require.Contains(t, among(t, 0, fstab, nil, status...), missing)
		require.Contains(t, among(t, 2, fstab, nil, "check", "--data", data), missing)
	}
}

// What is written below a mount point is hidden later.
func TestNoBlobIsWrittenWhereTheirDiskIsMissing(t *testing.T) {
	dir := t.TempDir()
	repo, data, fstab := mkdir(t, dir, "repo"), filepath.Join(dir, "Data.fs"), filepath.Join(dir, "fstab")
	store, other := mkdir(t, repo, "blobs"), mkdir(t, dir, "disk")
	site := mkdir(t, dir, "site")
	lines := fmt.Sprintf("%[1]s %s none bind\n%[1]s %[3]s none bind\n", other, store, site)
	require.NoError(t, os.WriteFile(fstab, []byte(lines), 0o644))
	g, err := fixtures.Create(data, fixtures.Options{})
	require.NoError(t, err)
	defer g.Close()
	restoretest.CommitBlobs(t, g, filepath.Join(dir, "blobs"), 5)
	backup := []string{"backup", "-f", data, "-r", repo, "--blobs", filepath.Join(dir, "blobs")}
	refused := func(point string, mounted []string, args ...string) {
		out := among(t, 1, fstab, mounted, args...)
		require.Contains(t, out, point+" is a mount point of /etc/fstab, and nothing is mounted there")
		require.Contains(t, out, "next: if a file system belongs there: mount "+point)
		require.Empty(t, contents(t, point))
	}
	refused(store, nil, backup...)
	require.Empty(t, among(t, 0, fstab, []string{store}, backup...))
	require.NotEmpty(t, contents(t, other))
	require.NoError(t, os.CopyFS(store, os.DirFS(other))) // as whoever moves a directory to a larger disk may leave it
	left := contents(t, store)
	restoretest.CommitBlobs(t, g, filepath.Join(dir, "blobs"), 6)
	require.Contains(t, among(t, 1, fstab, nil, backup...), store+" is a mount point of /etc/fstab")
	require.Equal(t, left, contents(t, store))
	check := []string{"check", "-f", data, "-r", repo, "--min-free", "1", "--max-age", "1000h"}
	require.NotContains(t, among(t, 0, fstab, []string{store}, check...), "is a mount point")
	require.Contains(t, among(t, 2, fstab, nil, check...), repo+": "+store+" is a mount point of /etc/fstab")
	refused(site, []string{store}, "recover", "-r", repo, "-o", filepath.Join(dir, "Recovered.fs"), "--blobs", site)
}

// disk makes a file system in a file.
func disk(t *testing.T, mkfs ...string) string {
	t.Helper()
	image := filepath.Join(t.TempDir(), "image")
	require.NoError(t, os.WriteFile(image, nil, 0o600))
	require.NoError(t, os.Truncate(image, 512<<20))
	out, err := exec.Command(mkfs[0], append(mkfs[1:], image)...).CombinedOutput()
	require.NoError(t, err, "%s", out)
	return image
}

func mount(t *testing.T, image, dir string, options ...string) {
	t.Helper()
	out, err := exec.Command("mount", "-o", strings.Join(append(options, "loop"), ","), image, dir).CombinedOutput()
	require.NoError(t, err, "%s", out)
	t.Cleanup(func() {
		out, err := exec.Command("umount", dir).CombinedOutput()
		require.NoError(t, err, "%s", out)
	})
}

// A repository may have its blobs on a disk of their own. When the backup ends, the file of that disk has what a power
// failure would leave: for five minutes, the kernel writes nothing there that nobody asks for.
func TestBlobsOnTheirOwnDiskSurviveAPowerFailure(t *testing.T) {
	t.Parallel()
	site, repo := t.TempDir(), t.TempDir()
	data, blobs, store := filepath.Join(site, "Data.fs"), filepath.Join(site, "blobs"), mkdir(t, repo, "blobs")
	g, err := fixtures.Create(data, fixtures.Options{NoSync: true})
	require.NoError(t, err)
	defer g.Close()
	var oids []filestorage.OID
	for oid := range filestorage.OID(300) {
		oids = append(oids, oid)
	}
	tid, written := restoretest.CommitBlobs(t, g, blobs, oids...), make(map[string]string)
	for _, oid := range oids {
		sum := sha256.Sum256(restoretest.BlobContent(blob.ID{OID: oid, TID: tid}))
		written[oid.String()+" "+tid.String()] = hex.EncodeToString(sum[:])
	}
	image, left := disk(t, "mkfs.ext4", "-q", "-F"), filepath.Join(t.TempDir(), "left")
	mount(t, image, store, "commit=300", "noinit_itable")
	zodbrepl(t, "backup", "-f", data, "-r", repo, "--blobs", blobs)
	facts, err := backend.Dir(repo).Facts(t.Context(), "")
	require.NoError(t, err)
	require.Less(t, facts.Free, int64(512<<20), "the room for blobs counts")
	out, err := exec.Command("cp", image, left).CombinedOutput()
	require.NoError(t, err, "%s", out)
	mount(t, left, store)
	require.Equal(t, map[blob.State]int{blob.Stored: len(oids)}, stored(t, backend.Dir(repo), written))
}
