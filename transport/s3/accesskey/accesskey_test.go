package accesskey

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheNameOfAKeysFileNeverChanges(t *testing.T) {
	for _, target := range []string{"s3://acme/a b", "S3://acme//a%20b/?key=/k&lock=35d&as-of=2026-01-01"} {
		require.Equal(t, "/etc/z/access-keys/acme-3232e7956c2bae08", Path("/etc/z/site.yaml", target))
	}
	for _, endpoint := range []string{"s3.example.org", "https://S3.example.org:443/"} {
		require.Equal(t, "access-keys/acme-5a85f4d1005e86f2", Path("site.yaml", "s3://acme/a?endpoint="+endpoint))
	}
}

func TestAKeyIsPrivateToTheOwnerWithAnyUmask(t *testing.T) {
	dir := t.TempDir()
	_ = os.Chown(dir, 4711, 4711) // only root can
	owner, err := os.Stat(dir)
	require.NoError(t, err)
	config := filepath.Join(dir, "etc", "site.yaml")
	key := Key{ID: "id", Secret: "a=b#c/+", Endpoint: "s3.example.org", Region: "eu"}

	defer syscall.Umask(syscall.Umask(0o077))
	path, err := Store(config, "s3://acme/a", key, owner)
	require.NoError(t, err)
	for name, mode := range map[string]fs.FileMode{path: 0o600, filepath.Dir(path): 0o755, dir + "/etc": 0o755} {
		fi, err := os.Stat(name)
		require.NoError(t, err)
		require.Equal(t, mode, fi.Mode().Perm(), name)
		if name == path {
			require.Equal(t, owner.Sys().(*syscall.Stat_t).Uid, fi.Sys().(*syscall.Stat_t).Uid)
		}
	}

	for _, bad := range []Key{{ID: "id"}, {ID: "id", Secret: "hush\nregion = x"},
		{ID: "id", Secret: "s", Endpoint: "https://u:hush@host"}} {
		_, err := Store(config, "s3://acme/a", bad, owner)
		require.ErrorContains(t, err, "is not valid")
		require.NotContains(t, err.Error(), "hush")
	}
	loaded, _, err := Load(config, "s3://acme/a")
	require.NoError(t, err)
	require.Equal(t, key, loaded)
}

func TestAKeyIsRemovedAlsoFromADirectoryThatIsNotWritable(t *testing.T) {
	dir := t.TempDir()
	owner, err := os.Stat(dir)
	require.NoError(t, err)
	config := filepath.Join(dir, "site.yaml")
	path, err := Store(config, "s3://acme/a", Key{ID: "id", Secret: "hush"}, owner)
	require.NoError(t, err)
	require.NoError(t, os.Chmod(filepath.Dir(path), 0o555)) // root removes the file all the same
	defer os.Chmod(filepath.Dir(path), 0o755)

	require.NoError(t, Remove(path))
	left, _ := os.ReadFile(path)
	require.Empty(t, left)
	_, isStored, err := Load(config, "s3://acme/a")
	require.NoError(t, err)
	require.False(t, isStored)
}
