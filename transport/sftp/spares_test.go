package sftp_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/transport/sftp"
	"zodbrepl/transport/ssh"
)

// goLive lets a target extend a journal and prepare for blobs, of which it gets one.
func goLive(t *testing.T, s *sshtest.Server, target *sftp.Target, from backend.Dir, first blob.Blob) {
	t.Helper()
	before := spareFiles(t, s)
	require.NoError(t, target.Extend(t.Context(), "journal/1", 0, []byte("begin")))
	require.NoError(t, target.PutBlobs(t.Context(), blob.Each([]blob.Blob{first}), from, nil))
	require.Eventually(t, func() bool {
		ready := 0
		for _, f := range spareFiles(t, s) {
			fi, err := os.Stat(f)
			if err == nil && fi.Mode() == backend.FileMode && !slices.Contains(before, f) {
				ready++
			}
		}
		return ready >= 16
	}, time.Minute, 5*time.Millisecond)
}

func spareFiles(t *testing.T, s *sshtest.Server) []string {
	files, err := filepath.Glob(filepath.Join(s.Dir, blob.Store.Temp(), "*"))
	require.NoError(t, err)
	return files
}

// The blobs of a live backup are whole and durable when they get their names, whatever fails.
func TestABlobOfACommitHasItsNameOnlyWhenItIsDurable(t *testing.T) {
	const each = 5
	from, blobs := smallBlobs(t, 20*each)
	s, _ := sshtest.StartTrusted(t, sshtest.Options{})
	n := 0
	verdicts := []sshtest.Verdict{sshtest.Fail(sshtest.Failure), sshtest.CutBefore, sshtest.CutAfter}
	for i, op := range []string{"open", "write", "fsync", "close", "lstat", "posix-rename"} {
		for _, v := range testkit.Size(verdicts[i%3:][:1], verdicts) {
			few := blobs[n : n+each]
			n += each
			s.SetRule(nil)
			target := open(t, s, ssh.Options{Timing: hurried})
			goLive(t, s, target, from, few[0])
			s.SetRule(durablyNamed(t, blobs, sshtest.Once(2, sshtest.When(v, op))))
			if target.PutBlobs(t.Context(), blob.Each(few), from, nil) != nil {
				// On a busy machine some blobs go the usual way, which reports what is refused.
				require.NoError(t, target.PutBlobs(t.Context(), blob.Each(few), from, nil), "%s: %v", op, v)
			}
			for _, b := range few {
				require.NoError(t, blob.Check(t.Context(), blob.In(backend.Dir(s.Dir)), b), "%s: %v", op, v)
			}
			require.NoError(t, target.Close())
		}
	}
}

// What has the name of a blob stays, and the files that others use.
func TestASessionOfALiveBackupIsTidy(t *testing.T) {
	from, blobs := smallBlobs(t, 4)
	s, _ := sshtest.StartTrusted(t, sshtest.Options{})
	temp := filepath.Join(s.Dir, blob.Store.Temp())
	require.NoError(t, os.MkdirAll(temp, 0o755))
	left := func(id blob.ID, age time.Duration) string {
		path := filepath.Join(temp, blob.TempName(id, fmt.Sprintf("%016x", age)))
		require.NoError(t, os.WriteFile(path, nil, 0o600))
		require.NoError(t, os.Chtimes(path, time.Time{}, time.Now().Add(-age)))
		return path
	}
	old, young, others := left(blob.ID{}, 25*time.Hour), left(blob.ID{}, time.Hour), left(blobs[1].ID, 25*time.Hour)

	target := open(t, s, ssh.Options{Timing: hurried})
	goLive(t, s, target, from, blobs[0])
	require.Eventually(t, func() bool { return !slices.Contains(spareFiles(t, s), old) }, time.Minute,
		5*time.Millisecond)
	damaged := filepath.Join(s.Dir, blob.Store.Path(blobs[2].OID, blobs[2].TID))
	require.NoError(t, os.WriteFile(damaged, []byte("something else"), 0o600))
	require.NoError(t, target.PutBlobs(t.Context(), blob.Each(blobs), from, nil))
	require.NoError(t, blob.Check(t.Context(), blob.In(backend.Dir(s.Dir)), blobs[2]))
	require.FileExists(t, damaged+".quarantine")
	require.NoError(t, target.Close())
	require.ElementsMatch(t, []string{young, others}, spareFiles(t, s))
}
