//go:build interop

package interop

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/testing/testkit"
)

// upload commits blobs of 50 KB through ZEO.
const upload = `
import os, sys, ZEO
from ZODB.blob import Blob
db = ZEO.DB(sys.argv[1], blob_dir=sys.argv[2], wait_timeout=60)
with db.transaction() as connection:
    root = connection.root()
    root[len(root)] = [Blob(os.urandom(50000)) for _ in range(int(sys.argv[3]))]
db.close()
`

// emergency is a configured site with a real ZEO.
type emergency struct {
	t                                      *testing.T
	dir, data, blobs, repo, target, socket string
	config, zeoConfig                      string
}

func newEmergency(t *testing.T) *emergency {
	short, err := os.MkdirTemp("", "zeo") // for the socket
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(short) })

	dir := t.TempDir()
	site := mkdir(t, dir, "site")
	e := &emergency{t: t, dir: dir, data: filepath.Join(site, "Data.fs"), blobs: filepath.Join(site, "blobs"),
		repo: mkdir(t, dir, "repo"), target: mkdir(t, dir, "target"), socket: filepath.Join(short, "s"),
		config: filepath.Join(dir, "zodbrepl.yaml"), zeoConfig: filepath.Join(dir, "zeo.conf")}

	zeo := fmt.Sprintf("<zeo>\naddress %s\n</zeo>\n<filestorage>\npath %s\nblob-dir %s\n</filestorage>\n",
		e.socket, e.data, e.blobs)
	require.NoError(t, os.WriteFile(e.zeoConfig, []byte(zeo), 0o644))
	config := fmt.Sprintf("nice: none\nstorages:\n  main:\n    data: %s\n    blobs: %s\n    repository: %s\n"+
		"    targets: [%s]\n", e.data, e.blobs, e.repo, e.target)
	require.NoError(t, os.WriteFile(e.config, []byte(config), 0o644))
	return e
}

// start starts a process, and returns the function that kills it.
func (e *emergency) start(words ...string) (kill func()) {
	cmd := exec.Command(words[0], words[1:]...)
	require.NoError(e.t, cmd.Start())
	kill = func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
	e.t.Cleanup(kill)
	return kill
}

func (e *emergency) upload(n int) {
	cmd := exec.Command(python(e.t, ".venv"), "-c", upload, e.socket, e.t.TempDir(), fmt.Sprint(n))
	out, err := cmd.CombinedOutput()
	require.NoError(e.t, err, "%s", out)
}

func (e *emergency) try(words ...string) result {
	return tryAt(e.t, "", append(words, "--config", e.config)...)
}

// storedBlobs returns the number of blobs in the newest chain of the target, all of which must be stored.
func (e *emergency) storedBlobs() (n int) {
	target := backend.Dir(e.target)
	repo, err := repository.Open(e.t.Context(), target)
	require.NoError(e.t, err)
	chains, _, err := repo.Chains(e.t.Context())
	require.NoError(e.t, err)

	for b, err := range repository.AllBlobs(e.t.Context(), target, chains[len(chains)-1].Increments) {
		require.NoError(e.t, err)
		require.Equal(e.t, blob.Stored, b.State)
		n++
	}
	return n
}

// The order of docs/recover.md, "Start a huge site before its blobs are back", on a host that has lost its repository
// too.
func TestASiteRunsWhileItsBlobsAreRecovered(t *testing.T) {
	testkit.Long(t, "it waits for the retries of the service")
	t.Parallel()
	e := newEmergency(t)
	stopZEO := e.start(runzeo(t), "-C", e.zeoConfig)
	e.upload(40)
	zodbrepl(t, "backup", "--config", e.config)

	stopZEO()
	for _, lost := range []string{filepath.Dir(e.data), e.repo} {
		require.NoError(t, os.RemoveAll(lost))
		mkdir(t, lost)
	}

	zodbrepl(t, "recover", "--config", e.config, "-r", e.target, "--at", "latest", "-o", e.data, "--no-blobs")
	e.start(runzeo(t), "-C", e.zeoConfig)
	e.upload(1)
	require.NotZero(t, e.try("check").code)

	_, advice, _ := strings.Cut(e.try("backup").stderr, "if a target has the blobs, recover them: zodbrepl ")
	advice, _, _ = strings.Cut(advice, "\n")
	require.Contains(t, advice, e.target)
	recoverBlobs := strings.Fields(advice)
	slowly := append([]string{binary}, append(recoverBlobs, "--limit-rate", "20K")...)
	killRecovery := e.start(slowly...)
	until(t, "blobs are being copied", func() bool { return blob.CheckComplete(e.blobs) != nil })
	e.upload(1)

	refused := e.try("backup", "--skip-missing-blobs")
	require.Equal(t, 4, refused.code, "no blob is given up")
	require.Contains(t, refused.stderr, "wait until recover has ended")
	killRecovery()

	service := exec.Command(binary, "run", "--config", e.config)
	require.NoError(t, service.Start())
	t.Cleanup(func() {
		_ = service.Process.Signal(os.Interrupt) // so that it ends its child processes
		_ = service.Wait()
	})
	e.upload(1)
	check := e.try("check")
	require.Equal(t, 2, check.code)
	require.Contains(t, check.stdout, "is incomplete")
	require.Equal(t, 40, e.storedBlobs())

	zodbrepl(t, recoverBlobs...)
	until(t, "the backups go on", func() bool { return e.storedBlobs() == 43 })
	until(t, "check only warns of the lost repository", func() bool { return e.try("check").code <= 1 })
	zodbrepl(t, "verify", "-r", e.target, "--blobs", e.blobs)
}
