package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
)

// serverRuns holds the lock of a Data.fs until the test ends, or until stop is called.
func serverRuns(t *testing.T, data string) (stop func()) {
	lock, err := filestorage.AcquireLock(data)
	require.NoError(t, err)
	stop = func() { _ = lock.Release() }
	t.Cleanup(stop)
	return stop
}

// suggestion returns the arguments of the first command that follows the words on a line of the output.
func suggestion(t *testing.T, output, words string) []string {
	t.Helper()
	m := regexp.MustCompile(words + `.*?: zodbrepl ([^(;\n]*)`).FindStringSubmatch(output)
	require.NotNil(t, m, output)
	return strings.Fields(m[1])
}

// configured makes the configuration of the databases "site", with the repository "repo", and "other".
func configured(t *testing.T) {
	here, err := os.Getwd()
	require.NoError(t, err)
	require.NoError(t, os.WriteFile("zodbrepl.yaml", fmt.Appendf(nil, `min-free: 1
storages:
  site: {data: %[1]s/site/Data.fs, blobs: %[1]s/site/blobs, repository: %[1]s/repo}
  other: {data: %[1]s/other/Data.fs, blobs: %[1]s/other/blobs, repository: %[1]s/other-repo}
`, here), 0o600))
	t.Setenv("ZODBREPL_CONFIG", here+"/zodbrepl.yaml")
}

// eachWay runs a test with the paths of a site on the command line, and with a configuration. on adds what selects the
// database to a command.
func eachWay(t *testing.T, test func(t *testing.T, s blobSite, on func(args ...string) []string)) {
	for _, way := range []string{"paths", "configuration"} {
		t.Run("with "+way, func(t *testing.T) {
			inEmptyDirectory(t, "repo", "scratch")
			s := newBlobSite(t, "site", plainBlob)
			if way == "configuration" {
				configured(t)
			}
			test(t, s, func(args ...string) []string {
				switch {
				case way == "configuration":
					return append(args, "--storage", "site")
				case args[0] == "backup":
					return s.with(args...)
				case args[0] == "check":
					return s.with(append(args, "--min-free", "1")...)
				}
				return append(args, "-r", "repo")
			})
		})
	}
}

func loseStoredBlob(t *testing.T, repo string, oid filestorage.OID) {
	found, err := filepath.Glob(fmt.Sprintf("%s/blobs/*/%s.*", repo, 1000+oid))
	require.NoError(t, err)
	require.Len(t, found, 1)
	require.NoError(t, os.Remove(found[0]))
}

func contentOf(t *testing.T, path string) string {
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(b)
}

func TestABlobThatWasGivenUpFailsNoDrill(t *testing.T) {
	eachWay(t, func(t *testing.T, s blobSite, on func(...string) []string) {
		require.NoError(t, os.Remove(s.upload(1, "lost")))
		s.upload(2, "there")
		serverRuns(t, s.data)
		success(t, suggestion(t, failure(t, on("backup")...), "if the blobs are lost")...)
		require.Empty(t, outputOf(t, on("drill", "--scratch", "scratch")...), "cron mails nothing")
		require.Contains(t, outputOf(t, on("drill", "-v", "--scratch", "scratch")...),
			"missing from the repository: 1 blob")
		success(t, on("check")...)
	})
}

func TestADrillThatMissesABlobAdvisesNoRecovery(t *testing.T) {
	eachWay(t, func(t *testing.T, s blobSite, on func(...string) []string) {
		s.upload(1, "there")
		s.upload(2, "lost")
		s.upload(3, "there")
		serverRuns(t, s.data)
		success(t, on("backup")...)
		loseStoredBlob(t, "repo", 2)
		require.NotContains(t, failure(t, on("drill", "--scratch", "scratch")...), "zodbrepl recover")
		said := failure(t, on("check")...)
		require.NotContains(t, said, "zodbrepl recover")
		success(t, suggestion(t, said, "if you can do without")...)
	})
}

func TestTheAdviceForLostBlobsWorksWhileTheServerRuns(t *testing.T) {
	eachWay(t, func(t *testing.T, s blobSite, on func(...string) []string) {
		first, second := s.upload(1, "one"), s.upload(2, "two")
		success(t, on("backup")...)
		serverRuns(t, s.data)
		require.NoError(t, os.Remove(first))
		success(t, on("backup", "--deep")...)
		s.upload(3, "not backed up")
		before := contentOf(t, s.data)
		success(t, suggestion(t, failure(t, on("check")...), "restore the blobs")...)
		require.Equal(t, []string{"one", "two", "not backed up"}, blobsIn(t, s.blobs))

		require.NoError(t, os.Remove(first))
		require.NoError(t, os.Remove(second))
		loseStoredBlob(t, "repo", 2)
		success(t, suggestion(t, failure(t, on("recover", "--blobs", s.blobs)...), "if you can do without")...)
		require.Equal(t, []string{"one", "not backed up"}, blobsIn(t, s.blobs))
		require.Equal(t, before, contentOf(t, s.data))
	})
}

func TestAPlaceholderNeverReplacesTheRealBlob(t *testing.T) {
	eachWay(t, func(t *testing.T, s blobSite, on func(...string) []string) {
		path := s.upload(1, "")
		success(t, on("backup")...)
		serverRuns(t, s.data)
		require.NoError(t, os.WriteFile(path, []byte("real"), 0o640))
		require.Contains(t, failure(t, on("backup", "--deep")...), "larger than its backup")
		said := failure(t, on("check")...)
		require.Contains(t, said, "larger than its backup")

		restore := suggestion(t, said, "if the backup is correct")
		require.Contains(t, failure(t, restore...), "larger than its backup")
		require.Equal(t, "real", contentOf(t, path))

		require.NoError(t, os.Mkdir("EMPTY-DIR", 0o750))
		success(t, suggestion(t, said, "if the file in the blob directory is correct")...)
		require.Equal(t, []string{"real"}, recoveredBlobs(t, "EMPTY-DIR"))

		require.NoError(t, os.Rename(path, "moved away"))
		success(t, restore...)
		success(t, on("backup")...)
		success(t, on("check")...)
	})
}

func TestRecoverReportsTheBlobThatItReplaces(t *testing.T) {
	inEmptyDirectory(t, "repo")
	s := newBlobSite(t, "site", plainBlob)
	path := s.upload(1, "backed up")
	success(t, s.with("backup")...)
	require.NoError(t, os.WriteFile(path, []byte("another content"), 0o640))
	require.Regexp(t, `quarantine.*file=\S*`+path, outputOf(t, "recover", "-r", "repo", "--blobs", s.blobs))
	require.Equal(t, "another content", contentOf(t, path+".quarantine"))
}

// The recovery is that of a copy, from a target, to an earlier point: no option of it may get lost.
func TestTheAdviceOfARecoveryRepeatsItsOptions(t *testing.T) {
	eachWay(t, func(t *testing.T, s blobSite, on func(...string) []string) {
		require.NoError(t, os.Mkdir("target", 0o750))
		s.upload(1, "one")
		at := strings.TrimSuffix(filepath.Base(s.upload(2, "two")), ".blob")[2:]
		want := contentOf(t, s.data)
		s.upload(3, "later")
		success(t, on("backup", "--target", "target")...)
		serverRuns(t, s.data)
		loseStoredBlob(t, "target", 1)
		require.NoError(t, os.WriteFile("copy.fs", []byte(want), 0o640))
		require.NoError(t, grow("copy.fs", false, 1, 100, "", false))

		recovery := []string{"recover", "-r", "target", "--at", at, "-o", "copy.fs", "--blobs", "copy"}
		if os.Getenv("ZODBREPL_CONFIG") != "" {
			recovery = append(recovery, "--storage", "site")
		}
		recovery = suggestion(t, failure(t, recovery...), "to lose the")
		success(t, suggestion(t, failure(t, recovery...), "if you can do without")...)
		require.Equal(t, want, contentOf(t, "copy.fs"))
		require.Equal(t, []string{"two"}, blobsIn(t, "copy"))
	})
}

func TestTheAdviceOfRepozoKeepsItsDate(t *testing.T) {
	inEmptyDirectory(t, "repo")
	require.NoError(t, grow("Data.fs", true, 2, 100, "2024-03-01T09:00:00Z", false))
	want := contentOf(t, "Data.fs")
	for _, now := range []string{"2024-03-01T10:00:00Z", "2024-03-02T10:00:00Z"} {
		t.Setenv("ZODBREPL_NOW", now)
		success(t, "backup", "-f", "Data.fs", "-r", "repo")
		require.NoError(t, grow("Data.fs", false, 1, 100, now, false))
	}
	success(t, suggestion(t, failure(t, "repozo", "-R", "-r", "repo", "-D", "2024-03-02", "-o", "Data.fs"),
		"to lose the")...)
	require.Equal(t, want, contentOf(t, "Data.fs"))
}

func TestTheAdviceToRenameAnOutputOverwritesNoEarlierOne(t *testing.T) {
	inEmptyDirectory(t, "repo")
	require.NoError(t, grow("Data.fs", true, 2, 100, "", false))
	success(t, "backup", "-f", "Data.fs", "-r", "repo")
	require.NoError(t, os.Rename("Data.fs", "Data.fs.replaced"))
	earlier := contentOf(t, "Data.fs.replaced")
	require.NoError(t, grow("Data.fs", true, 1, 100, "", false))
	typeStep(t, failure(t, "recover", "-r", "repo", "-o", "Data.fs"), "mv")
	require.Equal(t, earlier, contentOf(t, "Data.fs.replaced"))
	success(t, "recover", "-r", "repo", "-o", "Data.fs")
}
