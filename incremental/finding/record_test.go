package finding

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
)

// site is a Data.fs and its repository.
type site struct {
	t    *testing.T
	data string
	repo backend.Dir
}

func newSite(t *testing.T) site {
	return site{t, filepath.Join(t.TempDir(), "Data.fs"), backend.Dir(t.TempDir())}
}

func (s site) open() *Record { return Open(s.t.Context(), s.data, s.repo) }

func (s site) add(kind Kind, depth Depth, problem string) {
	require.NoError(s.t, s.open().Add(s.t.Context(), New(kind, depth, "subject", errors.New(problem))))
}

func (s site) problems() (all []string) {
	r := s.open()
	require.NoError(s.t, r.Err())
	for _, f := range r.All() {
		all = append(all, f.Problem)
	}
	return all
}

func (s site) files() []string {
	inRepo, err := filepath.Glob(s.repo.Path("findings/*"))
	require.NoError(s.t, err)
	beside, err := filepath.Glob(s.data + ".zodbrepl-findings/*")
	require.NoError(s.t, err)
	return append(beside, inRepo...)
}

func TestOnlyAnExaminationOfTheSameKindAndAtLeastAsDeepClearsAFinding(t *testing.T) {
	for _, found := range []Depth{Recent, Broad, Thorough} {
		for _, examined := range []Depth{Recent, Broad, Thorough} {
			s := newSite(t)
			s.add(DamagedData, found, "damage")
			require.NoError(t, s.open().Clear(t.Context(), DamagedRepository, Thorough))
			require.Equal(t, []string{"damage"}, s.problems())
			require.NoError(t, s.open().Clear(t.Context(), DamagedData, examined))
			require.Equal(t, examined >= found, s.problems() == nil, "found at %d, examined at %d", found, examined)
		}
	}
}

func TestAShallowFindingDoesNotReplaceADeepOne(t *testing.T) {
	s := newSite(t)
	s.add(DamagedRepository, Thorough, "deep")
	s.add(DamagedRepository, Broad, "shallow")
	s.add(DamagedRepository, Broad, "other")
	require.Equal(t, []string{"deep", "other"}, s.problems())
	require.NoError(t, s.open().Clear(t.Context(), DamagedRepository, Broad))
	require.Equal(t, []string{"deep"}, s.problems())
}

func TestAnExaminationDoesNotClearWhatWasFoundAfterItBegan(t *testing.T) {
	s := newSite(t)
	s.add(DamagedRepository, Thorough, "old")
	long := s.open()
	s.add(DamagedRepository, Thorough, "new")
	require.NoError(t, long.Clear(t.Context(), DamagedRepository, Thorough))
	require.Equal(t, []string{"new"}, s.problems())
}

func TestAFindingThatIsFoundAgainIsNotWrittenAgain(t *testing.T) {
	s, problem := newSite(t), "\xff"+strings.Repeat("\x00é", 20_000)
	s.add(DamagedData, Broad, problem)
	first := s.files()
	s.add(DamagedData, Broad, problem)
	require.Len(t, first, 1)
	require.Equal(t, first, s.files())
}

func TestAFindingKeepsTheCommandsOfItsNextStep(t *testing.T) {
	s := newSite(t)
	err := fault.New(nil, "x").Remedy("either %s\nor %s", fault.Run("verify", "-r", "my repo"), fault.Run("backup"))
	require.NoError(t, s.open().Add(t.Context(), New(DamagedRepository, Broad, "subject", err)))
	require.Equal(t, fault.NextStep(err), fault.NextStep(s.open().All()[0].Err()))
}

func TestACrashLeavesTheOldFindingOrTheNewOne(t *testing.T) {
	for _, point := range []string{"temporary file written", "name given", "finding added"} {
		s := newSite(t)
		s.add(DamagedRepository, Broad, "old")
		ctx := crashpoint.With(t.Context(), func(at string) {
			if at == point {
				panic(point)
			}
		})
		require.PanicsWithValue(t, point, func() {
			_ = s.open().Add(ctx, New(DamagedRepository, Broad, "subject", errors.New("new")))
		})
		require.Len(t, s.problems(), 1, point)
		require.NoError(t, s.open().Clear(t.Context(), DamagedRepository, Broad))
		require.Empty(t, s.problems(), point)
	}
}

func TestASignalDoesNotLoseAFinding(t *testing.T) {
	s := newSite(t)
	record := s.open()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.NoError(t, record.Add(ctx, New(DamagedData, Broad, "subject", errors.New("damage"))))
	require.Equal(t, []string{"damage"}, s.problems())
}

func TestARecordThatCannotBeReadIsNotEmpty(t *testing.T) {
	for content, want := range map[string]string{
		"":                "is damaged",
		`{"format": 1}`:   "is damaged",
		`{"format": 2}`:   "of format 2",
		`["format", "1"]`: "is damaged",
	} {
		s := newSite(t)
		s.add(DamagedRepository, Broad, "damage")
		require.NoError(t, os.WriteFile(s.files()[0], []byte(content), 0o600))
		require.ErrorContains(t, s.open().Err(), want)
		require.NoError(t, s.open().Clear(t.Context(), DamagedRepository, Recent))
		require.Error(t, s.open().Err(), "its name still has its depth")
		require.NoError(t, s.open().Clear(t.Context(), DamagedRepository, Broad))
		require.Empty(t, s.problems())
	}
	s := newSite(t)
	require.NoError(t, os.WriteFile(s.data+".zodbrepl-findings", nil, 0o600))
	require.ErrorContains(t, s.open().Err(), "cannot read the findings in")
}

func TestAKindOfALaterReleaseIsReportedAndCritical(t *testing.T) {
	s := newSite(t)
	require.NoError(t, os.Mkdir(s.repo.Path("findings"), 0o700))
	require.NoError(t, os.WriteFile(s.repo.Path("findings/.DS_Store"), nil, 0o600))
	require.NoError(t, os.WriteFile(s.repo.Path("findings/new-kind.7.00.json"),
		[]byte(`{"format": 1, "finding_kind": "new-kind", "depth": 7, "problem": "new", "more": 1}`), 0o600))
	require.Equal(t, []string{"new"}, s.problems())
	require.False(t, s.open().All()[0].Kind.IsWarning())
}

func TestAFindingAboutDataFsGoesIntoTheRepositoryIfItMust(t *testing.T) {
	s := newSite(t)
	s.add(DamagedData, Broad, "beside")
	require.Contains(t, s.files()[0], "Data.fs.zodbrepl-findings/damaged-data.2.")

	s = newSite(t)
	s.data = filepath.Join(s.data, "gone", "Data.fs")
	s.add(DamagedData, Broad, "in the repository")
	require.Equal(t, []string{"in the repository"}, s.problems())

	var log bytes.Buffer
	Open(t.Context(), s.data, nil).Settle(t.Context(), slog.New(slog.NewTextHandler(&log, nil)), DamagedData, Broad,
		s.data, errors.New("damage"))
	require.Contains(t, log.String(), "cannot record a finding")
}
