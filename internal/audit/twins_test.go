package audit_test

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/internal/audit"
	"zodbrepl/restore/restoretest"
)

const newestEntry = "log/00001-0000000006"

// forget loses the records, which an idle backup and a round then make again from what the copies have now.
func (s *site) forget() {
	require.NoError(s.t, os.RemoveAll(s.Repo.Path("hints")))
	s.Backup(s.BackingUpBlobs)
	for _, c := range s.Copies {
		s.Turn(s.t.Context(), c, audit.Occasion{})
	}
}

func (s *site) addTarget() audit.Copy {
	dir := filepath.Join(s.t.TempDir(), "third")
	require.NoError(s.t, os.CopyFS(dir, os.DirFS(string(s.Shipped))))
	s.Copies = append(s.Copies, audit.Copy{Place: backend.Dir(dir)})
	return s.Copies[len(s.Copies)-1]
}

func (s *site) follow() {
	_, err := s.Watch()
	require.NoError(s.t, err)
}

// rehash changes a digit in the hash of the data of the newest entry.
func (s *site) rehash(c audit.Copy) {
	dir := backend.Dir(c.Place.String())
	b := restoretest.Read(s.t, dir.Path(newestEntry))
	b[regexp.MustCompile(`"stored_sha256": *"[a-f]*\d`).FindIndex(b)[1]-1] ^= 1
	require.NoError(s.t, backend.WriteFile(s.t.Context(), dir, newestEntry, b))
}

func TestTwinsAreSettledWithoutRecords(t *testing.T) {
	for name, harm := range map[string]func(s *site) (isOwn bool){
		"a tie goes to the repository": func(s *site) bool { s.alter(s.target, 6); return false },
		"two copies outvote it":        func(s *site) bool { s.addTarget(); s.alter(s.own, 6); return true },
		"a standby outvotes it":        func(s *site) bool { s.follow(); s.alter(s.own, 6); return true },
		"the data outvotes it":         func(s *site) bool { s.rehash(s.own); return true },
		"the data outvotes two copies": func(s *site) bool { s.rehash(s.target); s.addTarget(); return false },
		"the end of an old chain":      func(s *site) bool { s.alterEnd(s.target); return false },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.ship()
			good := s.files(s.own, `^log/.*[36]$`)
			isOwn := harm(s)
			s.forget()
			require.Equal(t, isOwn, s.CompareEntries(t.Context(), s.Copies[1:]...))
			for _, c := range s.Copies {
				res := s.Read(t.Context(), c, audit.Budget{})
				require.NoError(t, res.Failure)
				require.NoError(t, res.Damage)
				require.Subset(t, good, s.files(c, `^log/.*[36]$`))
			}
			s.Step(1, s.BackingUpBlobs)
			s.ship()
			require.NoError(t, s.nextDay(s.own).Damage)
		})
	}
}

func TestARecordBreaksATieAgainstTheRepository(t *testing.T) {
	s := newSite(t)
	s.ship()
	good, seen := s.files(s.own, needed), hints.Own(t.Context(), s.Repo).Log.Head
	s.alter(s.own, 6)
	require.True(t, s.CompareEntries(t.Context(), s.target))
	require.Equal(t, 1, s.Read(t.Context(), s.own, audit.Budget{}).Healed)
	require.Equal(t, good, s.files(s.own, needed))
	require.Equal(t, seen, hints.Own(t.Context(), s.Repo).Log.Head)
}

func TestAStandbyDoesNotOutvoteWhatWasShipped(t *testing.T) {
	s := newSite(t)
	s.Grow(1)
	s.Backup(s.BackingUpBlobs)
	s.ship()
	s.alter(s.target, 7)
	s.follow()
	require.False(t, s.CompareEntries(t.Context(), s.target))
}

func TestATwinThatDoesNotFitItsDataReplacesNoOther(t *testing.T) {
	s := newSite(t)
	s.ship()
	good := s.files(s.target, needed)
	s.rehash(s.own)
	require.NoError(t, os.RemoveAll(s.Repo.Path("hints")))
	s.Grow(1)
	s.Backup(s.BackingUpBlobs) // the repository now vouches for it
	s.CompareEntries(t.Context(), s.target)
	require.Error(t, s.Read(t.Context(), s.own, audit.Budget{}).Damage)
	s.Read(t.Context(), s.target, audit.Budget{})
	require.Equal(t, good, s.files(s.target, needed))
}

func TestATieAboutTheContentReplacesNothing(t *testing.T) {
	s := newSite(t)
	s.ship()
	good, b := s.files(s.target, needed), restoretest.Read(t, s.Repo.Path(newestEntry))
	b[regexp.MustCompile(`"md5": *"[a-f]*\d`).FindIndex(b)[1]-1] ^= 1
	require.NoError(t, backend.WriteFile(t.Context(), s.Repo, newestEntry, b))
	s.forget()
	s.CompareEntries(t.Context(), s.target)
	s.Read(t.Context(), s.target, audit.Budget{})
	require.Equal(t, good, s.files(s.target, needed))
}
