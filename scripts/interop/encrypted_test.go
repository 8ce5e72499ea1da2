//go:build interop

package interop

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures/fixturetest"
	"zodbrepl/incremental/backend"
	"zodbrepl/transport/encrypted"
)

// encryptedTarget makes keys and the directory target in dir. url has writer.key.
func encryptedTarget(t *testing.T, dir string) (target, url string, key *encrypted.Key) {
	key, err := encrypted.Generate(dir)
	require.NoError(t, err)
	target = mkdir(t, dir, "target")
	return target, "file://" + target + "?key=" + filepath.Join(dir, encrypted.WriterFile), key
}

func TestTheRealAgeRecoversAnEncryptedTarget(t *testing.T) {
	t.Parallel()
	p, site, rescue, repo := newPeer(t, ".venv"), t.TempDir(), t.TempDir(), t.TempDir()
	_, url, _ := encryptedTarget(t, rescue)
	data, blobs := filepath.Join(site, "Data.fs"), filepath.Join(site, "blobs")
	for _, options := range [][]string{nil, {"--full"}, nil} {
		p.do("write blobs", call{"data": data, "directory": blobs, "keep_old": false, "seconds": 0.01, "packs": false})
		zodbrepl(t, append([]string{"backup", "-f", data, "-r", repo, "--blobs", blobs, "--target", url},
			options...)...)
	}
	script := rescueScript(t)
	cmd := exec.Command("bash", "-c", script)
	cmd.Dir = rescue
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	want, err := os.ReadFile(data)
	require.NoError(t, err)
	sameBytes(t, want, filepath.Join(rescue, "Data.fs"), "the recovered Data.fs")
	found := p.do("read blobs", call{"data": rescue + "/Data.fs", "directory": rescue + "/blobs"})
	require.Zero(t, found.Missing)
	require.NotEmpty(t, found.Blobs)
	require.Equal(t, p.do("read blobs", call{"data": data, "directory": blobs}).Blobs, found.Blobs)

	cmd = exec.Command("bash", "-c", "rm -r plain blobs Data.fs; truncate -s -1 target/*.deltafsz\n"+script)
	cmd.Dir = rescue
	require.Error(t, cmd.Run())
	require.NoFileExists(t, filepath.Join(rescue, "Data.fs"))
}

// usesOf returns command lines that use a target, and a repository with data.
func usesOf(t *testing.T, target, repo, data string) [][]string {
	return [][]string{
		{"ship", "-r", repo, "--target", target},
		{"ship", "-r", repo, "--target", target, "--anew"},
		{"backup", "-f", data, "-r", repo, "--target", target},
		{"prune", "-r", target, "--keep-last", "1"},
		{"repair", "-r", target, "--from", repo},
		{"verify", "-r", target},
		{"drill", "-r", target},
		{"list", "-r", target},
		{"log", "-r", target},
		{"recover", "-r", target, "-o", t.TempDir() + "/Data.fs"},
		{"watch", "--once", "--from", target, "--data", t.TempDir() + "/Data.fs"},
	}
}

func TestEveryCommandRefusesAnEncryptedTargetWithoutItsKey(t *testing.T) {
	t.Parallel()
	data, repo, plain, keys := fixturetest.Copy(t, "blobs.fs"), t.TempDir(), t.TempDir(), t.TempDir()
	target, url, _ := encryptedTarget(t, t.TempDir())
	begun, _, key := encryptedTarget(t, keys)
	require.NoError(t, backend.ProveExclusive(t.Context(), encrypted.New(backend.Dir(begun), key, begun)))
	zodbrepl(t, "backup", "-f", data, "-r", repo, "--target", url, "--target", plain, "--no-blobs")
	otherKey := "?key=" + filepath.Join(keys, encrypted.RecoveryFile)
	for _, c := range []struct{ name, dir, where, want string }{
		{"no key", target, target, "no key was given"},
		{"no key and no entry", begun, begun, "no key was given"},
		{"wrong key", target, "file://" + target + otherKey, "but the given key is"},
		{"plain target", plain, "file://" + plain + otherKey, "is not an encrypted target"},
	} {
		uses := usesOf(t, c.where, repo, data)
		if c.where == c.dir {
			uses = append(uses, []string{"backup", "-f", data, "-r", c.dir})
		}
		for _, args := range uses {
			t.Run(c.name+"/"+args[0], func(t *testing.T) {
				before := contents(t, c.dir)
				res := tryAt(t, "", args...)
				require.Contains(t, res.stderr, c.want)
				require.Equal(t, 2, res.code, res.stderr)
				require.Equal(t, before, contents(t, c.dir))
			})
		}
	}
}
