package repair_test

import (
	"bytes"
	"context"
	"crypto/md5"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/restore/repair"
	"zodbrepl/restore/restoretest"
)

// hide makes a path fail to open, also for root.
func (s site) hide(path string) {
	require.NoError(s.t, os.Remove(path))
	require.NoError(s.t, os.Symlink(path, path))
}

func TestTheCommitsBeforeDamageInDataFsOldAreSaved(t *testing.T) {
	s := newSite(t)
	want, tid := s.bytes(), s.G.LastTID()
	s.Grow(9)
	require.NoError(t, s.G.Pack(s.G.LastTID()))
	restoretest.Overwrite(t, s.G.Path()+".old", int64(len(want))+statusByte, []byte{0})
	_, err := incremental.Backup(t.Context(),
		incremental.BackupOptions{Data: s.G.Path(), Repository: s.Repo, Now: s.Now})
	require.NoError(t, err)
	s.requireAt(s.Repo, tid, want, nil)
}

func TestAnUnreadableBlobOfAPackIsNotGivenUpSilently(t *testing.T) {
	s := site{restoretest.NewPair(t), t}
	s.StepBlobs(901)
	lost := s.CommitBlobs(901)
	require.NoError(t, s.G.Pack(s.CommitBlobs(901)))
	for _, path := range s.files(backend.Dir(s.MasterBlobs()), "*/*/*/*/*/*/*/*/*"+lost.String()+"*") {
		require.NoError(t, os.Remove(path))
	}
	s.hide(restoretest.Mkdir(t, s.MasterBlobs()+".old"))
	require.Contains(t, s.logOfBackup(s.BackingUpBlobs), "WARN")
	require.Len(t, s.files(s.Repo, "*.deltafs*"), 1, "the transactions are saved")
}

func (s site) logOfBackup(change ...func(*incremental.BackupOptions)) string {
	var log bytes.Buffer
	logging := func(o *incremental.BackupOptions) { o.Log = slog.New(slog.NewTextHandler(&log, nil)) }
	s.Backup(append(change, logging)...)
	return log.String()
}

func TestAnUnreadableFileOfAPackIsNotGivenUpSilently(t *testing.T) {
	s := newSite(t)
	require.NoError(t, s.G.Pack(s.G.LastTID()))
	s.hide(s.G.Path() + ".old")
	require.Contains(t, s.logOfBackup(), "are not backed up")
}

func TestKillOldKeepsAChainThatCouldNotBeCompared(t *testing.T) {
	s := newSite(t)
	s.spoil(preciousText)
	require.NoError(t, s.G.Pack(s.G.LastTID()))
	require.NoError(t, os.Remove(s.G.Path()+".old"))
	good := s.files(s.Repo, "*.fsz")[0]
	flip(t, s.files(s.Repo, "*.deltafsz")[0])
	s.Backup(func(o *incremental.BackupOptions) { o.KillOld = true })
	require.FileExists(t, good)
}

// failingOnce fails the first read of a file with a suffix.
type failingOnce struct {
	backend.Place
	suffix string
	err    error
}

func (f *failingOnce) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if strings.HasSuffix(name, f.suffix) && f.err != nil {
		defer func() { f.err = nil }()
		return nil, f.err
	}
	return f.Place.Open(ctx, name)
}

func TestOneFailedReadMakesARepairReplaceNoEntry(t *testing.T) {
	for _, failure := range []error{syscall.EIO, fs.ErrPermission, os.ErrDeadlineExceeded} {
		s := newSite(t)
		name := s.Newest().Entry.Path()
		want := restoretest.Read(t, s.Shipped.Path(name))
		require.NoError(t, os.Remove(s.Repo.Path(name)))
		other := restoretest.ReplaceOnce(t, want, `"host": "`, `"host": "x`)
		require.NoError(t, os.WriteFile(s.Repo.Path(name), other, 0o640))
		_, err := repair.Repository(t.Context(),
			repair.RepositoryOptions{Place: &failingOnce{s.Shipped, ".deltafsz", failure}, From: s.Repo})
		require.Equal(t, string(want), string(restoretest.Read(t, s.Shipped.Path(name))), failure)
		require.Error(t, err)
	}
}

func TestARepairedDatKeepsTheLinesOfRepozo(t *testing.T) {
	s := newSite(t)
	dat, start := s.files(s.Repo, "*.dat")[0], s.Newest().Position
	const name = "2090-01-01-00-00-00.deltafs"
	require.NoError(t, os.WriteFile(s.Repo.Path(name), s.bytes()[start:], 0o640))
	line := fmt.Sprintf("%s %d %d %x\n", name, start, s.G.Size(), md5.Sum(s.bytes()[start:]))
	restoretest.Change(t, dat, func(b []byte) []byte {
		copy(b[len(b)-9:], "00000000")
		return append(b, line...)
	})
	_, err := repair.Repository(t.Context(), repair.RepositoryOptions{Place: s.Repo, From: s.Shipped})
	require.NoError(t, err)
	require.Contains(t, string(restoretest.Read(t, dat)), line)
}
