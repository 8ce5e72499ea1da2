package audit_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/readtest"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/audit"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/finding/extent"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/repair"
	"zodbrepl/restore/restoretest"
)

func abridge(t *testing.T) {
	usual := catalog.Recent
	catalog.Recent = 1
	t.Cleanup(func() { catalog.Recent = usual })
}

func TestEachLostFileIsPutBackKeptAndReportedOnce(t *testing.T) {
	abridge(t)
	s, seed := newSite(t), testkit.Seed(t)
	for _, c := range s.Copies {
		good := s.files(c, needed)
		require.True(t, s.nextDay(c).IsComplete)
		for i, name := range slices.Sorted(maps.Keys(good)) {
			for _, how := range []string{"removed", "cut", "changed"} {
				if name == "log/00001-0000000006" && how == "removed" && !c.IsOwn {
					continue // the target only lags
				}
				if !testkit.IsSampled(seed, fmt.Sprint(c.IsOwn, i, how), 3) {
					continue
				}
				what := fmt.Sprint(c.Place, " ", name, " ", how)
				s.harm(filepath.Join(c.Place.String(), name), how)
				harmed := slices.Collect(maps.Values(s.files(c, "^"+name+"$")))
				res := s.nextDay(c)
				if how == "changed" && res.Healed == 0 {
					res = s.Read(s.ctx, c, audit.Budget{})
				}
				require.NoError(t, errors.Join(res.Damage, res.Failure), what)
				require.Equal(t, 1, res.Healed, what)
				require.Equal(t, good, s.files(c, needed), what)
				require.Equal(t, harmed, slices.Collect(maps.Values(s.files(c, "^damaged/"))), what)
				require.Equal(t, 1, strings.Count(s.warnings.String(), "\n"), what+"\n"+s.warnings.String())
				require.NoError(t, os.RemoveAll(c.Place.String()+"/damaged"))
				s.warnings.Reset()
			}
		}
	}
}

func TestDamageInTheRepositoryIsNotTakenForThatOfATarget(t *testing.T) {
	for _, pattern := range []string{`log/.*2$`, `\.blobs$`} {
		s := newSite(t)
		good := s.files(s.target, ".")
		s.harm(s.first(s.own, pattern), "changed")
		require.Equal(t, audit.Result{IsComplete: true}, s.nextDay(s.target))
		require.Equal(t, good, s.files(s.target, "."))
	}
}

func TestWhatIsNotPutBackIsAFindingUntilItIs(t *testing.T) {
	for step, hinder := range map[string]func(*site) (undo func()){
		"backup --deep": func(s *site) func() {
			s.harm(s.first(s.own, "^blobs/../"), "changed")
			return func() { s.Site.Blobs = s.MasterBlobs() }
		},
		"an account that may": func(s *site) func() {
			s.counted.refusal = fs.ErrPermission
			return func() { s.counted.refusal = nil }
		},
		"repair -r": func(s *site) func() {
			s.MayWrite = false
			return func() { s.MayWrite = true }
		},
		"mount it": func(s *site) func() {
			dir := s.Shipped.Path("blobs")
			require.NoError(t, errors.Join(os.Rename(dir, s.Dir+"/disk"), os.MkdirAll(dir+"/fc", 0o750)))
			return func() { require.NoError(t, errors.Join(os.RemoveAll(dir), os.Rename(s.Dir+"/disk", dir))) }
		},
	} {
		s := newSite(t)
		s.harm(s.first(s.target, "^blobs/../"), "removed")
		undo := hinder(s)
		for range 2 {
			require.Error(t, s.nextDay(s.target).Damage, step)
			require.Contains(t, fault.Next(s.findings(s.target)[0].Err()), step)
			require.Zero(t, s.record(s.target, auditstate.Present).Since)
			require.Equal(t, 1, strings.Count(s.warnings.String(), "\n"), step)
		}
		undo()
		require.Equal(t, 1, s.nextDay(s.target).Healed, step)
		require.Empty(t, s.findings(s.target))
		require.NotZero(t, s.record(s.target, auditstate.Present).Since)
	}
}

func TestARoundClearsNoFindingThatItCannotDisprove(t *testing.T) {
	s := newSite(t)
	s.Copies = nil
	s.harm(s.first(s.target, "^blobs/../"), "changed")
	require.Error(t, s.Read(s.ctx, s.target, audit.Budget{}).Damage)
	require.Error(t, s.nextDay(s.target).Damage)
	require.Len(t, s.findings(s.target), 1)
	s.Copies = []audit.Copy{s.own}
	require.Equal(t, 1, s.Read(s.ctx, s.target, audit.Budget{}).Healed)
	require.Empty(t, s.findings(s.target))

	found := finding.New(finding.DamagedRepository, finding.Thorough, "", errors.New("a wrong end hash")).
		WithExtent(extent.Of(extent.Content, filepath.Base(s.first(s.target, "deltafsz$"))))
	require.NoError(t, finding.Open(s.ctx, "", s.Shipped).Add(s.ctx, found))
	require.True(t, s.Read(s.ctx, s.target, audit.Budget{}).IsComplete)
	require.Len(t, s.findings(s.target), 1)
}

func TestAnEmptyDirectoryAndAnotherHistoryGetNothing(t *testing.T) {
	s := newSite(t)
	empty := audit.Copy{Place: backend.Dir(t.TempDir())}
	require.ErrorIs(t, s.Turn(s.ctx, empty, audit.Occasion{}).Failure, audit.ErrUnused)
	require.Zero(t, s.record(empty, auditstate.Present))
	require.Empty(t, s.files(empty, "."))

	_, err := s.Watch(s.WithBlobs)
	require.NoError(t, err)
	_, err = s.Promote()
	require.NoError(t, err)
	s.harm(s.first(s.target, "deltafsz$"), "removed")
	before := s.files(s.target, needed)
	require.Error(t, s.nextDay(s.target).Damage)
	require.Equal(t, before, s.files(s.target, needed))
}

func TestWhatIsPrunedDuringARoundIsNotSentAgain(t *testing.T) {
	audit.InTurns(t)
	s := newSite(t)
	require.False(t, s.turn(s.target).IsComplete)
	last := history.Name{Epoch: 1, Number: 6}
	require.NoError(t, s.Shipped.Create(s.ctx, "pruned/"+history.Range{First: last, Last: last}.String(), nil))
	s.harm(s.first(s.target, "^blobs/fc/"), "removed")
	s.wait(audit.Spread)
	require.Equal(t, audit.Result{IsComplete: true}, s.turn(s.target))
	require.Empty(t, s.files(s.target, "^blobs/fc/"))
}

func TestALossIsNoticedWithinADayOnAnySchedule(t *testing.T) {
	audit.InTurns(t)
	for _, minutes := range []time.Duration{5, 60, 2 * 60, 4 * 60, 6 * 60, 8 * 60, 12 * 60, 24*60 - 1} {
		s, every := newSite(t), minutes*time.Minute
		s.turn(s.target)
		for oid := range filestorage.OID(3) { // new blobs in the last directory, lost just after a turn
			s.StepBlobs(0x10ff + oid<<8)
			s.harm(s.first(s.target, fmt.Sprintf("^blobs/ff/0*1%dff", oid)), "removed")
			for waited, healed := every, 0; healed == 0; waited += every {
				require.LessOrEqual(t, waited, 24*time.Hour, every)
				s.wait(every)
				healed = s.turn(s.target).Healed
			}
		}
	}
}

func TestNoFailingReadPassesForACompleteCopy(t *testing.T) {
	s := newSite(t)
	good, lost := s.files(s.target, needed), s.first(s.target, "^blobs/fc/")
	readtest.Each(testkit.Size(3, 1), func(f *readtest.Fault) {
		if strings.HasPrefix(f.Read, "list") && !slices.Contains([]string{"error", "permission", "timeout"}, f.Way) {
			return // a listing that lies shows another copy
		}
		s.harm(lost, "removed")
		s.wait(24 * time.Hour)
		res := s.Turn(s.ctx, audit.Copy{Place: f.In(s.Shipped)}, audit.Occasion{})
		if res.Failure == nil && res.Damage == nil {
			require.FileExists(t, lost, f)
		}
		require.NoError(t, s.nextDay(s.target).Damage, f)
		require.Equal(t, good, s.files(s.target, needed), f)
		require.Empty(t, s.findings(s.target), f)
	})
}

func TestATurnThatDiesIsRepeated(t *testing.T) {
	s := newSite(t)
	good := s.files(s.own, needed)
	for _, point := range []string{"file copied", "file kept", "file replaced", "turn taken"} {
		s.harm(s.first(s.own, `\.fsz$`), "cut")
		s.wait(24 * time.Hour)
		ctx, die := context.WithCancel(s.ctx)
		s.Turn(crashpoint.With(ctx, func(at string) {
			if at == point {
				die()
			}
		}), s.own, audit.Occasion{})
		require.Error(t, ctx.Err(), point)
		require.True(t, s.turn(s.own).IsComplete, point)
		require.Equal(t, good, s.files(s.own, needed), point)
	}
}

// alterEnd prunes the second of three chains from an audited copy, and changes the last entry of the first one. It
// returns the files as they were before the change.
func (s *site) alterEnd(c audit.Copy) map[string]string {
	t, dir := s.t, backend.Dir(c.Place.String())
	s.Step(1, restoretest.AsFull, s.BackingUpBlobs)
	s.nextDay(c)
	require.NoError(t, dir.Create(s.ctx, "pruned/00001-0000000004_00001-0000000006", nil))
	stamps := slices.Sorted(maps.Keys(s.files(c, `fsz$`)))[3:6]
	for name := range s.files(c, `^log/.*[456]$|^(`+stamps[0][:19]+"|"+stamps[1][:19]+"|"+stamps[2][:19]+")") {
		s.harm(dir.Path(name), "removed")
	}
	good := s.files(c, needed)
	s.alter(c, 3)
	return good
}

// alter changes an entry, and leaves it valid.
func (s *site) alter(c audit.Copy, number int64) {
	t, dir := s.t, backend.Dir(c.Place.String())
	e, err := repository.ReadLog(dir).Read(s.ctx, history.Name{Epoch: 1, Number: number})
	require.NoError(t, err)
	e.Created = e.Created.Add(time.Second)
	b, err := e.Encode()
	require.NoError(t, errors.Join(err, backend.WriteFile(s.ctx, dir, e.Name.Path(), b)))
}

func TestAChangedEntryThatNoOtherVouchesForIsNoticed(t *testing.T) {
	s := newSite(t)
	good := s.alterEnd(s.target)
	require.Equal(t, 1, s.Read(s.ctx, s.target, audit.Budget{}).Healed)
	require.Equal(t, good, s.files(s.target, needed))
}

func TestAVerificationOfTheRepositoryNoticesThatEntryToo(t *testing.T) {
	s := newSite(t)
	good := s.alterEnd(s.own)
	var faulty []string
	o := verify.Options{Local: s.Repo, Record: true, Faulty: func(name string) { faulty = append(faulty, name) }}
	_, err := verify.Repository(s.ctx, s.Repo, o)
	require.ErrorContains(t, err, "has changed since an earlier audit")
	require.Len(t, s.findings(s.own), 1)
	require.Equal(t, 1, s.Heal(s.ctx, s.own, faulty).Healed)
	require.Equal(t, good, s.files(s.own, needed))
	_, err = verify.Repository(s.ctx, s.Repo, o)
	require.NoError(t, err)
	require.Empty(t, s.findings(s.own))
}

func TestARepairOfTheRepositoryPutsThatEntryBack(t *testing.T) {
	s := newSite(t)
	good := s.alterEnd(s.own)
	_, err := repair.Repository(s.ctx, repair.RepositoryOptions{Place: s.Repo, Local: s.Repo, From: s.Shipped})
	require.NoError(t, err)
	require.Equal(t, good, s.files(s.own, needed))
}

func TestShipmentsDuringEverySurveyAreNoDamage(t *testing.T) {
	s := newSite(t)
	s.counted.list = func(dir string) []fs.DirEntry {
		if dir == "pruned" { // after the listings, and before the .dat is read
			s.StepBlobs(901)
		}
		return nil
	}
	require.Equal(t, audit.Result{IsComplete: true}, s.turn(s.target))
}

func TestABlobWithTwoListedContentsIsReportedAndLeftAlone(t *testing.T) {
	s := newSite(t)
	stored := s.first(s.own, "^blobs/fc/")
	good := s.files(s.target, "^blobs/")
	for name := range s.files(s.own, `\.blobs$`) { // the next full backup knows nothing of the blob
		s.harm(s.Repo.Path(name), "removed")
	}
	s.harm(stored, "removed")
	s.harm(s.first(audit.Copy{Place: backend.Dir(s.MasterBlobs())}, "0xfc/"), "changed")
	s.Step(1, restoretest.AsFull, s.BackingUpBlobs)
	require.ErrorContains(t, s.Read(s.ctx, s.target, audit.Budget{}).Damage, "different contents")
	require.Equal(t, good, s.files(s.target, "^blobs/"))
}

func TestWhatTheRealRepozoHasKilledIsNoDamage(t *testing.T) {
	s := newSite(t)
	full := repository.StampOf(slices.Sorted(maps.Keys(s.files(s.own, `\.fsz$`)))[1])
	for name := range s.files(s.own, `fsz$|\.dat$`) {
		if repository.StampOf(name) < full {
			s.harm(s.Repo.Path(name), "removed")
		}
	}
	require.NoError(t, os.WriteFile(s.Repo.Path(string(full)+".index"), nil, 0o640))
	require.Equal(t, audit.Result{IsComplete: true}, s.nextDay(s.own))
}

// unmoving cannot rename, like a bucket, and its files claim more than any disk has.
type unmoving struct{ backend.Place }

func (unmoving) Rename(context.Context, string, string) error { return errors.ErrUnsupported }

func (unmoving) Facts(context.Context, string) (backend.Facts, error) {
	return backend.Facts{Size: 1 << 60}, nil
}

func TestAFileOfAnAbsurdSizeDoesNotFillTheDisk(t *testing.T) {
	s := newSite(t)
	require.NoError(t, os.Truncate(s.first(s.target, `log/.*2$`), 100<<20))
	require.Equal(t, 1, s.nextDay(s.target).Healed)
	kept, err := filepath.Glob(s.Shipped.Path("damaged/*"))
	require.NoError(t, err)
	fi, err := os.Stat(kept[0])
	require.NoError(t, errors.Join(err, os.Remove(kept[0])))
	require.EqualValues(t, 64<<20, fi.Size())

	s.harm(s.first(s.target, `\.fsz$`), "cut")
	require.ErrorContains(t, s.nextDay(audit.Copy{Place: unmoving{s.Shipped}}).Damage, "free, but a copy of")
}

func TestAHealedCopyWakesOnlyADamagedOne(t *testing.T) {
	s := newSite(t)
	s.turn(s.own)
	s.harm(s.first(s.target, "deltafsz$"), "cut")
	require.Equal(t, 1, s.turn(s.target).Healed)
	require.Zero(t, s.turn(s.own))

	s.harm(s.first(s.own, "^blobs/fc/"), "cut")
	s.harm(s.first(s.target, "^blobs/fc/"), "cut")
	require.Error(t, s.nextDay(s.own).Damage)
	require.Zero(t, s.turn(s.own))
	s.Site.Blobs = s.MasterBlobs()
	require.Equal(t, 1, s.turn(s.target).Healed)
	s.Site.Blobs = ""
	require.Equal(t, 1, s.turn(s.own).Healed)
	require.Zero(t, s.turn(s.target))
}

// unreadable fails each read of one file, also after it was replaced.
type unreadable struct {
	backend.Place
	name string
}

func (u unreadable) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if name == u.name {
		return nil, syscall.EIO
	}
	return u.Place.Open(ctx, name)
}

func TestAFileThatStaysUnreadableIsNotReplacedOverAndOver(t *testing.T) {
	s := newSite(t)
	const entry = "log/00001-0000000005"
	c := audit.Copy{Place: unreadable{s.Repo, entry}, Dir: string(s.Repo), IsOwn: true}
	res := s.Turn(s.ctx, c, audit.Occasion{})
	require.NoError(t, res.Failure)
	require.ErrorContains(t, res.Damage, entry)
	require.Equal(t, 1, res.Healed)
	require.NotEmpty(t, s.findings(c))
}
