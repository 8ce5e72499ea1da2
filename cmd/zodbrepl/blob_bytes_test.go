package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestARecoveryInPlaceReplacesADamagedBlobOfTheRightSize(t *testing.T) {
	inEmptyDirectory(t, "repo")
	s := newBlobSite(t, "site", plainBlob)
	configured(t)
	path := s.upload(1, "good")
	success(t, "backup", "--storage", "site")
	s.upload(2, "undone")
	require.NoError(t, os.WriteFile(path, []byte("evil"), 0o640))

	success(t, "recover", "--storage", "site", "--in-place", "--at", "before:latest")
	require.Equal(t, "good", contentOf(t, path))
}

func TestABlobWhoseBackupIsOnlyItsBeginningFailsEachCommandAndStays(t *testing.T) {
	inEmptyDirectory(t, "repo")
	s := newBlobSite(t, "site", plainBlob)
	configured(t)
	on := func(args ...string) []string { return append(args, "--storage", "site") }
	path := s.upload(1, "the beginning")
	success(t, on("backup")...)
	const whole = "the beginning and the end"
	require.NoError(t, os.WriteFile(path, []byte(whole), 0o640))

	for _, args := range [][]string{{"backup", "--full"}, {"backup", "--deep"}, {"backup"}, {"repair"},
		{"recover", "--blobs", s.blobs}, {"recover", "--in-place", "--at", "latest"}} {
		require.Contains(t, failure(t, on(args...)...), "is larger than its backup", args)
		require.Equal(t, whole, contentOf(t, path), args)
	}

	s.upload(2, "later")
	failure(t, on("backup")...)
	require.Contains(t, recoveredBlobs(t, "repo"), "later", "the backups go on")
}

func TestAMasterWithABlobThatIsLargerThanItsBackupDoesNotHandOver(t *testing.T) {
	s := newOffsite(t, "directory")
	path := s.upload(2, "the beginning")
	s.backup()
	s.start("watch B --from TARGET --accept-handover --interval 20ms --node-name b")
	s.run(0, "wait --from TARGET -f a/Data.fs")
	require.NoError(t, os.WriteFile(path, []byte("the beginning and the end"), 0o640))
	s.run(4, "backup A -r repo --target TARGET --deep")

	require.Contains(t, s.run(4, "handover A -r repo --to TARGET"), "is larger than its backup")
	require.Contains(t, s.run(0, "status A -r repo --json"), `"master"`)
}

// linkedPair returns a master and the arguments of a standby's watch. The standby follows the directory "repo".
func linkedPair(t *testing.T) (blobSite, []string) {
	inEmptyDirectory(t, "repo", "standby")
	require.NoError(t, os.Mkdir("standby/blobs", 0o700))
	s := newBlobSite(t, "site", plainBlob)
	s.upload(1, "one")
	s.upload(2, "two")
	return s, []string{"watch", "--once", "--from", "repo", "-f", "standby/Data.fs", "--blobs", "standby/blobs"}
}

// linksToBackups counts the blobs of a directory that are the same file as one in "repo".
func linksToBackups(t *testing.T, dir string) (links int) {
	stored, err := filepath.Glob("repo/blobs/??/*")
	require.NoError(t, err)
	require.NoError(t, filepath.Walk(dir, func(_ string, fi os.FileInfo, err error) error {
		for _, path := range stored {
			if other, _ := os.Stat(path); err == nil && os.SameFile(fi, other) {
				links++
			}
		}
		return err
	}))
	return links
}

func TestAStandbyCopiesItsBlobs(t *testing.T) {
	s, watch := linkedPair(t)
	success(t, s.with("backup")...)
	success(t, watch...)
	require.Zero(t, linksToBackups(t, "standby/blobs"))
}

func TestLinksThatNobodyAsksForBecomeCopies(t *testing.T) {
	for _, role := range []string{"master", "standby"} {
		t.Run(role, func(t *testing.T) {
			s, command := linkedPair(t)
			dir := "standby/blobs"
			if role == "master" {
				command, dir = s.with("backup"), s.blobs
			} else {
				success(t, s.with("backup")...)
			}

			for range 2 {
				success(t, append(command, "--blob-link")...)
				require.Equal(t, 2, linksToBackups(t, dir))
			}
			success(t, command...)
			require.Zero(t, linksToBackups(t, dir))
			require.Equal(t, []string{"one", "two"}, blobsIn(t, dir))
			require.Equal(t, []string{"one", "two"}, recoveredBlobs(t, "repo"))
		})
	}
}

func TestLinksThatTheDiskCannotHoldAsCopiesAreAFindingAndStopNoBackup(t *testing.T) {
	s, _ := linkedPair(t)
	success(t, s.with("backup", "--blob-link")...)
	t.Setenv("ZODBREPL_MIN_FREE", "1000T")
	success(t, s.with("backup")...)
	require.Equal(t, 2, linksToBackups(t, s.blobs))
	check := s.with("check", "--min-free", "1")
	require.Contains(t, failure(t, check...), "hard links")

	success(t, s.with("backup", "--blob-link")...)
	success(t, check...)
}
