package repair_test

import (
	"bytes"
	"crypto/md5"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
)

// Positions in a transaction without texts.
const (
	statusByte = 16
	recordByte = filestorage.TxnHeaderSize + 27 // in the position of the first record's transaction
)

// spoiledSite is a master with a damaged byte that no backup has, between commits that none has either.
type spoiledSite struct {
	site
	pos    int64           // of the damaged transaction
	before filestorage.TID // the one before it
	good   []byte
}

func newSpoiledSite(t *testing.T, offset int64, backUp func(site)) spoiledSite {
	s := spoiledSite{site: site{restoretest.NewPair(t), t}}
	s.Codec = "none"
	s.store(1, record("first"))
	backUp(s.site)
	s.before = s.store(2, record("before"))
	s.pos = s.G.Size()
	s.store(precious, record(preciousText))
	s.store(3, record("after"))
	s.good = s.bytes()
	restoretest.Overwrite(t, s.G.Path(), s.pos+offset, []byte{s.good[s.pos+offset] ^ 0xd0})
	return s
}

func backedUp(s site) { s.Step(0) }

// byRepozo stores Data.fs as repozo does in a full backup.
func (s site) byRepozo(repo backend.Dir, stamp string) {
	b := s.bytes()
	require.NoError(s.t, os.WriteFile(repo.Path(stamp+".fs"), b, 0o640))
	line := fmt.Appendf(nil, "%s.fs 0 %d %x\n", stamp, len(b), md5.Sum(b))
	require.NoError(s.t, os.WriteFile(repo.Path(stamp+".dat"), line, 0o640))
}

func (s site) requireAt(repo backend.Dir, tid filestorage.TID, want []byte, kind error) {
	s.t.Helper()
	var out bytes.Buffer
	o := restore.RecoverOptions{Source: repo, Stdout: &out}
	if tid != 0 {
		o.At = catalog.MomentAt(tid)
	}
	_, err := restore.Recover(s.t.Context(), o)
	require.ErrorIs(s.t, err, kind)
	restoretest.RequireSame(s.t, want, out.Bytes())
}

func (s site) isDamaged(data string) bool {
	_, ok := finding.Open(s.t.Context(), data, nil).Get(finding.DamagedData)
	return ok
}

func TestNoHeaderByteStopsABackupOrItsRecovery(t *testing.T) {
	for offset := range int64(filestorage.TxnHeaderSize + filestorage.DataHeaderSize) {
		t.Run(fmt.Sprint("byte ", offset), func(t *testing.T) {
			testkit.OneIn(t, 3)
			s := newSpoiledSite(t, offset, backedUp)
			check := filestorage.NewChecker("", 0)
			check.Write(s.bytes())
			var kind error // any tid and oid is valid
			if check.Close() != nil {
				kind = fault.Corrupt
			}
			require.ErrorIs(t, s.Backup().Damage, kind)
			next, upToNext := s.store(4, record("next")), s.bytes()
			s.store(5, record("last"))
			require.Equal(t, "delta", s.Backup().Action)
			require.Equal(t, kind != nil, s.isDamaged(s.G.Path()))
			repozo := backend.Dir(t.TempDir())
			s.byRepozo(repozo, "2001-01-01-00-00-00")
			for _, repo := range []backend.Dir{s.Repo, repozo} {
				if s.requireAt(repo, 0, s.bytes(), kind); kind != nil {
					s.requireAt(repo, next, upToNext, kind)
					s.requireAt(repo, s.before, s.good[:s.pos], nil)
				}
			}
		})
	}
}

func TestADamagedHeaderCostsNoGoodChain(t *testing.T) {
	ofRepozo := func(s site) { s.byRepozo(s.Repo, "2001-01-01-00-00-00") }
	for name, prepare := range map[string]func(*testing.T) site{
		"in a record":      func(t *testing.T) site { return newSpoiledSite(t, recordByte, backedUp).site },
		"in a transaction": func(t *testing.T) site { return newSpoiledSite(t, statusByte, backedUp).site },
		"after repozo":     func(t *testing.T) site { return newSpoiledSite(t, statusByte, ofRepozo).site },
		"that repozo has backed up": func(t *testing.T) site {
			s := newSpoiledSite(t, statusByte, ofRepozo).site
			s.byRepozo(s.Repo, "2001-01-02-00-00-00")
			require.ErrorIs(t, s.Backup().Damage, fault.Corrupt)
			return s
		},
		"after a pack": func(t *testing.T) site {
			s := newSite(t)
			require.NoError(t, s.G.Pack(s.G.LastTID()))
			s.Grow(3)
			s.zero(1)
			return s
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := prepare(t)
			good := s.files(s.Repo, "*.fs*")[0]
			for range 2 {
				res := s.Backup(func(o *incremental.BackupOptions) { o.Full, o.KillOld = true, true })
				require.ErrorIs(t, res.Damage, fault.Corrupt)
				s.store(4, record("next"))
				require.Equal(t, "delta", s.Backup().Action)
				s.prune(s.Repo)
				require.FileExists(t, good)
				require.True(t, s.isDamaged(s.G.Path()))
				s.requireAt(s.Repo, 0, s.bytes(), fault.Corrupt)
			}
			_, err := s.repair(dry)
			require.Contains(t, fault.Next(err), "fsrecover")
		})
	}
}

func TestABackedUpHeaderIsReportedUntilANewChainAndOverwritesNothing(t *testing.T) {
	s := newSpoiledSite(t, recordByte, backedUp)
	s.Step(0)
	require.ErrorIs(t, s.Backup(deep).Damage, fault.Corrupt)
	require.True(t, s.isDamaged(s.G.Path()))
	_, err := verify.Repository(t.Context(), s.Repo, verify.Options{})
	require.ErrorContains(t, err, "made of a damaged Data.fs")
	_, err = s.Watch()
	require.ErrorContains(t, err, "made of a damaged Data.fs")
	restoretest.RequireSame(t, s.good[:s.pos], s.StandbyBytes())

	out := filepath.Join(t.TempDir(), "Data.fs")
	for _, old := range [][]byte{s.good, s.good[:s.pos]} {
		require.NoError(t, os.WriteFile(out, old, 0o640))
		_, err = restore.Recover(t.Context(), restore.RecoverOptions{Source: s.Repo, Output: out})
		require.ErrorIs(t, err, fault.Corrupt)
		restoretest.RequireSame(t, old, restoretest.Read(t, out))
	}

	restoretest.Overwrite(t, s.G.Path(), 0, s.good) // only the page cache had the damage
	start := s.stop()
	_, _ = s.repair()
	restoretest.RequireSame(t, s.good, s.bytes())
	start()
	require.NoError(t, s.Step(0, restoretest.AsFull).Damage)
	require.False(t, s.isDamaged(s.G.Path()))
	_, err = verify.Repository(t.Context(), s.Repo, verify.Options{})
	require.NoError(t, err)
	_, err = s.Watch()
	require.NoError(t, err)
	restoretest.RequireSame(t, s.good, s.StandbyBytes())
}

func TestTheBlobsInAndAfterADamagedTransactionAreRecovered(t *testing.T) {
	s := site{restoretest.NewPair(t), t}
	s.StepBlobs(901)
	pos := s.G.Size()
	s.CommitBlobs(902, 903)
	s.CommitBlobs(904)
	s.blank(pos, filestorage.TxnHeaderSize)
	require.ErrorIs(t, s.Backup(s.BackingUpBlobs).Damage, fault.Corrupt)
	s.Backup(s.BackingUpBlobs, func(o *incremental.BackupOptions) { o.Blobs.Deep = true })
	out := filepath.Join(t.TempDir(), "Data.fs")
	res, err := restore.Recover(t.Context(), restore.RecoverOptions{Source: s.Repo, Output: out,
		Blobs: restore.BlobOptions{Directory: out + ".blobs"}})
	require.ErrorIs(t, err, fault.Corrupt)
	require.EqualValues(t, 4, res.Blobs)
	require.True(t, s.isDamaged(out))
	restoretest.RequireSame(t, s.bytes(), restoretest.Read(t, out))
}

func TestADrillPassesOnceASoundChainFollowsADamagedHeader(t *testing.T) {
	s := newSpoiledSite(t, recordByte, func(s site) { s.store(0, record("root")); s.Step(0) })
	drill := func() error {
		_, err := restore.Drill(t.Context(), restore.DrillOptions{Place: s.Repo, Scratch: t.TempDir()})
		return err
	}
	for range 12 { // nearly every earlier recovery point has the damage
		s.Backup()
		s.store(4, record("next"))
	}
	require.ErrorContains(t, drill(), "made of a damaged Data.fs")
	restoretest.Overwrite(t, s.G.Path(), 0, s.good)
	s.Backup(restoretest.Replaced)
	require.NoError(t, drill())
	require.NoError(t, drill())
}

func TestADrillChoosesNoPointThatADamagedChainWouldServe(t *testing.T) {
	s := site{restoretest.NewPair(t), t}
	s.store(0, record("root"))
	pos := s.G.Size()
	s.store(1, record("one"))
	s.store(2, record("two"))
	good := s.bytes()
	s.blank(pos, filestorage.TxnHeaderSize)
	require.ErrorIs(t, s.Backup().Damage, fault.Corrupt)

	restoretest.Overwrite(t, s.G.Path(), 0, good)
	s.Backup(restoretest.Replaced) // it ends with the same transaction
	s.store(3, record("three"))
	s.Backup()

	recoveries := 0
	ctx := crashpoint.With(t.Context(), func(point string) {
		if point == "built" {
			recoveries++
		}
	})
	_, err := restore.Drill(ctx, restore.DrillOptions{Place: s.Repo, Scratch: t.TempDir()})
	require.NoError(t, err)
	require.Equal(t, 1, recoveries)
}

func TestNoHeaderByteOfABlobsRecordStopsABackupOrLosesTheFile(t *testing.T) {
	for offset := range filestorage.DataHeaderSize {
		t.Run(fmt.Sprint("byte ", offset), func(t *testing.T) {
			testkit.OneIn(t, 3)
			p := restoretest.NewPair(t)
			p.StepBlobs(900)
			pos := p.G.Size()
			p.CommitBlobs(901, 902)
			p.CommitBlobs(903)
			good := filepath.Join(t.TempDir(), "Data.fs")
			restoretest.Change(t, p.G.Path(), func(b []byte) []byte {
				require.NoError(t, os.WriteFile(good, b, 0o600))
				b[bytes.LastIndex(b, b[pos:pos+8])-8+offset] ^= 0xd0
				return b
			})
			isMisnamed := offset < 16 // the oid or the tid
			if res := p.Backup(p.BackingUpBlobs); isMisnamed {
				require.ErrorContains(t, res.Damage, "its oid or tid is probably damaged")
			}
			for range 2 {
				o := restore.RecoverOptions{Source: p.Repo, Output: filepath.Join(t.TempDir(), "Data.fs"),
					Blobs: restore.BlobOptions{Directory: t.TempDir(), SkipPacked: true}}
				if _, err := restore.Recover(t.Context(), o); isMisnamed {
					require.Contains(t, fault.Next(err), "--skip-missing-blobs", "it is not taken for packed")
					o.Blobs.SkipMissing = true
					_, err = restore.Recover(t.Context(), o)
					require.NoError(t, err)
					_, isKnown := finding.Open(t.Context(), "", p.Repo).Get(finding.MisnamedBlob)
					require.True(t, isKnown)
				}
				restoretest.RequireSame(t, restoretest.Read(t, p.G.Path()), restoretest.Read(t, o.Output))
				restoretest.RequireBlobs(t, good, o.Blobs.Directory)
				p.Backup(p.BackingUpBlobs, restoretest.AsFull)
			}
		})
	}
}

func TestALostBlobIsNotExplainedByItsNeighbour(t *testing.T) {
	p := restoretest.NewPair(t)
	tid := p.CommitBlobs(901, 902)
	layout, err := filestorage.FindBlobLayout(p.MasterBlobs())
	require.NoError(t, err)
	require.NoError(t, os.Remove(filepath.Join(p.MasterBlobs(), layout.Path(902, tid))))
	_, err = incremental.Backup(t.Context(), incremental.BackupOptions{Data: p.G.Path(), Repository: p.Repo,
		Now: p.Now, Blobs: incremental.BlobOptions{Directory: p.MasterBlobs()}})
	require.Contains(t, fault.Next(err), "--skip-missing-blobs")
}

func TestAChainWithADamagedHeaderIsAFindingUntilASoundOneBegins(t *testing.T) {
	s := newSpoiledSite(t, recordByte, backedUp)
	s.store(6, make([]byte, 200<<10)) // the end hash does not cover the damage
	require.Error(t, s.Backup().Damage)
	restoretest.Overwrite(t, s.G.Path(), 0, s.good)
	require.NoError(t, finding.Open(t.Context(), s.G.Path(), nil).Clear(t.Context(), finding.DamagedData,
		finding.Thorough)) // as check-fs does now
	s.store(4, record("next"))
	require.Equal(t, "delta", s.Backup().Action)
	found := finding.Open(t.Context(), s.G.Path(), s.Repo).All()
	require.Len(t, found, 1)
	require.Contains(t, fault.Next(found[0].Err()), "backup --full")

	require.NoError(t, s.Backup(restoretest.AsFull).Damage)
	require.Empty(t, finding.Open(t.Context(), s.G.Path(), s.Repo).All())
	s.requireAt(s.Repo, 0, s.bytes(), nil)
}

func TestADamagedTidLeavesOutNoTransactionSilently(t *testing.T) {
	for _, steps := range []string{"xmcb", "xbmbcb", "cxmcb", "cxbmcb", "cxbmcf"} {
		t.Run(steps, func(t *testing.T) {
			s := site{restoretest.NewPair(t), t}
			s.SetClock(s.store(1, record("first")).Time().Add(-time.Hour))
			s.Backup()
			var moment filestorage.TID
			for _, step := range steps {
				switch pos := s.G.Size(); step {
				case 'b':
					s.Backup()
				case 'f':
					s.Backup(restoretest.AsFull)
				case 'c':
					s.store(2, record("commit"))
				case 'm':
					moment = s.store(2, record("moment"))
				case 'x':
					s.store(2, record("damaged"))
					restoretest.Overwrite(t, s.G.Path(), pos, []byte{5})
				}
			}
			var log bytes.Buffer
			_, err := restore.Recover(t.Context(), restore.RecoverOptions{Source: s.Repo, Stdout: io.Discard,
				At: catalog.MomentAt(moment), Log: slog.New(slog.NewTextHandler(&log, nil))})
			require.NoError(t, err)
			require.Contains(t, log.String(), "repozo -R -D")
			_, isKnown := finding.Open(t.Context(), s.G.Path(), nil).Get(finding.UnorderedTIDs)
			require.True(t, isKnown)
		})
	}
}

func TestAStoredHeaderHidesNoOtherDamageFromTheNextFullBackup(t *testing.T) {
	for offset := range int64(filestorage.TxnHeaderSize + filestorage.DataHeaderSize) {
		for i, text := range []string{"", "before", "after"} {
			if !restoretest.Sampled(int(offset), 3, i) {
				continue
			}
			t.Run(fmt.Sprint(offset, text), func(t *testing.T) {
				s := newSpoiledSite(t, offset, backedUp)
				if s.Backup().Damage == nil {
					return // any tid and oid is valid
				}
				restoretest.Overwrite(t, s.G.Path(), 0, s.good)
				var kind error
				if text != "" {
					kind = fault.Corrupt
					restoretest.Overwrite(t, s.G.Path(), int64(bytes.Index(s.good, []byte(text))), []byte("X"))
				}
				require.ErrorIs(t, s.Backup(restoretest.AsFull).Damage, kind)
				require.Equal(t, kind == nil, len(finding.Open(t.Context(), s.G.Path(), s.Repo).All()) == 0)
				s.requireAt(s.Repo, 0, s.good, nil)
			})
		}
	}
}
