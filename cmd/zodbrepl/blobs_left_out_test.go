package main

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
)

// exits runs a command line that must exit with a code, and returns its standard error.
func exits(t *testing.T, code int, line string) string {
	t.Helper()
	got, stderr := zodbreplHere(strings.Fields(line)...)
	require.Equal(t, code, got, "%s\n%s", line, stderr)
	return stderr
}

// siteWithBlob returns a site with the blob "one" and no backup, beside the directories repo and target.
func siteWithBlob(t *testing.T) blobSite {
	inEmptyDirectory(t, "repo", "target")
	s := newBlobSite(t, "site", plainBlob)
	s.upload(1, "one")
	return s
}

const (
	backupWithoutDirectory = "backup -f site/Data.fs -r repo --target target"
	watchWithoutDirectory  = "watch --once --from target --data standby.fs"
)

func TestABackupWithoutItsBlobsShipsTheTransactionsAndFails(t *testing.T) {
	s := siteWithBlob(t)
	require.NoError(t, filestorage.MakeBlobDir("site/another-database", filestorage.Bushy))
	likely, err := filepath.Abs(s.blobs)
	require.NoError(t, err)

	require.Contains(t, exits(t, 6, backupWithoutDirectory+" --name before"), "backup --blobs "+likely)
	require.NoDirExists(t, "repo/blobs", "it does not guess")
	exits(t, 0, "recover -r target --at name:before -o bare.fs --no-blobs")
	require.True(t, same(t, s.data, "bare.fs"))
	require.Contains(t, failure(t, "check", "-f", s.data, "-r", "repo", "--min-free", "1"), "probably in "+likely)

	exits(t, 6, backupWithoutDirectory) // nothing is new
	require.NoError(t, grow(s.data, false, 1, 100, "", false))
	exits(t, 6, backupWithoutDirectory) // no blob is new
	exits(t, 0, backupWithoutDirectory+" --no-blobs")
	require.Contains(t, exits(t, 6, backupWithoutDirectory), likely, "--no-blobs is for one run")
	require.NoError(t, os.RemoveAll("repo/hints"))
	require.NoError(t, os.RemoveAll("repo/findings"))
	exits(t, 6, backupWithoutDirectory)

	t.Setenv("ZODBREPL_NO_BLOBS", "true")
	exits(t, 0, backupWithoutDirectory)
	exits(t, 0, backupWithoutDirectory+" --blobs site/blobs")
	exits(t, 0, "recover -r target --at name:before -o whole.fs --blobs whole")
	require.Equal(t, []string{"one"}, blobsIn(t, "whole"))
}

func TestABackupWithoutItsBlobsMakesAFullBackupThatIsDue(t *testing.T) {
	s := siteWithBlob(t)
	exits(t, 6, backupWithoutDirectory)
	require.NoError(t, grow(s.data, false, 1, 100000, "", false))
	exits(t, 6, backupWithoutDirectory+" --full-above 1")
	fulls, err := filepath.Glob("target/*.fsz")
	require.NoError(t, err)
	require.Len(t, fulls, 2)
}

func TestABackupTakesTheBlobDirectoryOfItsLastRun(t *testing.T) {
	s := siteWithBlob(t)
	exits(t, 0, backupWithoutDirectory+" --blobs site/blobs")
	for oid, content := range []string{"two", "three"} {
		s.upload(filestorage.OID(2+oid), content)
		require.Empty(t, exits(t, 0, backupWithoutDirectory))
	}
	require.Equal(t, []string{"one", "two", "three"}, recoveredBlobs(t, "target"))

	require.NoError(t, os.Mkdir("small", 0o750))
	exits(t, 6, "backup -f site/Data.fs -r small") // another repository may have no space for them

	require.NoError(t, os.CopyFS("moved", os.DirFS("site")))
	blobSite{t, "moved/Data.fs", "moved/blobs", plainBlob}.upload(4, "four")
	require.Contains(t, exits(t, 6, "backup -f moved/Data.fs -r repo --adopt"), "moved/blobs")
	exits(t, 6, "backup -f moved/Data.fs -r repo")
}

func TestADatabaseWithoutBlobsNeedsNoOption(t *testing.T) {
	inEmptyDirectory(t, "repo", "target")
	s := newBlobSite(t, "site", plainBlob)
	require.Empty(t, exits(t, 0, backupWithoutDirectory))
	require.NoError(t, grow(s.data, false, 1, 100, "", false))
	require.Empty(t, exits(t, 0, backupWithoutDirectory))
	require.NoError(t, os.RemoveAll("repo/hints"))
	for _, line := range []string{backupWithoutDirectory, watchWithoutDirectory, "recover -r repo -o copy.fs"} {
		require.Empty(t, exits(t, 0, line))
	}

	// The alarm ends with the last blob.
	s.upload(1, "one")
	exits(t, 6, backupWithoutDirectory)
	require.NoError(t, os.Rename("copy.fs", s.data))
	exits(t, 0, backupWithoutDirectory+" --replaced")
	require.NotContains(t, outputOf(t, "status", "-f", s.data, "-r", "repo"), "did not include the blobs")
	exits(t, 0, backupWithoutDirectory)
	exits(t, 0, "promote --data standby.fs")
}

func TestALiveBackupWithoutItsBlobsGoesOn(t *testing.T) {
	s := siteWithBlob(t)
	live := start(t, strings.Fields(backupWithoutDirectory+" --live")...)
	isShipped := func() bool {
		code, _ := zodbreplHere(strings.Fields("recover -r target -o shipped.fs --no-blobs")...)
		return code == 0 && same(t, s.data, "shipped.fs")
	}
	until(t, "the first backup", isShipped)
	s.upload(2, "two")
	until(t, "the next commit", isShipped)

	require.Contains(t, exits(t, 6, "backup -f site/Data.fs -r repo --name beside --timeout 5m"), "site/blobs")
	require.Contains(t, failure(t, "check", "-f", s.data, "-r", "repo", "--min-free", "1"), `the setting "blobs"`)
	require.Zero(t, live.stop(t, syscall.SIGTERM))
	require.Equal(t, 1, strings.Count(live.stderr.String(), "continues without the blobs"), live.stderr.String())
}

func TestARecoveryLeavesNoBlobsOutUnasked(t *testing.T) {
	inEmptyDirectory(t, "repo")
	s := newBlobSite(t, "site", plainBlob)
	uploaded := strings.TrimSuffix(filepath.Base(s.upload(1, "one")), ".blob")[2:]
	success(t, s.with("backup")...)

	exits(t, 0, "recover -r repo -o early.fs --at before:"+uploaded)
	exits(t, 0, "recover -r repo --dry-run")
	for _, how := range []string{"-o new.fs", "-o new.fs --dry-run", "-o new.fs --if-missing", "-o early.fs"} {
		require.Contains(t, exits(t, 2, "recover -r repo "+how), "--no-blobs")
	}
	require.NoFileExists(t, "new.fs")
	require.False(t, same(t, s.data, "early.fs"))
	require.NotContains(t, failure(t, "recover", "-r", "repo", "--stdout"), "FS30")

	// Without a log, as in a repository of repozo, only the records show the blobs.
	require.NoError(t, os.RemoveAll("repo/log"))
	require.NoError(t, os.RemoveAll("repo/hints"))
	for _, how := range []string{"-o new.fs", "-o early.fs", "--stdout"} {
		exits(t, 2, "recover -r repo "+how)
	}
	require.NoFileExists(t, "new.fs")
	require.False(t, same(t, s.data, "early.fs"))
	require.Empty(t, exits(t, 0, "recover -r repo -o new.fs --no-blobs"))
}

func TestARecoveryInPlaceLeavesNoBlobsOutUnasked(t *testing.T) {
	s := siteWithBlob(t)
	require.NoError(t, os.WriteFile("zodbrepl.yaml", []byte("{data: site/Data.fs, repository: repo}"), 0o600))
	config, err := filepath.Abs("zodbrepl.yaml")
	require.NoError(t, err)
	t.Setenv("ZODBREPL_CONFIG", config)
	require.NoError(t, grow(s.data, false, 1, 100, "", false))
	exits(t, 6, "backup")
	require.Contains(t, exits(t, 2, "recover --in-place --at before:latest"), `the setting "blobs"`)
	exits(t, 0, "recover --at latest -o unchanged.fs --no-blobs")
	require.True(t, same(t, s.data, "unchanged.fs"))

	exits(t, 0, "backup --blobs site/blobs")
	require.NoError(t, os.RemoveAll(filepath.Join(s.blobs, "0x00")))
	exits(t, 0, "recover --in-place --at before:latest")
	require.Equal(t, []string{"one"}, blobsIn(t, s.blobs))
}

func TestAStandbyWithoutItsBlobsFollowsAndFails(t *testing.T) {
	s := siteWithBlob(t)
	success(t, s.with("backup", "--target", "target")...)
	require.Contains(t, exits(t, 6, watchWithoutDirectory), "--no-blobs")
	exits(t, 6, watchWithoutDirectory) // nothing is new
	exits(t, 0, watchWithoutDirectory+" --no-blobs")
	exits(t, 6, watchWithoutDirectory)

	watch := start(t, "watch", "--from", "target", "--data", "standby.fs", "--interval", "50ms")
	s.upload(2, "two")
	success(t, s.with("backup", "--target", "target")...)
	until(t, "the next commit", func() bool {
		return same(t, s.data, "standby.fs") && strings.Contains(watch.stderr.String(), "following without the blobs")
	})
	for _, line := range []string{"promote --data standby.fs --dry-run", "promote --data standby.fs"} {
		require.Contains(t, exits(t, 6, line), "nothing was changed")
	}
	require.Zero(t, watch.stop(t, syscall.SIGTERM))

	exits(t, 0, watchWithoutDirectory+" --blobs standby")
	exits(t, 0, "promote --data standby.fs")
	require.Equal(t, []string{"one", "two"}, blobsIn(t, "standby"))
}

func TestAPromotionWithMissingBlobsFailsUnlessItWasAsked(t *testing.T) {
	for _, c := range []struct {
		name, watch, promote string
		code                 int
	}{
		{"the first blob comes with the promotion", "", "", 6},
		{"and gets a directory", "", " --blobs standby", 0},
		{"another tool copies it", "", " --no-blobs", 0},
		{"as watch was told", " --no-blobs", "", 0},
		{"a cluster manager cannot decide", "", " --skip-missing-blobs", 0},
		{"the repository has lost it", " --blobs standby", "", 6},
	} {
		t.Run(c.name, func(t *testing.T) {
			inEmptyDirectory(t, "repo", "target")
			s := newBlobSite(t, "site", plainBlob)
			success(t, s.with("backup", "--target", "target")...)
			exits(t, 0, watchWithoutDirectory)
			exits(t, 0, watchWithoutDirectory+c.watch)
			s.upload(1, "one")
			success(t, s.with("backup", "--target", "target")...)
			if strings.Contains(c.watch, "standby") {
				require.NoError(t, os.RemoveAll("target/blobs"))
			}

			for range 2 {
				exits(t, c.code, "promote --data standby.fs"+c.promote)
			}
			require.Contains(t, outputOf(t, "status", "--data", "standby.fs", "--json"), `"promoted"`)
		})
	}
}

func TestAPromotionFailsIfNeitherHostWasGivenItsBlobs(t *testing.T) {
	s := siteWithBlob(t)
	exits(t, 6, "backup -f "+s.data+" -r repo --target target")
	exits(t, 0, watchWithoutDirectory) // the target has no blob that it could copy
	require.Contains(t, exits(t, 6, "promote --data standby.fs"), "this host is promoted")
	exits(t, 0, "promote --data standby.fs --no-blobs")
}

func TestABlobThatWasGivenUpOrPackedAwayFailsNoPromotion(t *testing.T) {
	s := siteWithBlob(t)
	require.NoError(t, os.Remove(s.upload(2, "lost")))
	success(t, s.with("backup", "--target", "target", "--skip-missing-blobs")...)
	exits(t, 0, watchWithoutDirectory+" --blobs standby")
	exits(t, 0, "promote --data standby.fs")

	blobSite{t, "standby.fs", "standby", plainBlob}.upload(1, "newer")
	require.NoError(t, grow("standby.fs", false, 1, 100, "", true))
	revisions, err := filepath.Glob(filepath.Dir(filepath.Join("standby", filestorage.Bushy.Path(1001, 1))) + "/*")
	require.NoError(t, err)
	require.NoError(t, os.Remove(revisions[0]))
	exits(t, 0, "promote --data standby.fs")
}

func TestNoHandoverLeavesEarlierBlobsBehind(t *testing.T) {
	s := siteWithBlob(t)
	exits(t, 6, backupWithoutDirectory)
	exits(t, 0, watchWithoutDirectory+" --blobs standby --accept-handover")
	const handover = "handover --data site/Data.fs -r repo --to target --wait 10ms"
	require.Contains(t, exits(t, 6, handover+" --dry-run"), "nothing was handed over")
	require.Contains(t, exits(t, 6, handover), "nothing was handed over")

	success(t, s.with("backup")...)
	s.upload(2, "two")
	require.Contains(t, exits(t, 1, handover), "has not taken over")
	require.Equal(t, []string{"one", "two"}, recoveredBlobs(t, "target"))
}
