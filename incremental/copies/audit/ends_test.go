package audit_test

import (
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/audit"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/repair"
)

const changedEntries = "findings/entries.faulty"

// newSiteWithChangedEnd has a copy with a changed entry, which its audit has found without another copy to ask.
func newSiteWithChangedEnd(t *testing.T, isOwn bool) (s *site, dir, other backend.Dir, good map[string]string) {
	s = newSite(t)
	c, dir, other := s.target, s.Shipped, s.Repo
	if isOwn {
		c, dir, other = s.own, s.Repo, s.Shipped
	}
	good, s.Copies = s.alterEnd(c), []audit.Copy{c}
	require.ErrorContains(t, s.Read(s.ctx, c, audit.Budget{}).Damage, "has changed since an earlier audit")
	return s, dir, other, good
}

func TestAChangedEntryIsDamageOnEveryHost(t *testing.T) {
	for _, isOwn := range []bool{false, true} {
		s, dir, other, good := newSiteWithChangedEnd(t, isOwn)
		ctx, c := s.ctx, s.Copies[0]
		require.NoError(t, os.RemoveAll(s.Repo.Path("hints")))
		for _, local := range []backend.Dir{"", dir} {
			_, err := verify.Repository(ctx, dir, verify.Options{Local: local, Record: true})
			require.ErrorContains(t, err, "has changed since an earlier audit")
		}
		require.ErrorContains(t, s.nextDay(c).Damage, "has changed since an earlier audit")
		require.NotEmpty(t, s.findings(c))

		require.NoError(t, os.RemoveAll(s.Repo.Path("hints")))
		_, err := repair.Repository(ctx, repair.RepositoryOptions{Place: dir, From: other})
		require.NoError(t, err)
		require.Equal(t, good, s.files(c, needed))
		require.Empty(t, s.findings(c))
		require.NoError(t, s.nextDay(c).Damage)
		require.NoFileExists(t, dir.Path(changedEntries))
	}
}

func TestAVerificationNotesAChangedEntryForOtherHosts(t *testing.T) {
	s := newSite(t)
	s.alterEnd(s.own)
	for _, local := range []backend.Dir{s.Repo, ""} {
		_, err := verify.Repository(s.ctx, s.Repo, verify.Options{Local: local, Record: true})
		require.ErrorContains(t, err, "has changed since an earlier audit")
	}
}

func TestARepairDoesNotCopyAChangedEntry(t *testing.T) {
	s, dir, other, _ := newSiteWithChangedEnd(t, false)
	const entry = "log/00001-0000000003"
	for name := range s.files(s.own, `^log/.*[456]$`) {
		s.harm(other.Path(name), "removed")
	}
	require.NoError(t, other.Create(s.ctx, "pruned/00001-0000000004_00001-0000000006", nil))
	require.NoError(t, os.RemoveAll(s.Repo.Path("hints")))
	s.harm(other.Path(entry), "cut")
	cut := s.files(s.own, "^"+entry)
	_, err := repair.Repository(s.ctx, repair.RepositoryOptions{Place: other, From: dir})
	require.Error(t, err)
	require.Equal(t, cut, s.files(s.own, "^"+entry))
}

func TestANoteThatCannotBeReadClearsNothing(t *testing.T) {
	s, dir, _, _ := newSiteWithChangedEnd(t, false)
	note := s.files(s.target, changedEntries)
	s.harm(dir.Path(changedEntries), "cut")
	_, err := verify.Repository(s.ctx, dir, verify.Options{Record: true})
	require.ErrorContains(t, err, "entries.faulty is damaged")
	s.Read(s.ctx, s.target, audit.Budget{})
	require.Equal(t, note, s.files(s.target, changedEntries), "the audit writes it again")

	_, err = verify.Repository(s.ctx, unreadable{dir, changedEntries}, verify.Options{Record: true})
	require.ErrorIs(t, err, syscall.EIO)
	require.NotEmpty(t, s.findings(s.target))

	_, err = verify.Repository(s.ctx, unreadable{s.Repo, changedEntries}, verify.Options{Record: true})
	require.NoError(t, err, "there is no finding that it could uphold")
}

func TestNoVerificationClearsWhatOnlyTheAuditCanSee(t *testing.T) {
	for name, harm := range map[string]struct {
		copy          int
		changed, lost []int
	}{
		"the newest entry":             {changed: []int{7}},
		"the newest chain":             {lost: []int{4, 5, 6, 7}},
		"an old chain":                 {lost: []int{1, 2, 3}},
		"an old chain of a target":     {copy: 1, lost: []int{1, 2, 3}},
		"the newest entry of a target": {copy: 1, changed: []int{7}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			c, dir := s.Copies[harm.copy], backend.Dir(s.Copies[harm.copy].Place.String())
			s.Grow(1)
			s.Backup(s.BackingUpBlobs)
			s.ship()
			s.nextDay(c)
			good := s.files(c, needed)
			s.vanish(c, harm.lost...)
			for _, n := range harm.changed {
				s.alter(c, int64(n))
			}
			s.MayWrite = false
			require.Error(t, s.Turn(s.ctx, c, audit.Occasion{IsAsked: true}).Damage)
			var faulty []string
			o := verify.Options{Record: true, Faulty: func(name string) { faulty = append(faulty, name) }}
			_, err := verify.Repository(s.ctx, dir, o)
			require.True(t, fault.IsDamage(err), err)
			require.NotEmpty(t, s.findings(c))

			s.MayWrite = true
			require.NoError(t, s.Heal(s.ctx, c, faulty).Failure)
			require.Equal(t, good, s.files(c, needed))
			require.NoFileExists(t, dir.Path(changedEntries))
			_, err = verify.Repository(s.ctx, dir, o)
			require.NoError(t, err)
			require.Empty(t, s.findings(c))
		})
	}
}

func TestALossThatNoCopyCanMendEndsItsNote(t *testing.T) {
	s := newSite(t)
	s.nextDay(s.own)
	s.vanish(s.own, 1, 2, 3)
	s.vanish(s.target, 1, 2, 3)
	s.MayWrite = false
	require.Error(t, s.Turn(s.ctx, s.own, audit.Occasion{IsAsked: true}).Damage)
	s.MayWrite = true
	require.NoError(t, s.Heal(s.ctx, s.own, nil).Failure)
	require.Contains(t, s.warnings.String(), "backups have vanished")
	_, err := verify.Repository(s.ctx, s.Repo, verify.Options{Record: true})
	require.NoError(t, err)
}

func TestAnotherHostTakesOverTheLossesOfANote(t *testing.T) {
	for name, loss := range map[string]struct {
		copy int
		lost []int
	}{
		"the newest chain":         {0, []int{4, 5, 6}},
		"an old chain":             {0, []int{1, 2, 3}},
		"an old chain of a target": {1, []int{1, 2, 3}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			c := s.Copies[loss.copy]
			s.nextDay(c)
			good := s.files(c, needed)
			s.vanish(c, loss.lost...)
			s.MayWrite = false
			for range 2 {
				require.Error(t, s.Turn(s.ctx, c, audit.Occasion{IsAsked: true}).Damage)
				require.NotEmpty(t, s.findings(c))
				require.NoError(t, os.RemoveAll(s.Repo.Path("hints")))
			}
			s.MayWrite = true
			require.NoError(t, s.nextDay(c).Damage)
			require.Equal(t, good, s.files(c, needed))
			s.nextDay(c)
			require.Empty(t, s.findings(c))
		})
	}
}

func TestAKilledAuditClearsNothingThatItsNoteUpholds(t *testing.T) {
	for nth, isKilled := 1, true; isKilled; nth++ {
		s := newSite(t)
		s.nextDay(s.target)
		good := s.files(s.target, needed)
		s.vanish(s.target, 1, 2, 3)
		s.wait(24 * time.Hour)
		isKilled = s.kills("look", nth)
		hasFinding := len(s.findings(s.target)) > 0
		require.True(t, isKilled || hasFinding)
		_, err := verify.Repository(s.ctx, s.Shipped, verify.Options{Record: true})
		require.Equal(t, hasFinding, err != nil, "%d: %v", nth, err)
		require.NoError(t, s.Turn(s.ctx, s.target, audit.Occasion{Retries: true}).Failure)
		require.Equal(t, good, s.files(s.target, needed), nth)
	}
}
