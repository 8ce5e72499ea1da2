package crossref

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/restore/browse/graph/graphtest"
)

type oid = filestorage.OID

// foreign returns a reference into another database. id must be less than 128.
func foreign(database string, id oid) graphtest.Raw {
	return graphtest.Raw(fmt.Sprintf("](U\x01nU%c%sC\x08\x00\x00\x00\x00\x00\x00\x00%c\x86eQ", len(database), database,
		rune(id)))
}

// site has the databases main, sites and third, with empty roots. The backups of sites have every object.
type site struct {
	t         *testing.T
	files     map[string]*fixtures.Grower
	databases []Database
	sites     Database
	// search runs in place of each search in the backups.
	search func(missing []objects.Problem) error
}

const wholeAt = filestorage.TID(77)

func findAll(missing []objects.Problem) error {
	for i := range missing {
		missing[i].Whole = wholeAt
	}
	return nil
}

func findNone([]objects.Problem) error { return nil }

func newSite(t *testing.T) *site {
	s := &site{t: t, files: map[string]*fixtures.Grower{}, search: findAll}
	for _, name := range []string{"main", "sites", "third"} {
		g, err := fixtures.Create(filepath.Join(t.TempDir(), "Data.fs"), fixtures.Options{NoSync: true})
		require.NoError(t, err)
		t.Cleanup(func() { g.Close() })

		s.files[name] = g
		s.commit(name, graphtest.Mapping(0))
		s.databases = append(s.databases, Database{Name: name, Data: g.Path(), Repository: backend.Dir(t.TempDir()),
			FindWhole: func(_ context.Context, missing []objects.Problem) error { return s.search(missing) }})
	}
	s.sites = s.databases[1]
	return s
}

// brokenSite has an object 1 in main that refers to the missing object 9 of sites.
func brokenSite(t *testing.T) *site {
	s := newSite(t)
	s.commit("main", graphtest.Mapping(0, "folder", oid(1)), graphtest.Mapping(1, "report", foreign("sites", 9)))
	return s
}

func (s *site) commit(name string, records ...fixtures.Record) {
	_, err := s.files[name].Commit("", "", records...)
	require.NoError(s.t, err)
}

func (s *site) examine() Report {
	return NewExaminer(s.databases).Examine(s.t.Context(), slog.New(slog.DiscardHandler), "sites")
}

func (s *site) hasFinding() bool {
	_, ok := Recorded(s.t.Context(), s.sites)
	return ok
}

func TestABreakIsAFindingOfTheDatabaseThatHasLostTheObject(t *testing.T) {
	s := brokenSite(t)

	report := s.examine()

	require.NoError(t, report.Unread)
	require.Equal(t, []Break{{From: "main", Referrer: 1, To: "sites", OID: 9, Whole: wholeAt}}, report.Mendable)
	require.True(t, s.hasFinding())
	require.Empty(t, finding.Open(t.Context(), s.files["main"].Path(), nil).All())
}

func TestTheRepositoryTakesTheFindingIfTheDirectoryOfDataFsDoesNot(t *testing.T) {
	s := brokenSite(t)
	require.NoError(t, os.WriteFile(s.sites.Data+".zodbrepl-findings", nil, 0o600))

	s.examine()
	require.True(t, s.hasFinding())

	s.commit("sites", graphtest.Mapping(9))
	s.examine()
	require.False(t, s.hasFinding())
}

func TestWhichBreaksRaiseAnAlarm(t *testing.T) {
	during := func(s *site, change func()) {
		s.search = func(missing []objects.Problem) error {
			change()
			return findAll(missing)
		}
	}
	for name, c := range map[string]struct {
		prepare func(*site)
		isAlarm bool
		lost    int
	}{
		"the referrer is garbage": {prepare: func(s *site) { s.commit("main", graphtest.Mapping(0)) }},
		"only another database leads to the referrer": {isAlarm: true, prepare: func(s *site) {
			s.commit("main", graphtest.Mapping(0))
			s.commit("third", graphtest.Mapping(0, "moved", foreign("main", 1)))
		}},
		"an undo has brought the referrer back": {isAlarm: true, prepare: func(s *site) {
			s.commit("main", graphtest.Mapping(0))
			undo := s.files["main"].Begin("", "", nil)
			undo.BackTo(0)
			require.NoError(s.t, undo.Vote())
			_, err := undo.Finish()
			require.NoError(s.t, err)
		}},
		"an unreadable object may lead to the referrer": {isAlarm: true, prepare: func(s *site) {
			s.commit("main", fixtures.Record{OID: 0, Data: []byte("no pickle")})
		}},
		"no backup has the object": {lost: 1, prepare: func(s *site) { s.search = findNone }},
		"a backup that cannot be read may have it": {isAlarm: true, prepare: func(s *site) {
			s.search = func([]objects.Problem) error { return errors.New("a damaged chain") }
		}},
		"a commit reaches the second database meanwhile": {prepare: func(s *site) {
			second := s.files["sites"].Begin("", "", nil)
			second.Store(9, graphtest.Mapping(9).Data)
			require.NoError(s.t, second.Vote())
			during(s, func() {
				_, err := second.Finish()
				require.NoError(s.t, err)
			})
		}},
		"the reference is removed meanwhile": {prepare: func(s *site) {
			during(s, func() { s.commit("main", graphtest.Mapping(1)) })
		}},
		"the referrer's database is a standby": {prepare: func(s *site) { s.databases[0].IsStandby = true }},
		"the object's database is a standby":   {prepare: func(s *site) { s.databases[1].IsStandby = true }},
		"an unrelated database cannot be read": {isAlarm: true, prepare: func(s *site) {
			require.NoError(s.t, os.Remove(s.files["third"].Path()))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s := brokenSite(t)
			c.prepare(s)

			report := s.examine()

			require.Equal(t, c.isAlarm, len(report.Mendable) > 0)
			require.Equal(t, c.isAlarm, s.hasFinding())
			require.Len(t, report.Lost, c.lost)
		})
	}
}

func TestWhatEndsTheFinding(t *testing.T) {
	mend := func(s *site) { s.commit("sites", graphtest.Mapping(9)) }
	for name, c := range map[string]struct {
		change func(*site)
		ends   bool
	}{
		"nothing":                     {func(*site) {}, false},
		"the object is stored again":  {mend, true},
		"the reference is gone":       {func(s *site) { s.commit("main", graphtest.Mapping(1)) }, true},
		"its last backup is given up": {func(s *site) { s.search = findNone }, true},
		"it is the only database now": {func(s *site) { s.databases = s.databases[1:2] }, true},
		"the referrer's file cannot be read": {func(s *site) {
			require.NoError(s.t, os.Remove(s.files["main"].Path()))
		}, false},
		"the node becomes a standby": {func(s *site) { s.databases[1].IsStandby = true }, false},
		"the mended object reaches that standby": {func(s *site) {
			s.databases[1].IsStandby = true
			mend(s)
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := brokenSite(t)
			s.examine()
			data := s.files["sites"].Path()
			within := finding.New(Kind, finding.Broad, data, errors.New("check-fs has found another one"))
			require.NoError(t, finding.Open(t.Context(), data, nil).Add(t.Context(), within))

			c.change(s)
			s.examine()

			require.Equal(t, !c.ends, s.hasFinding())
			left := finding.Open(t.Context(), data, nil).All()
			require.Equal(t, within.Problem, left[len(left)-1].Problem)
		})
	}
}

func TestNamesThatNoOtherDatabaseHasAreUnknown(t *testing.T) {
	s := newSite(t)
	s.commit("main", graphtest.Mapping(0, "a", foreign("sites", 0), "b", foreign("catalog", 5),
		"c", foreign("main", 5)))

	out := NewExaminer(s.databases).Outgoing(t.Context(), "main")

	require.Equal(t, Outgoing{Known: []string{"sites"}, Unknown: []string{"catalog", "main"}}, out)
}

func TestASoundSiteCostsNoSearchInTheBackups(t *testing.T) {
	s := brokenSite(t)
	s.commit("sites", graphtest.Mapping(9))
	s.search = func([]objects.Problem) error { panic("the backups were read") }

	require.Equal(t, Report{IsReferredTo: true}, s.examine())
}

func TestTheOnlyDatabaseIsNotRead(t *testing.T) {
	examiner := NewExaminer([]Database{{Name: "main", Data: filepath.Join(t.TempDir(), "absent")}})

	require.Zero(t, examiner.Outgoing(t.Context(), "main"))
	require.Zero(t, examiner.Examine(t.Context(), slog.New(slog.DiscardHandler), "main"))
}
