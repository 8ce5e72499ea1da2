package repair_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/repair"
	"zodbrepl/restore/restoretest"
)

func TestTheOverwrittenBytesAreSaved(t *testing.T) {
	s := newSite(t)
	at := bytes.Index(s.bytes(), []byte(preciousText))
	s.spoil(preciousText)
	res := s.mustRepair()
	require.EqualValues(t, len(preciousText), res.Bytes)
	require.Equal(t, fmt.Sprintf("zodbrepl overwritten 1\n%d 13\nYEARS OF WORK", at),
		string(restoretest.Read(t, res.Saved)))
	s.spoil(preciousText)
	require.NotEqual(t, res.Saved, s.mustRepair().Saved, "a second repair keeps those of the first")
}

func TestADryRunChangesNothing(t *testing.T) {
	s := newSite(t)
	s.StepBlobs(900)
	s.zero(3)
	require.NoError(t, os.RemoveAll(filepath.Join(s.MasterBlobs(), "0x00")))
	before := restoretest.Tree(t, s.Dir)
	res, err := s.repair(dry, func(o *repair.DataOptions) { o.Blobs = s.MasterBlobs() })
	require.NoError(t, err)
	require.Positive(t, res.Bytes)
	require.EqualValues(t, 1, res.FileCount)
	require.Equal(t, before, restoretest.Tree(t, s.Dir))
}

func TestDataFsIsNotChangedUnderItsServer(t *testing.T) {
	s := newSite(t)
	lock, err := filestorage.AcquireLock(s.Data)
	require.NoError(t, err)
	defer lock.Release()
	require.NoError(t, os.WriteFile(s.Data, s.bytes(), 0o644))
	restoretest.Overwrite(t, s.Data, 5000, make([]byte, 100))
	damaged := s.StandbyBytes()
	res, err := s.repair(func(o *repair.DataOptions) { o.Path = s.Data })
	require.ErrorIs(t, err, fault.Busy)
	require.False(t, res.OK)
	restoretest.RequireSame(t, damaged, s.StandbyBytes())
}

func TestAStandbyIsRepairedAndFollowsOn(t *testing.T) {
	s := newSite(t)
	_, err := s.Watch()
	require.NoError(t, err)
	s.Step(2, restoretest.AsFull)
	good := s.StandbyBytes()
	restoretest.Overwrite(t, s.Data, int64(len(good)-4096), make([]byte, 4096))
	_, err = repair.Data(t.Context(), repair.DataOptions{Path: s.Data, Sources: []backend.Source{s.Shipped}})
	require.NoError(t, err)
	restoretest.RequireSame(t, good, s.StandbyBytes())
	_, err = s.Watch()
	require.NoError(t, err)
	s.RequireCurrent()
}

func TestAnIndexOfDamagedHeadersIsReplaced(t *testing.T) {
	s := newSite(t)
	at := int64(bytes.Index(s.bytes(), record(preciousText)) - filestorage.DataHeaderSize)
	restoretest.Overwrite(t, s.G.Path(), at, []byte{7})
	s.stop()
	_, err := filestorage.Reindex(t.Context(), s.G.Path(), nil)
	require.NoError(t, err)
	_, err = s.repair()
	require.NoError(t, err)
	restoretest.RequireFresh(t, s.G.Path())
}

func TestDamageThatNoBackupHasIsNamedAndLeft(t *testing.T) {
	for name, damage := range map[string]func(s site, end int64){
		"corrupt at offset": func(s site, end int64) { s.blank(end-50, 100) },
		"cannot be unpickled": func(s site, _ int64) {
			restoretest.Overwrite(s.t, s.G.Path(), int64(bytes.Index(s.bytes(), record("new"))), make([]byte, 5))
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.store(precious, record("new"))
			good, end := s.bytes(), s.Newest().Position
			s.zero(2)
			damage(s, end)
			want := append(good[:end:end], s.bytes()[end:]...)
			s.stop()
			res, err := s.repair()
			require.ErrorIs(t, err, fault.Corrupt)
			require.ErrorContains(t, err, "no backup has")
			require.Contains(t, res.Problems[0], name)
			restoretest.RequireSame(t, want, s.bytes())
		})
	}
}

func TestADamagedBackupIsNotWrittenAndATargetIsAsked(t *testing.T) {
	s := site{restoretest.NewPair(t), t}
	s.Codec = "none"
	s.Step(30)
	good := s.bytes()
	s.zero(2)
	flip(t, s.files(s.Repo, "*.fs")[0])
	damaged := s.bytes()
	s.stop()
	_, err := s.repair()
	require.ErrorContains(t, err, "their backup cannot be read")
	restoretest.RequireSame(t, damaged, s.bytes())
	_, err = s.repair(s.withTarget)
	require.NoError(t, err)
	restoretest.RequireSame(t, good, s.bytes())
}

func TestAPackedFileIsRefused(t *testing.T) {
	s := newSite(t)
	s.PackMaster()
	s.Grow(100)
	s.zero(0)
	before := s.bytes()
	s.stop()
	_, err := s.repair()
	require.ErrorIs(t, err, fault.Diverged)
	restoretest.RequireSame(t, before, s.bytes())
}

func TestBlobsAreRepairedWhileTheServerRuns(t *testing.T) {
	s := site{restoretest.NewPair(t), t}
	s.StepBlobs(901, 902, 903, 904, 905)
	ids := restoretest.NamedBlobs(t, s.G.Path())
	path := func(id blob.ID) string { return filepath.Join(s.MasterBlobs(), filestorage.Bushy.Path(id.OID, id.TID)) }
	stored := func(repo backend.Dir, id blob.ID) string { return repo.Path(blob.Store.Path(id.OID, id.TID)) }
	withBlobs := func(o *repair.DataOptions) { o.Blobs = s.MasterBlobs() }
	require.NoError(t, os.Remove(path(ids[0])))
	for _, file := range []string{path(ids[1]), path(ids[2]), stored(s.Repo, ids[2])} {
		flip(t, file)
	}
	res, err := s.repair(withBlobs)
	require.ErrorContains(t, err, "and so is its backup")
	require.Equal(t, []string{path(ids[0]), path(ids[1])}, res.Files)
	require.FileExists(t, path(ids[1])+".quarantine")
	_, err = s.repair(withBlobs, s.withTarget)
	require.NoError(t, err)
	restoretest.RequireBlobs(t, s.G.Path(), s.MasterBlobs())

	unsaved := blob.ID{OID: 906, TID: s.CommitBlobs(906)}
	require.NoError(t, os.Remove(path(unsaved)))
	_, err = s.repair(withBlobs)
	require.ErrorContains(t, err, path(unsaved)+" is missing, and no backup has it")
}

func TestARepairThatIsKilledIsFinishedByTheNext(t *testing.T) {
	for _, c := range []struct {
		point string
		nth   int
	}{{"finding added", 1}, {"saved", 1}, {"indexed", 1}, {"writing", 1}, {"writing", 2}, {"repaired", 1},
		{"blobs copied", 1}, {"blob named", 1}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			s := newSite(t)
			s.StepBlobs(901, 902)
			s.Grow(2)
			good := s.bytes()
			s.stop()
			_, err := filestorage.Reindex(t.Context(), s.G.Path(), nil)
			require.NoError(t, err)
			for _, page := range []int64{0, 7, 30} {
				s.zero(page)
			}
			damaged := s.bytes()
			require.NoError(t, os.RemoveAll(filepath.Join(s.MasterBlobs(), "0x00")))
			restoretest.Child{Do: "repair", Data: s.G.Path(), Repository: string(s.Repo), Blobs: s.MasterBlobs(),
				Kill: c.point, Nth: c.nth}.Killed(t)
			now := s.bytes()
			for i := range now {
				require.True(t, now[i] == good[i] || now[i] == damaged[i])
			}
			if !bytes.Equal(now, good) {
				require.True(t, isAltered(s.G.Path()))
			}
			if !bytes.Equal(now, damaged) {
				require.NotEmpty(t, s.files(backend.Dir(filepath.Dir(s.G.Path())), "*.overwritten-*"))
			}
			_, err = s.repair(func(o *repair.DataOptions) { o.Blobs = s.MasterBlobs() })
			require.NoError(t, err)
			restoretest.RequireSame(t, good, s.bytes())
			restoretest.RequireFresh(t, s.G.Path())
			restoretest.RequireBlobs(t, s.G.Path(), s.MasterBlobs())
			require.False(t, isAltered(s.G.Path()))
		})
	}
}

func TestAnyDamageOfBackedUpBytesIsRepairedAndNeverStored(t *testing.T) {
	testkit.Check(t, 200, func(rt *rapid.T) {
		dir, err := os.MkdirTemp(t.TempDir(), "")
		require.NoError(rt, err)
		defer os.RemoveAll(dir)
		p := restoretest.NewPairIn(rt, dir)
		p.Codec = rapid.SampledFrom([]string{"gzip", "zstd", "none"}).Draw(rt, "codec")
		for _, n := range rapid.SliceOfN(rapid.IntRange(1, 50), 1, 4).Draw(rt, "commits") {
			if p.Grow(n); n%5 == 0 {
				p.PackMaster()
			}
			p.Backup()
		}
		p.Grow(rapid.IntRange(0, 3).Draw(rt, "later"))
		require.NoError(rt, p.G.Close())
		good, end := restoretest.Read(t, p.G.Path()), int(p.Newest().Position)
		for range rapid.IntRange(1, 4).Draw(rt, "ranges") {
			at := rapid.IntRange(filestorage.MagicSize, end-1).Draw(rt, "at")
			bad := make([]byte, min(end-at, rapid.SampledFrom([]int{1, 8, 100, 4096, 70000}).Draw(rt, "length")))
			switch rapid.SampledFrom([]string{"zeros", "noise", "misplaced"}).Draw(rt, "kind") {
			case "noise":
				for i := range bad {
					bad[i] = good[at+i] ^ (byte(p.Rng.Uint32()) | 1)
				}
			case "misplaced":
				copy(bad, good[rapid.IntRange(0, end).Draw(rt, "from"):])
			}
			restoretest.Overwrite(rt, p.G.Path(), int64(at), bad)
		}
		if mode := rapid.IntRange(0, 3).Draw(rt, "backup"); mode > 0 {
			res := p.Backup(func(o *incremental.BackupOptions) { o.Full, o.Deep = mode == 2, mode == 3 })
			if mode > 1 && !bytes.Equal(good, restoretest.Read(t, p.G.Path())) {
				require.ErrorIs(rt, res.Damage, fault.Corrupt)
			}
			got, err := site{p, t}.recovered(p.Repo)
			require.NoError(rt, err)
			restoretest.RequireSame(rt, good, got)
		}
		_, err = site{p, t}.repair()
		require.NoError(rt, err)
		restoretest.RequireSame(rt, good, restoretest.Read(t, p.G.Path()))
	})
}

func TestAFileThatAServerHasTruncatedIsNotCalledGood(t *testing.T) {
	s := newSite(t)
	s.stop()
	good := s.bytes()
	end := int64(bytes.Index(good, record(preciousText)) + len(record(preciousText)) + 8)
	require.NoError(t, os.WriteFile(s.G.Path()+".tr0", good[end:], 0o644))
	require.NoError(t, os.Truncate(s.G.Path(), end))
	res, err := s.repair()
	require.ErrorContains(t, err, "has the backed-up bytes only up to position")
	require.False(t, res.OK)
	_, err = incremental.Backup(t.Context(), incremental.BackupOptions{Data: s.G.Path(), Repository: s.Repo})
	require.Contains(t, fault.Next(err), "Data.fs.tr0")
}
