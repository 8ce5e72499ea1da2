package s3test

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/internal/testing/testkit"
)

//go:embed install.sh
var installScript string

// startEnv is the environment before any test has changed HOME or PATH.
var startEnv = os.Environ()

// process is the server that the tests of a binary share.
type process struct {
	dir, address string
	env          []string
	lifeline     *os.File // never closed: the watchdog waits for its end
}

var shared struct {
	sync.Once
	*process
}

// IsSeaweedFS reports whether the server is seaweedfs. Otherwise it is versitygw.
func IsSeaweedFS() bool { return os.Getenv("TEST_S3") == "seaweedfs" }

// watchdog runs a server until its own input ends. seaweedfs puts a socket for each of its ports in /tmp.
const watchdog = `
"$@" </dev/null >log 2>&1 &
read -r _
kill -KILL $!
wait
for port in $PORTS; do rm -f /tmp/seaweedfs-*-"$port".sock; done
cd / && rm -rf "$SERVER_DIR"`

func startProcess(t testing.TB) *process {
	program := install(t)
	p := &process{dir: serverDir(t), address: testkit.FreeAddress(t)}
	cmd := exec.Command("/bin/sh", "-c", watchdog, "s3test", program)
	cmd.Dir = p.dir
	cmd.Env = []string{"PATH=/usr/bin:/bin", "SERVER_DIR=" + p.dir, "HOME=" + p.dir, "TMPDIR=" + p.dir,
		"AWS_EC2_METADATA_DISABLED=true"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // the watchdog outlives Ctrl-C
	if IsSeaweedFS() {
		p.seaweedfs(t, cmd)
	} else {
		p.versitygw(t, cmd)
	}
	input, lifeline, err := os.Pipe()
	require.NoError(t, err)
	defer input.Close()
	cmd.Stdin, p.lifeline = input, lifeline
	require.NoError(t, cmd.Start())
	p.await(t)
	p.setEnv(t)
	return p
}

func install(t testing.TB) string {
	cmd := exec.Command("/bin/bash", "-c", `set -- "${TEST_S3:-versitygw}"`+"\n"+installScript)
	var problems strings.Builder
	cmd.Env, cmd.Stderr = startEnv, &problems
	out, err := cmd.Output()
	require.NoError(t, err, "cannot install the S3 server; run internal/testing/s3test/install.sh\n%s", &problems)
	return strings.TrimSpace(string(out))
}

// serverDir makes a directory with extended attributes, which versitygw needs and tmpfs has only since Linux 6.6.
func serverDir(t testing.TB) string {
	parents := []string{os.TempDir(), "/var/tmp", "/tmp"}
	for _, parent := range parents {
		dir, err := os.MkdirTemp(parent, "s3test-")
		if err != nil {
			continue
		}
		if unix.Setxattr(dir, "user.probe", []byte("1"), 0) == nil {
			return dir
		}
		require.NoError(t, os.Remove(dir))
	}
	t.Fatalf("the S3 server needs extended attributes, which none of %v has; set TMPDIR", parents)
	return ""
}

func (p *process) writeJSON(t testing.TB, name string, content map[string]any) string {
	b, err := json.Marshal(content)
	require.NoError(t, err)
	path := filepath.Join(p.dir, name)
	require.NoError(t, os.WriteFile(path, b, 0o600))
	return path
}

func (p *process) versitygw(t testing.TB, cmd *exec.Cmd) {
	users := make(map[Account]any)
	for _, a := range []Account{Writer, Pruner, Reader} {
		users[a] = map[string]any{"access": a, "secret": a.Secret(), "role": "user"}
	}
	p.writeJSON(t, "users.json", map[string]any{"accessAccounts": users})
	buckets, versions := filepath.Join(p.dir, "buckets"), filepath.Join(p.dir, "versions")
	require.NoError(t, os.Mkdir(buckets, 0o700))
	require.NoError(t, os.Mkdir(versions, 0o700))
	cmd.Env = append(cmd.Env, "ROOT_ACCESS_KEY="+string(Owner), "ROOT_SECRET_KEY="+Owner.Secret(), "GOGC=400")
	cmd.Args = append(cmd.Args, "--port", p.address, "--quiet", "--keep-alive", "--iam-dir", p.dir,
		"posix", "--io-buffer-size", "65536", "--versioning-dir", versions, buckets)
}

func (p *process) seaweedfs(t testing.TB, cmd *exec.Cmd) {
	var identities []any
	for a, actions := range map[Account][]string{Owner: {"Admin"}, Writer: {}, Pruner: {}, Reader: {}} {
		identities = append(identities, map[string]any{"name": a, "actions": actions,
			"credentials": []any{map[string]any{"accessKey": a, "secretKey": a.Secret()}}})
	}
	cmd.Args = append(cmd.Args, "-logtostderr", "server", "-dir="+p.dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1",
		"-master.telemetry=false", "-master.electionTimeout=1s",
		"-volume.max=10000", "-volume.minFreeSpace=0", "-s3", "-s3.ip.bind=127.0.0.1",
		"-s3.port.iceberg=0", "-s3.config="+p.writeJSON(t, "s3.json", map[string]any{"identities": identities}))
	ports := "PORTS="
	for _, option := range []string{"s3.port", "s3.port.grpc", "master.port", "master.port.grpc", "volume.port",
		"volume.port.grpc", "filer.port", "filer.port.grpc"} {
		address := p.address
		if option != "s3.port" {
			address = testkit.FreeAddress(t)
		}
		_, port, err := net.SplitHostPort(address)
		require.NoError(t, err)
		cmd.Args = append(cmd.Args, "-"+option+"="+port)
		ports += " " + port
	}
	cmd.Env = append(cmd.Env, ports, "WEED_MASTER_VOLUME_GROWTH_COPY_1=1")
}

// await returns when the server has stored an object: seaweedfs listens before it has a volume.
func (p *process) await(t testing.TB) {
	client, name := p.client(Owner), new("ready")
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(20 * time.Millisecond) {
		_, created := client.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: name})
		_, err := client.PutObject(t.Context(), &s3.PutObjectInput{Bucket: name, Key: name,
			Body: strings.NewReader("ready")})
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			log, _ := os.ReadFile(filepath.Join(p.dir, "log"))
			t.Fatalf("the S3 server did not start: %v\n%v\n%s", created, err, log)
		}
	}
}

func (p *process) setEnv(t testing.TB) {
	refuser := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		answerError(w, Fault{Status: http.StatusBadRequest, Code: "TheTestNamedNoEndpoint"})
	}))
	var profiles []byte
	for _, a := range []Account{Owner, Writer, Pruner, Reader} {
		profiles = fmt.Appendf(profiles, "[%s]\naws_access_key_id=%[1]s\naws_secret_access_key=%s\n", a, a.Secret())
	}
	keys := filepath.Join(p.dir, "credentials")
	require.NoError(t, os.WriteFile(keys, profiles, 0o600))
	p.env = append(Owner.Env(), "AWS_REGION="+Region, "AWS_EC2_METADATA_DISABLED=true",
		"AWS_ENDPOINT_URL="+refuser.URL,
		"AWS_CONFIG_FILE="+os.DevNull, "AWS_SHARED_CREDENTIALS_FILE="+keys)
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			require.NoError(t, os.Unsetenv(name))
		}
	}
	for _, variable := range p.env {
		name, value, _ := strings.Cut(variable, "=")
		require.NoError(t, os.Setenv(name, value))
	}
}
