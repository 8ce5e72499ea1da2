//go:build interop

package container

import (
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// validator returns a command of tools.sh that works in home, and knows no engine or cluster of this host.
func validator(t *testing.T, home, name string, args ...string) *exec.Cmd {
	cmd := exec.Command(absolute(t, "bin/validators/bin/"+name), args...)
	cmd.Dir, cmd.Env = home, []string{"HOME=" + home, "DOCKER_HOST=unix://" + home + "/none"}
	return cmd
}

// requireValid requires that a tool accepts a file without a warning, and rejects each of its mistakes. A mistake is a
// text of the file, its replacement, and a part of the complaint.
func requireValid(t *testing.T, file string, tool func() *exec.Cmd, mistakes ...[3]string) {
	t.Helper()
	validate := func(text string) (string, error) {
		var complaint strings.Builder
		cmd := tool()
		cmd.Stdin, cmd.Stderr = strings.NewReader(text), &complaint
		err := cmd.Run()
		return complaint.String(), err
	}
	text := string(read(t, file))
	withOptions := strings.NewReplacer("# - ", "- ", "# ZODBREPL_", "ZODBREPL_").Replace(text)
	for _, valid := range []string{text, withOptions} {
		complaint, err := validate(valid)
		require.NoError(t, err, complaint)
		require.Empty(t, complaint)
	}
	for _, m := range mistakes {
		complaint, err := validate(strings.Replace(text, m[0], m[1], 1))
		require.Error(t, err, m[1])
		require.Contains(t, complaint, m[2])
	}
}

func TestComposeAcceptsTheFile(t *testing.T) {
	isolate(t)
	requireValid(t, composeFile,
		func() *exec.Cmd { return validator(t, t.TempDir(), "docker-compose", "--file", "-", "config") },
		[3]string{"read_only", "readonly", "readonly"},
		[3]string{"- backup:", "- other:", "undefined volume"})
}

func TestKubernetesAcceptsTheStatefulSet(t *testing.T) {
	isolate(t)
	home, token := t.TempDir(), rand.Text()
	require.NoError(t, os.WriteFile(filepath.Join(home, "tokens"), []byte(token+",test,test,system:masters\n"), 0o600))
	run(t, "openssl", "genrsa", "-out", filepath.Join(home, "accounts.key"))
	const etcd = "http://127.0.0.1:2379"
	start(t, validator(t, home, "etcd", "--listen-client-urls", etcd, "--advertise-client-urls", etcd))
	server := start(t, validator(t, home, "kube-apiserver", "--etcd-servers", etcd, "--bind-address=127.0.0.1",
		"--advertise-address", podIP, "--cert-dir=.", "--token-auth-file=tokens",
		"--service-cluster-ip-range=198.51.100.0/24", "--service-account-issuer=https://localhost",
		"--service-account-key-file=accounts.key", "--service-account-signing-key-file=accounts.key"))
	kubectl := func(args ...string) *exec.Cmd {
		return validator(t, home, "kubectl", append(args, "--server=https://127.0.0.1:6443", "--token", token,
			"--certificate-authority=apiserver.crt", "--namespace=site", "--warnings-as-errors")...)
	}
	await(t, "the API server is ready", func() bool {
		require.False(t, server.hasEnded())
		return kubectl("get", "--raw", "/readyz").Run() == nil
	})
	output(t, kubectl("create", "namespace", "site"))
	output(t, kubectl("label", "namespace", "site", "pod-security.kubernetes.io/warn=restricted"))
	requireValid(t, kubernetesFile,
		func() *exec.Cmd { return kubectl("apply", "--dry-run=server", "--validate=strict", "--filename=-") },
		[3]string{"fsGroup:", "fsgroup:", "unknown field"},
		[3]string{"restartPolicy: Always", "", "livenessProbe"},
		[3]string{"runAsNonRoot: true", "runAsNonRoot: false", "PodSecurity"})
}
