package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// twoSites returns the configured databases, each with a blob that is backed up.
func twoSites(t *testing.T) (site, other blobSite) {
	inEmptyDirectory(t, "repo", "other-repo")
	site, other = newBlobSite(t, "site", plainBlob), newBlobSite(t, "other", plainBlob)
	site.upload(1, "of the site")
	other.upload(1, "of the other")
	configured(t)
	success(t, "backup")
	return site, other
}

func TestARecoveryOfTheConfiguredDataHasItsBlobs(t *testing.T) {
	s, _ := twoSites(t)
	lose := func() {
		require.NoError(t, os.RemoveAll("site"))
		require.NoError(t, os.Mkdir("site", 0o750))
	}
	lose()
	require.NoError(t, os.Symlink("site", "link"))
	exits(t, 2, "recover --storage site -o copy.fs")
	require.NoDirExists(t, s.blobs, "a copy does not get the blob directory of the site")
	success(t, "recover", "--storage", "site", "-o", s.data, "--no-blobs")
	require.NoDirExists(t, s.blobs)
	for _, output := range []string{s.data, "link/Data.fs"} {
		lose()
		success(t, "recover", "--storage", "site", "-o", output)
		require.Equal(t, []string{"of the site"}, blobsIn(t, s.blobs))
	}

	lose()
	t.Setenv("ZODBREPL_DATA", s.data)
	t.Setenv("ZODBREPL_BLOBS", "from the environment")
	success(t, "recover", "-r", "repo", "-o", s.data)
	require.Equal(t, []string{"of the site"}, blobsIn(t, "from the environment"))
}

func TestARecoveryOfAPromotedDataHasItsBlobs(t *testing.T) {
	inEmptyDirectory(t, "repo")
	s := newBlobSite(t, "site", plainBlob)
	s.upload(1, "one")
	success(t, s.with("backup")...)
	success(t, "watch", "--once", "--from", "repo", "--data", "standby.fs", "--blobs", "standby")
	success(t, "promote", "--data", "standby.fs")
	success(t, "backup", "--data", "standby.fs", "-r", "repo")
	require.NoError(t, os.RemoveAll("standby"))
	success(t, "recover", "-r", "repo", "-o", "standby.fs")
	require.Equal(t, []string{"one"}, blobsIn(t, "standby"))
}

func TestARecoveryIntoTheBlobsOfAnotherDatabaseIsRefused(t *testing.T) {
	s, other := twoSites(t)
	require.NoError(t, os.Symlink(other.blobs, "link"))
	for _, args := range [][]string{
		{"--storage", "site", "-o", s.data, "--blobs", other.blobs},
		{"--storage", "site", "-o", "copy.fs", "--blobs", "link"},
		{"--storage", "site", "--blobs", other.blobs},
		{"--storage", "other", "-o", s.data, "--blobs", other.blobs, "--discard"},
		{"-r", "repo", "--blobs", other.blobs},
	} {
		require.Contains(t, failure(t, append([]string{"recover"}, args...)...), "of the database other", args)
	}
	require.Equal(t, []string{"of the other"}, blobsIn(t, other.blobs))
	require.Contains(t, failure(t, "recover", "-r", "repo", "-o", "copy.fs", "--blobs", s.blobs), "a pack of copy.fs")
	require.NoFileExists(t, "copy.fs")

	require.NoError(t, os.CopyFS("unknown", os.DirFS("other-repo")))
	for _, args := range [][]string{{"--storage", "other"}, {"-r", "other-repo"}, {"-r", "unknown"}} {
		success(t, append([]string{"recover", "--blobs", other.blobs}, args...)...)
	}
}

// ZEO clients of another user read the blob directory through its group, and begin with its layout file.
func TestTheGroupCanReadEveryFileInABlobDirectory(t *testing.T) {
	inEmptyDirectory(t, "repo", "target", "copy", "standby")
	defer syscall.Umask(syscall.Umask(0o077))
	readable := func(dir string) {
		t.Helper()
		require.NotEmpty(t, blobsIn(t, dir))
		require.NoError(t, filepath.Walk(dir, func(path string, fi fs.FileInfo, err error) error {
			require.NoError(t, err)
			require.EqualValues(t, 0o040, fi.Mode()&0o044, "%s has the mode %s", path, fi.Mode())
			return nil
		}))
	}
	s := newBlobSite(t, "site", plainBlob)
	require.NoError(t, os.Chmod(s.blobs, 0o750))
	s.upload(1, "one")
	success(t, s.with("backup", "--target", "target")...)
	success(t, "recover", "-r", "repo", "-o", "copy/Data.fs", "--blobs", "copy/blobs")
	readable("copy/blobs")

	watch := []string{"watch", "--once", "--from", "target", "--data", "standby/Data.fs", "--blobs", "standby/blobs"}
	success(t, watch...)
	readable("standby/blobs")
	for _, name := range []string{".layout", ".zodbrepl"} { // as an earlier release made them
		require.NoError(t, os.Chmod("standby/blobs/"+name, 0o600))
	}
	success(t, watch...)
	readable("standby/blobs")

	require.NoError(t, os.Chmod(s.upload(2, "only here"), 0o440))
	success(t, "promote", "--data", "standby/Data.fs")
	success(t, "backup", "-f", "standby/Data.fs", "-r", "target")
	success(t, "rejoin", "--data", s.data, "--blobs", s.blobs, "--from", "target")
	saved, err := filepath.Glob(s.data + ".diverged-*.blobs")
	require.NoError(t, err)
	require.Len(t, saved, 1)
	readable(saved[0])
}
