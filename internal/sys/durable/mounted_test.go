package durable

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAMountPointOfFstabMustBeMounted(t *testing.T) {
	const fstab = `# /mnt/comment  /mnt/comment  ext4
UUID=1-2  /  ext4  errors=remount-ro  0  1
UUID=3-4  none  swap  sw  0  0
/swap  swap  swap
/dev/sdb1	/var/backups/	xfs	defaults	0	2
nas:/zodb  /mnt/zodb  nfs  noauto,x-systemd.automount  0  0
nas:/a\040b  /mnt/a\040b\134c  nfs
/dev/sdc1  /mnt/zodb/deep  ext4
broken
`
	const root = "21 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw\n"
	for _, c := range []struct {
		name, path, mounts, want string
	}{
		{"the mount point itself", "/mnt/zodb", root, "/mnt/zodb"},
		{"a directory below it", "/mnt/zodb/site/repo", root, "/mnt/zodb"},
		{"a mount point with a slash at its end", "/var/backups/zodb", root, "/var/backups"},
		{"escapes", `/mnt/a b\c/repo`, root, `/mnt/a b\c`},
		{"escapes, mounted", `/mnt/a b\c/repo`, root + `30 21 0:9 / /mnt/a\040b\134c rw - nfs nas:/a\040b rw`, ""},
		{"mounted", "/mnt/zodb/repo", root + "30 21 0:9 / /mnt/zodb rw - nfs4 nas:/zodb rw\n", ""},
		{"an automount", "/mnt/zodb/repo", root + "30 21 0:9 / /mnt/zodb rw - autofs systemd-1 rw\n", ""},
		{"another one is mounted above", "/mnt/zodb", root + "30 21 0:9 / /mnt rw - tmpfs tmpfs rw\n", "/mnt/zodb"},
		{"one that is not in fstab is mounted below", "/mnt/zodb/repo/x",
			root + "30 21 0:9 / /mnt/zodb/repo rw - tmpfs tmpfs rw\n", ""},
		{"the inner one of two is missing", "/mnt/zodb/deep", root + "30 21 0:9 / /mnt/zodb rw - nfs4 nas:/ rw\n",
			"/mnt/zodb/deep"},
		{"a name that only begins like a mount point", "/mnt/zodb2", root, ""},
		{"no mount point on the way", "/srv/backups", root, ""},
		{"a comment", "/mnt/comment", root, ""},
		{"a chroot, whose root is no mount point", "/srv/backups", "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			require.Equal(t, c.want, notMounted(c.path, fstab, c.mounts))
		})
	}
}

func TestAMountPointOfFstabMayBeALink(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	point, link := filepath.Join(dir, "point"), filepath.Join(dir, "link")
	require.NoError(t, os.Mkdir(point, 0o755))
	require.NoError(t, os.Symlink("point", link))
	fstab := "/dev/sdb1 " + link + " ext4\n"
	require.Equal(t, link, notMounted(point+"/repo", fstab, ""), "the name that mount knows")
	require.Empty(t, notMounted(point+"/repo", fstab, "30 21 0:9 / "+point+" rw - ext4 /dev/sdb1 rw\n"))

	silent := filepath.Join(dir, "silent")
	require.NoError(t, os.Mkdir(silent, 0o755))
	require.NoError(t, os.Symlink(point, filepath.Join(silent, "link")))
	fstab = "/dev/sdc1 " + silent + "/link ext4\n"
	require.Empty(t, notMounted(point+"/repo", fstab, "30 21 0:9 / "+silent+" rw - nfs nas:/ rw\n"),
		"a server that may be silent is not asked for a link")
}
