package main

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
)

const (
	plainBlob     = "\x80\x03cZODB.blob\nBlob\nq\x00.\x80\x03N."
	encryptedBlob = ".e" + "what a cipher makes of a record"
)

// blobSite is a Data.fs with its blob directory, below the current directory.
type blobSite struct {
	t           *testing.T
	data, blobs string
	record      string // the data of every record
}

// inEmptyDirectory changes to a new directory with these subdirectories.
func inEmptyDirectory(t *testing.T, dirs ...string) {
	t.Chdir(t.TempDir())
	for _, dir := range dirs {
		require.NoError(t, os.Mkdir(dir, 0o750))
	}
}

func newBlobSite(t *testing.T, dir, record string) blobSite {
	s := blobSite{t, dir + "/Data.fs", dir + "/blobs", record}
	require.NoError(t, os.MkdirAll(dir, 0o750))
	require.NoError(t, grow(s.data, true, 1, 100, "", false))
	require.NoError(t, filestorage.MakeBlobDir(s.blobs, filestorage.Bushy))
	return s
}

// upload commits a blob, and another object with the same kind of record. It returns the path of the blob.
func (s blobSite) upload(oid filestorage.OID, content string) string {
	g, err := fixtures.Open(s.data, fixtures.Options{NoSync: true})
	require.NoError(s.t, err)
	defer g.Close()
	txn := g.Begin("", "", nil)
	txn.Store(1000+oid, []byte(s.record))
	if s.record != plainBlob {
		txn.Store(2000+oid, []byte(s.record))
	}
	// As with ZODB, the file is complete before the vote: a live backup reads it when it sees the commit.
	path := filepath.Join(s.blobs, filestorage.Bushy.Path(1000+oid, txn.TID()))
	require.NoError(s.t, os.MkdirAll(filepath.Dir(path), 0o750))
	require.NoError(s.t, os.WriteFile(path, []byte(content), 0o640))
	require.NoError(s.t, txn.Vote())
	_, err = txn.Finish()
	require.NoError(s.t, err)
	return path
}

// with returns a command line with the paths of the site and the repository "repo".
func (s blobSite) with(args ...string) []string {
	return append(args, "--data", s.data, "--blobs", s.blobs, "-r", "repo")
}

// blobsIn returns the contents of the blobs in a directory, by oid and tid.
func blobsIn(t *testing.T, dir string) (contents []string) {
	t.Helper()
	require.NoError(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err == nil && strings.HasSuffix(path, ".blob") {
			var b []byte
			b, err = os.ReadFile(path)
			contents = append(contents, string(b))
		}
		return err
	}))
	return contents
}

// outputOf runs a command line that must succeed, and returns its output.
func outputOf(t *testing.T, args ...string) string {
	t.Helper()
	var out bytes.Buffer
	require.Zero(t, run(append([]string{"zodbrepl"}, args...), &out, &out), out.String())
	return out.String()
}

func recoveredBlobs(t *testing.T, repo string) []string {
	t.Helper()
	dir := t.TempDir()
	success(t, "recover", "-r", repo, "-o", dir+"/Data.fs", "--blobs", dir+"/blobs")
	return blobsIn(t, dir)
}

func TestTheBlobsOfEncryptedRecordsAreBackedUp(t *testing.T) {
	inEmptyDirectory(t, "repo", "target")
	s := newBlobSite(t, "site", encryptedBlob)
	lost := s.upload(1, "one")
	success(t, s.with("backup", "--target", "target")...)
	s.upload(2, "two")
	require.Empty(t, outputOf(t, s.with("backup", "--target", "target")...))
	require.Equal(t, []string{"one", "two"}, recoveredBlobs(t, "target"))
	require.Contains(t, outputOf(t, "drill", "-v", "-r", "target", "--scratch", t.TempDir()), "2 blobs")
	require.Contains(t, exits(t, 2, "recover -r repo -o bare.fs"), "refers to blobs")

	require.NoError(t, os.Remove(lost))
	require.Contains(t, failure(t, "verify", "-r", "repo", "--blobs", s.blobs), "is missing 1 blob")
	success(t, s.with("backup", "--full")...)
	require.Equal(t, []string{"one", "two"}, recoveredBlobs(t, "repo"), "the master has lost one")
}

func TestAnEmptyMountPointDoesNotProveThatEncryptedRecordsHaveNoBlobs(t *testing.T) {
	inEmptyDirectory(t, "repo")
	s := newBlobSite(t, "site", encryptedBlob)
	s.upload(1, "one")
	require.NoError(t, os.Rename(s.blobs, "unmounted"))
	require.NoError(t, os.Mkdir(s.blobs, 0o750))
	require.Contains(t, failure(t, s.with("backup")...), "if the blob directory is not mounted, mount it")
}

// A backup without the directory leaves what a release left that did not know such records: a chain without lists.
func TestARepositoryWithoutTheBlobsOfEncryptedRecordsGetsThem(t *testing.T) {
	inEmptyDirectory(t, "repo", "target")
	s := newBlobSite(t, "site", encryptedBlob)
	watch := []string{"watch", "--once", "--from", "target", "--data", "standby.fs", "--blobs", "standby"}
	for oid, content := range []string{"one", "two"} {
		s.upload(filestorage.OID(oid), content)
		require.Contains(t, exits(t, 6, backupWithoutDirectory), "may refer to blobs")
	}
	require.Contains(t, exits(t, 6, backupWithoutDirectory), "site/blobs", "nothing is new")
	require.Contains(t, exits(t, 2, "recover -r repo -o bare.fs"), "may refer to blobs")
	require.Contains(t, failure(t, "check", "-f", s.data, "-r", "repo", "--min-free", "1"),
		"did not include the blobs")
	success(t, watch...)

	// A recovery that goes back leaves the blobs in place that it needs and no backup has.
	require.NoError(t, os.CopyFS("copy", os.DirFS("site")))
	require.NoError(t, grow("copy/Data.fs", false, 3, 100, "", true))
	success(t, "recover", "-r", "repo", "-o", "copy/Data.fs", "--blobs", "copy/blobs", "--discard")
	require.Equal(t, []string{"one", "two"}, blobsIn(t, "copy/blobs"))
	require.Contains(t, outputOf(t, "recover", "-r", "repo", "-o", "new.fs", "--blobs", "new"), "lists none")

	success(t, s.with("backup", "--target", "target")...)
	require.Equal(t, []string{"one", "two"}, recoveredBlobs(t, "target"))
	success(t, watch...)
	require.Equal(t, []string{"one", "two"}, blobsIn(t, "standby"))
	require.Contains(t, outputOf(t, s.with("backup", "-v")...), "nothing was committed")
}

func TestRejoinKeepsTheBlobsOfEncryptedRecords(t *testing.T) {
	inEmptyDirectory(t, "repo", "target")
	s := newBlobSite(t, "site", encryptedBlob)
	s.upload(1, "shared")
	success(t, s.with("backup", "--target", "target")...)
	success(t, "watch", "--once", "--from", "target", "--data", "standby.fs", "--blobs", "standby")
	s.upload(2, "only here")
	require.Contains(t, outputOf(t, "promote", "--data", "standby.fs"), "has all 1 that")
	success(t, "backup", "-f", "standby.fs", "-r", "target")
	success(t, "rejoin", "--data", s.data, "--blobs", s.blobs, "--from", "target")
	saved, err := filepath.Glob(s.data + ".diverged-*.blobs")
	require.NoError(t, err)
	require.Len(t, saved, 1)
	require.Equal(t, []string{"only here"}, blobsIn(t, saved[0]))
	success(t, "watch", "--once", "--from", "target", "--data", s.data, "--blob-grace", "0s")
	require.Equal(t, []string{"shared"}, blobsIn(t, s.blobs))
}

func TestAnEarlierChainGetsTheBlobsOfEncryptedRecordsFromALaterOne(t *testing.T) {
	inEmptyDirectory(t, "repo")
	s := newBlobSite(t, "site", encryptedBlob)
	at := strings.TrimSuffix(filepath.Base(s.upload(1, "one")), ".blob")[2:]
	success(t, "backup", "-f", s.data, "-r", "repo", "--no-blobs")
	s.upload(2, "two")
	success(t, s.with("backup", "--full")...)
	require.Contains(t, outputOf(t, "recover", "-r", "repo", "--at", at, "-o", "old.fs", "--blobs", "old"),
		"only the blobs that a later chain has")
	require.Equal(t, []string{"one"}, blobsIn(t, "old"))
}
