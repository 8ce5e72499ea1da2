package rejoin_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
	"zodbrepl/restore/rejoin"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// withOwnBlobs returns a failover whose former master has blobs that the new one lacks, and the id of one of them.
func withOwnBlobs(t *testing.T) (*restoretest.Failover, blob.ID) {
	t.Helper()
	p := restoretest.NewPair(t)
	p.StepBlobs(5001, 5002)
	_, err := p.Watch(p.WithBlobs)
	require.NoError(t, err)
	own := blob.ID{OID: 5002, TID: p.CommitBlobs(5002, 5003)}
	f := p.FailOver(2)
	f.Continue(2, func(o *incremental.BackupOptions) { o.Blobs.Directory = p.Blobs() })
	return f, own
}

func requireBlob(t *testing.T, dir string, id blob.ID) {
	t.Helper()
	got, err := os.ReadFile(filepath.Join(dir, filestorage.Bushy.Path(id.OID, id.TID)))
	require.NoError(t, err)
	require.Equal(t, string(restoretest.BlobContent(id)), string(got))
}

func TestBlobsThatOnlyThisNodeHasAreKeptBesideTheirTransactions(t *testing.T) {
	for _, packed := range []bool{false, true} {
		f, own := withOwnBlobs(t)
		if packed {
			require.NoError(t, f.Next.Pack(f.Next.LastTID()))
			f.Continue(1)
		}
		blobs := func(o *rejoin.Options) { o.Blobs = f.MasterBlobs() }
		res, err := f.Rejoin(blobs, dry)
		require.NoError(t, err)
		require.NoDirExists(t, res.Saved+".blobs")
		res, err = f.Rejoin(blobs)
		require.NoError(t, err)
		require.GreaterOrEqual(t, res.Only.Blobs, int64(2))
		require.Equal(t, res.Saved+".blobs", res.SavedBlobs)
		requireBlob(t, res.SavedBlobs, own)

		// The watch continues with that directory, and removes after a day what Data.fs does not name.
		former := func(o *standby.WatchOptions) { o.Data, o.Blobs.Grace = f.Former, 24*time.Hour }
		_, err = f.Watch(former)
		require.NoError(t, err)
		requireBlob(t, f.MasterBlobs(), own)
		f.Forward(25 * time.Hour)
		f.Continue(1)
		_, err = f.Watch(former)
		require.NoError(t, err)
		require.NoFileExists(t, filepath.Join(f.MasterBlobs(), filestorage.Bushy.Path(own.OID, own.TID)))
		requireBlob(t, res.SavedBlobs, own)
		for _, id := range f.NamedBlobs() {
			requireBlob(t, f.MasterBlobs(), id)
		}
	}
}

func TestARejoinWithoutABlobDirectoryRemovesNoBlob(t *testing.T) {
	f, own := withOwnBlobs(t)
	res, err := f.Rejoin()
	require.NoError(t, err)
	require.EqualValues(t, 2, res.Only.Blobs)
	require.Empty(t, res.SavedBlobs)
	f.Follow()
	requireBlob(t, f.MasterBlobs(), own)
}

func TestARejoinThatIsKilledWhileItKeepsBlobsIsRepeated(t *testing.T) {
	for _, point := range restoretest.Sample([]string{"blobs copied", "blob named", "blobs saved", "intended", "cut"},
		2, 0) {
		t.Run(point, func(t *testing.T) {
			f, own := withOwnBlobs(t)
			restoretest.Child{Do: "rejoin", Data: f.Former, Source: string(f.Shipped), Blobs: f.MasterBlobs(),
				Kill: point, Nth: 1}.Killed(t)
			requireBlob(t, f.MasterBlobs(), own)
			res, err := f.Rejoin(func(o *rejoin.Options) { o.Blobs = f.MasterBlobs() })
			require.NoError(t, err)
			requireBlob(t, res.Saved+".blobs", own)
			f.Follow()
		})
	}
}

// The new master has packed twice since: once before the former one came back, and once more later.
func TestTheSavedDataFsKeepsEveryBlobThatItNames(t *testing.T) {
	for _, disk := range []string{"one", "two"} {
		t.Run(disk+" disks", func(t *testing.T) {
			f, own := withOwnBlobs(t)
			dir := f.MasterBlobs()
			if disk == "two" {
				dir = onAnotherDisk(t, f.Dir)
				require.NoError(t, os.CopyFS(dir, os.DirFS(f.MasterBlobs())))
			}
			backup := func(o *incremental.BackupOptions) { o.Blobs.Directory = f.Blobs() }
			revise := func(oid filestorage.OID) {
				restoretest.CommitBlobs(t, f.Next, f.Blobs(), oid)
				require.NoError(t, f.Next.Pack(f.Next.LastTID()))
				f.Continue(1, backup)
			}
			named := restoretest.NamedBlobs(t, f.Former)
			require.Len(t, named, 4)
			revise(5001)
			res, err := f.Rejoin(func(o *rejoin.Options) { o.Blobs = dir })
			require.NoError(t, err)
			require.Equal(t, rejoin.Full, res.Way)
			if disk == "one" { // no copy was made
				name := filestorage.Bushy.Path(own.OID, own.TID)
				one, err := os.Stat(filepath.Join(dir, name))
				require.NoError(t, err)
				other, err := os.Stat(filepath.Join(res.SavedBlobs, name))
				require.NoError(t, err)
				require.True(t, os.SameFile(one, other))
			}
			has := func(dir string, id blob.ID) bool {
				_, err := os.Stat(filepath.Join(dir, filestorage.Bushy.Path(id.OID, id.TID)))
				return err == nil
			}
			watch := func() {
				_, err := f.Watch(func(o *standby.WatchOptions) { o.Data, o.Blobs.Grace = f.Former, 24*time.Hour })
				require.NoError(t, err)
			}
			follow := func() {
				watch()
				for _, id := range named {
					require.True(t, has(dir, id) || has(res.SavedBlobs, id), id)
				}
			}
			follow()
			f.Forward(25 * time.Hour)
			revise(5002)
			follow()
			f.Forward(25 * time.Hour)
			f.Continue(1, backup)
			follow()
			current := restoretest.NamedBlobs(t, f.Former)
			for _, id := range named {
				if disk == "one" {
					require.Equal(t, slices.Contains(current, id), has(dir, id), id)
				}
			}
			requireBlob(t, res.SavedBlobs, own)

			// Without the saved file nobody needs them.
			require.NoError(t, os.Remove(res.Saved))
			f.Forward(25 * time.Hour)
			f.Continue(1, backup)
			watch()
			for _, id := range named {
				require.Equal(t, slices.Contains(current, id), has(dir, id), id)
			}
		})
	}
}

func TestAWatchThatIsKilledWhileItRemovesBlobsLosesNone(t *testing.T) {
	f, _ := withOwnBlobs(t)
	named := restoretest.NamedBlobs(t, f.Former)
	restoretest.CommitBlobs(t, f.Next, f.Blobs(), 5001, 5002)
	require.NoError(t, f.Next.Pack(f.Next.LastTID()))
	f.Continue(1, func(o *incremental.BackupOptions) { o.Blobs.Directory = f.Blobs() })
	res, err := f.Rejoin(func(o *rejoin.Options) { o.Blobs = f.MasterBlobs() })
	require.NoError(t, err)
	former := func(o *standby.WatchOptions) { o.Data, o.Blobs.Grace = f.Former, 24*time.Hour }
	_, err = f.Watch(former)
	require.NoError(t, err)
	require.Empty(t, res.Applied)
	for _, point := range []string{"blobs copied", "blobs durable", "blob named", ""} {
		c := restoretest.Child{Do: "watch", Data: f.Former, Source: string(f.Shipped), Kill: point, Nth: 1}
		if point != "" { // by the clock of this host, the grace period has ended
			c.Killed(t)
		} else {
			out, err := c.Command(t).CombinedOutput()
			require.NoError(t, err, "%s", out)
		}
		left := 0
		for _, id := range named {
			name := filestorage.Bushy.Path(id.OID, id.TID)
			if _, err := os.Stat(filepath.Join(f.MasterBlobs(), name)); err == nil {
				left++
				continue
			}
			requireBlob(t, res.SavedBlobs, id)
		}
		require.Equal(t, point == "", left == 0, point)
	}
}

// onAnotherDisk returns a new directory on another file system than dir.
func onAnotherDisk(t *testing.T, dir string) string {
	device := func(path string) uint64 {
		var st unix.Stat_t
		require.NoError(t, unix.Stat(path, &st))
		return st.Dev
	}
	for _, place := range []string{"/dev/shm", "/tmp", "/var/tmp", "."} {
		if other, err := os.MkdirTemp(place, "disk"); err == nil {
			t.Cleanup(func() { os.RemoveAll(other) })
			if other, err = filepath.Abs(other); err == nil && device(other) != device(dir) {
				return other
			}
		}
	}
	t.Skip("all directories are on one file system")
	return ""
}

// The directory was not mounted when the node rejoined, so nothing could be saved.
func TestAnUnmountedDirectoryCostsNoBlobThatOnlyThisNodeHas(t *testing.T) {
	f, own := withOwnBlobs(t)
	dir, away := f.MasterBlobs(), f.MasterBlobs()+".away"
	require.NoError(t, os.Rename(dir, away))
	require.NoError(t, os.Mkdir(dir, 0o755))
	blobs := func(o *rejoin.Options) { o.Blobs = dir }
	_, err := f.Rejoin(blobs)
	require.ErrorContains(t, err, "has none of the 2 blobs that only this node has")
	require.Contains(t, fault.Next(err), "mount the blob directory")
	require.Empty(t, restoretest.FileNames(t, dir))
	require.NoError(t, os.Remove(dir))
	require.NoError(t, os.Rename(away, dir))

	lost := filepath.Join(dir, filestorage.Bushy.Path(own.OID, own.TID))
	require.NoError(t, os.Rename(lost, away))
	res, err := f.Rejoin(blobs)
	require.NoError(t, err)
	require.NoError(t, os.Rename(away, lost))
	former := func(o *standby.WatchOptions) { o.Data, o.Blobs.Grace = f.Former, time.Hour }
	_, err = f.Watch(former)
	require.NoError(t, err)
	f.Forward(2 * time.Hour)
	f.Continue(1)
	_, err = f.Watch(former)
	require.NoError(t, err)
	require.NoFileExists(t, lost)
	requireBlob(t, res.SavedBlobs, own)
}

func TestTheNextStepNamesTheBlobDirectory(t *testing.T) {
	f, _ := withOwnBlobs(t)
	t.Chdir(filepath.Dir(f.MasterBlobs()))
	blobs := func(o *rejoin.Options) { o.Blobs = "blobs" }
	for range 2 { // at first it rejoins, then there is nothing to do
		res, err := f.Rejoin(blobs)
		require.NoError(t, err)
		require.Contains(t, res.Next, " --blobs "+f.MasterBlobs())
	}
	st, _, err := node.ReadState(t.Context(), f.Former)
	require.NoError(t, err)
	require.Contains(t, st.Condition.Next, " --blobs "+f.MasterBlobs())
	require.Equal(t, f.MasterBlobs(), st.Blobs.Directory)
}
