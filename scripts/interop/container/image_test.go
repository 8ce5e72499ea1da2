//go:build interop

package container

import (
	"crypto/x509"
	"debug/elf"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/scripts/interop/built"
)

func TestTheImage(t *testing.T) {
	dist := built.Dist(t, checkout, "022")
	t.Run("other tools read both formats of each archive", func(t *testing.T) { archives(t, dist) })
	for _, c := range []struct {
		name string
		file func(*testing.T) deployment
		test func(*testing.T, *site)
	}{
		{"Compose: the site survives the loss of its volume", readCompose, survives},
		{"Kubernetes: the site survives the loss of its volume", readKubernetes, survives},
		{"a target restores both volumes, with the key in a Secret", readKubernetes, fromTarget},
		{"an unreachable target does not fail the liveness probe", readKubernetes, staysAlive},
		{"a database that ZEO created without the recovery is refused", readCompose, refusesEmpty},
		{"a site goes back to an earlier state", readCompose, goesBack},
		{"it has time zones and certificates, and no shell", readCompose, contents},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.test(t, newSite(t, filepath.Join(dist, "zodbrepl-linux-"+runtime.GOARCH+".oci.tar"), c.file(t)))
		})
	}
}

func archives(t *testing.T, dist string) {
	isolate(t)
	name := readCompose(t).backup.image
	version := strings.TrimSuffix(run(t, checkout+"/scripts/version.sh"), "-dirty")
	for arch, machine := range map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64} {
		binary := filepath.Join(dist, "zodbrepl-linux-"+arch)
		archive := binary + ".oci.tar"
		require.Contains(t, string(read(t, dist+"/SHA256SUMS")), filepath.Base(archive))
		converted := filepath.Join(t.TempDir(), "converted.tar")
		run(t, "skopeo", "copy", "docker-archive:"+archive+":"+name, "oci-archive:"+converted+":"+name)
		for _, path := range []string{archive, converted} {
			require.Equal(t, arch+" "+version, run(t, "skopeo", "inspect", "--format",
				`{{.Architecture}} {{index .Labels "org.opencontainers.image.version"}}`, "oci-archive:"+path))
			i := unpack(t, path, name)
			require.EqualValues(t, plone, i.Process.User["uid"])
			run(t, "cmp", binary, i.root+i.Process.Args[0])
			program, err := elf.Open(i.root + i.Process.Args[0])
			require.NoError(t, err)
			require.Equal(t, machine, program.Machine)
			require.NoError(t, program.Close())
		}
	}
}

func survives(t *testing.T, s *site) {
	s.up()
	s.requireHealthy()
	chain := s.fullBackups()
	s.down()
	require.NotContains(t, s.sidecar.output(), "ERROR", "a first start is no failure")

	s.up()
	s.crash()
	s.up()
	for _, end := range []func(){s.down, s.crash, s.down} {
		s.commit()
		end()
		require.NotContains(t, s.sidecar.output(), "ERROR")
		s.lose("data")
		s.up()
		s.requireHealthy()
	}
	require.Equal(t, chain, s.fullBackups(), "the backup continues its history")
	s.down()
	require.Contains(t, s.once(0, "list"), s.last, "SIGTERM makes an increment of the last commits")
	s.once(0, "verify")
	s.once(0, "drill")
	s.once(0, "prune")

	s.lose("data")
	require.NoError(t, os.Chmod(s.path("backup"), 0))
	require.Contains(t, s.once(1, s.recover.args...), "permission denied")
	require.NoFileExists(t, s.path("data/filestorage/Data.fs"))
}

// addTarget starts an SFTP server for the site.
func addTarget(t *testing.T, s *site) *sshtest.Server {
	server, home := sshtest.Start(t, sshtest.Options{Dir: t.TempDir()}), sshtest.MakeHome(t)
	home.Trust(server)
	home.AddKey("id_ed25519", server.Key)
	s.secret("ssh", home.Path(""))
	s.setenv("ZODBREPL_TARGETS=" + server.URL(server.Dir))
	return server
}

func fromTarget(t *testing.T, s *site) {
	addTarget(t, s)
	s.up()
	for range 2 {
		s.requireHealthy()
		s.down()
		s.lose("data")
		s.lose("backup")
		s.up()
	}
	s.requireHealthy()
	s.down()
}

func staysAlive(t *testing.T, s *site) {
	s.up()
	s.down()
	s.setenv("ZODBREPL_TARGETS=/unmounted", "ZODBREPL_MAX_LAG=1s")
	s.up()
	await(t, "/healthz reports the target", func() bool { return get(s.backup.probe.HTTP.Port, "/healthz") == "503" })
	s.sidecar.awaitProbe(s.backup.probe)
	s.down()
}

// The Docker daemon restarts containers without their dependencies.
func refusesEmpty(t *testing.T, s *site) {
	s.up()
	s.down()
	s.lose("data")
	s.sidecar = s.start(s.ours, s.backup)
	s.server = s.start(s.theirs, s.zeo)
	await(t, "the refusal", func() bool { return strings.Contains(s.sidecar.output(), "backup has ended") })
	require.Zero(t, s.sidecar.signal("TERM"))
	other := *s
	other.blobs = 0
	other.commit()
	s.once(5, "backup")
	s.server.signal("KILL")
	s.lose("data")
	s.up()
	s.requireHealthy()
}

func goesBack(t *testing.T, s *site) {
	s.up()
	blobs, tid := s.blobs, s.last
	s.commit()
	s.server.signal("KILL")
	out, err := s.sidecar.exec("zodbrepl", "recover", "--at", tid, "--in-place").CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Zero(t, s.sidecar.signal("TERM"))
	s.blobs = blobs
	s.up()
	s.down()
	s.lose("data")
	s.up()
	s.down()
}

func contents(t *testing.T, s *site) {
	s.setenv("TZ=Asia/Kathmandu")
	s.setenv("ZODBREPL_TIME_ZONE=America/Lima")
	s.up()
	const drilled = `command=drill reason="exit code 0"`
	await(t, "the weekly drill", func() bool { return strings.Contains(s.sidecar.output(), drilled) })
	s.down()
	require.Contains(t, s.sidecar.output(), "+05:45")
	require.Contains(t, s.once(1, "backup", "--before", "true"), "/bin/sh")

	bundle := s.ours.root + "/etc/ssl/certs/ca-certificates.crt"
	var roots []string
	for block, rest := pem.Decode(read(t, bundle)); block != nil; block, rest = pem.Decode(rest) {
		root, err := x509.ParseCertificate(block.Bytes)
		require.NoError(t, err)
		roots = append(roots, root.Subject.CommonName)
	}
	require.Contains(t, roots, "ISRG Root X1")

	var pings atomic.Int32
	server := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { pings.Add(1) }))
	defer server.Close()
	require.NoError(t, os.WriteFile(s.path("tmp/ping"), []byte(server.URL+"\n"), 0o644))
	s.setenv("ZODBREPL_PING_BACKUP_FILE=/tmp/ping")
	require.Contains(t, s.once(0, "backup"), "unknown authority")
	require.Zero(t, pings.Load())
	ours := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	require.NoError(t, os.WriteFile(bundle, append(read(t, bundle), ours...), 0))
	s.once(0, "backup")
	require.NotZero(t, pings.Load())
}
