//go:build interop

package interop

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/restoretest"
)

// Every command stays under 100 MiB on a host of many cores, where most is under way at once. The short tier
// measures the path from a backup to a recovery and a standby, and check-fs.
func TestEveryCommandTakesLittleMemory(t *testing.T) {
	t.Parallel()
	data := filepath.Join(t.TempDir(), "Data.fs")
	g, err := fixtures.Create(data, fixtures.Options{NoSync: true})
	require.NoError(t, err)
	rng := rand.New(rand.NewPCG(1, 2))
	for g.Size() < 160<<20 {
		_, err := g.CommitRandom(rng, 10, 200<<10)
		require.NoError(t, err)
	}
	require.NoError(t, g.Close())
	for _, codec := range testkit.Size([]string{"gzip"}, []string{"gzip", "zstd", "none"}) {
		t.Run(codec, func(t *testing.T) { takeLittleMemory(t, data, codec, 0) })
	}
	run(t, "check-fs", "-f", data, "--objects")
	if testing.Short() {
		return
	}
	run(t, "index", "-f", data)
	repository := t.TempDir()
	run(t, "backup", "--codec", "zstd", "-f", data, "-r", repository)
	run(t, "export", "-r", repository, "--path", "/", "--scratch", filepath.Dir(data), "-o", data+".zexp")
}

// An increment names a million blobs.
func TestManyBlobsTakeLittleMemory(t *testing.T) {
	testkit.Long(t, "fewer blobs would not exceed the limit")
	t.Parallel()
	data := filepath.Join(t.TempDir(), "Data.fs")
	g, err := fixtures.Create(data, fixtures.Options{NoSync: true})
	require.NoError(t, err)
	blob := []byte("\x80\x03cZODB.blob\nBlob\nq\x00.\x80\x03N.")
	for next := filestorage.OID(1); next < 1_000_000; {
		var records []fixtures.Record
		for range 1000 {
			records = append(records, fixtures.Record{OID: next, Data: blob})
			next++
		}
		_, err := g.Commit("", "", records...)
		require.NoError(t, err)
	}
	require.NoError(t, g.Close())
	takeLittleMemory(t, data, "gzip", 1_000_000)
	run(t, "check-fs", "-f", data, "--objects")
}

// takeLittleMemory goes with a Data.fs all the way to a standby. recover with blobs and repair get the memory that
// docs/performance.md allows for so many objects: for the index, and for the paths of the damaged objects.
func takeLittleMemory(t *testing.T, data, codec string, objects int) {
	t.Helper()
	dir, err := os.MkdirTemp(filepath.Dir(data), codec)
	require.NoError(t, err)
	defer os.RemoveAll(dir)
	repository, shipped := filepath.Join(dir, "repository"), filepath.Join(dir, "shipped")
	require.NoError(t, os.Mkdir(repository, 0o755))
	require.NoError(t, os.Mkdir(shipped, 0o755))
	run(t, "backup", "--codec", codec, "-f", data, "-r", repository, "--no-blobs")
	run(t, "backup", "-f", data, "-r", repository, "--no-blobs")
	run(t, "list", "-r", repository)
	run(t, "log", "-r", repository)
	run(t, "verify", "-r", repository)
	run(t, "recover", "-r", repository, "-o", filepath.Join(dir, "out.fs"), "--no-blobs")
	run(t, "ship", "-r", repository, "--target", shipped)
	standby := filepath.Join(dir, "standby.fs")
	run(t, "watch", "--once", "--from", shipped, "--data", standby)
	run(t, "status", "--data", standby)
	if testing.Short() {
		return
	}

	site := []string{"recover", "-r", repository, "-o", filepath.Join(dir, "site.fs"), "--blobs",
		filepath.Join(dir, "blobs")}
	run(t, append(site, "--dry-run")...)
	runWithin(t, buffers+20*objects, append(site, "--skip-missing-blobs")...)
	run(t, "diff", data, standby)
	run(t, "verify", "-f", standby, "-r", shipped)
	restoretest.Overwrite(t, standby, 1<<20, make([]byte, 30<<20))
	runWithin(t, buffers+40*objects, "repair", "-f", standby, "-r", shipped)
	run(t, "inspect", standby)
	run(t, "promote", "--data", standby, "--no-blobs")
	if codec != "zstd" {
		run(t, "repozo", "-V", "-r", repository)
		run(t, "repozo", "-R", "-r", repository, "-o", filepath.Join(dir, "repozo.fs"))
	}
}

// measure runs a command and prints its peak, as getrusage tells it. A process begins with the peak of the one that
// starts it, and that of the tests is large.
const measure = `
import resource, subprocess, sys
code = subprocess.run(sys.argv[1:]).returncode
print("\npeak", resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)
sys.exit(code)
`

// buffers is the limit of a command's memory in bytes, without what it needs for each object.
const buffers = 100 << 20

// run ends the test when a command takes 100 MiB or fails.
func run(t *testing.T, arguments ...string) {
	t.Helper()
	runWithin(t, buffers, arguments...)
}

// runWithin is run with another limit, in bytes.
func runWithin(t *testing.T, limit int, arguments ...string) {
	t.Helper()
	cmd := exec.Command(python(t, ".venv"), append([]string{"-c", measure, binary}, arguments...)...)
	cmd.Env = append(os.Environ(), "GOMAXPROCS=16", "GOGC=") // a value would turn the tuning of the collector off
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, string(out))
	var peak int // KiB
	_, err = fmt.Sscanf(string(out[bytes.LastIndex(out, []byte("peak")):]), "peak %d", &peak)
	require.NoError(t, err)
	t.Logf("%s: %d MiB", arguments[0], peak>>10)
	require.Less(t, peak, limit>>10, arguments[0])
}
