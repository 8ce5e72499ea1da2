package restore_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// The promoted host had commits from the journal, which reaches another standby's repository after the promotion does.
func TestAStandbyAppliesAJournalThatArrivesAfterThePromotion(t *testing.T) {
	for _, had := range []string{"the journal", "a commit of its own"} {
		t.Run(had, func(t *testing.T) {
			s := newSite(t, t.TempDir(), 1, "a", "b", "c")
			defer s.close()
			s.begin()
			stale, promoted, c := s.hosts[0], s.hosts[1], s.hosts[2]
			journal := func(to *siteHost) {
				s.commit(stale)
				_, _, ok := restoretest.WriteJournal(t, stale.repo, stale.data, stale.blobs, to.repo)
				require.True(t, ok)
			}
			want := c
			if had == "the journal" {
				journal(promoted)
				want = promoted
			} else {
				require.True(t, s.mistake(promoted))
			}
			_, err := s.promote(promoted, func(o *standby.PromoteOptions) { o.NoDrain = had != "the journal" })
			require.NoError(t, err)
			content := restoretest.Read(t, want.data)
			_, err = s.ship(promoted, c, 0)
			require.NoError(t, err)
			_, err = s.watch(c)
			require.NoError(t, err)
			require.Equal(t, 2, s.state(c).Epoch())

			for range 5 { // more than the promoted host had
				s.commit(stale)
			}
			journal(c)
			_, err = s.watch(c)
			require.NoError(t, err)
			restoretest.RequireSame(t, content, restoretest.Read(t, c.data))
		})
	}
}
