package monitor_test

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/history"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/restoretest"
)

// packAll commits a transaction that supersedes all others, and packs them away.
func packAll(t *testing.T, p *restoretest.Pair) {
	t.Helper()
	var all []fixtures.Record
	for oid := range filestorage.OID(100) {
		all = append(all, fixtures.Record{OID: oid, Data: []byte("revision")})
	}
	last, err := p.G.Commit("", "", all...)
	require.NoError(t, err)
	require.NoError(t, p.G.Pack(last))
}

func TestALagDoesNotShrinkThroughAPackOrAPrune(t *testing.T) {
	p := restoretest.Following(t)
	had := p.Newest()
	p.Forward(time.Hour)
	p.Grow(1)
	p.Backup()
	first := p.Newest().LastTID.Time()
	for range 2 {
		p.Forward(24 * time.Hour)
		packAll(t, p)
		p.Backup()
	}
	requireSince := func(want time.Time) {
		t.Helper()
		for _, data := range []string{p.G.Path(), ""} {
			s, err := readStatus(t, monitor.StatusOptions{Data: data, Places: []monitor.Place{
				{Source: p.Repo, Local: string(p.Repo)}, {Source: p.Shipped, Local: string(p.Shipped)}}})
			require.NoError(t, err)
			require.Len(t, s.Copies, 3)
			require.Zero(t, s.Copies[0].Since)
			for _, c := range s.Copies[1:] {
				require.WithinDuration(t, want, c.Since, time.Minute, c.Where)
			}
		}
	}
	requireSince(first)

	require.NoError(t, os.Remove(p.Repo.Path(had.Entry.Next().Path())))
	requireSince(had.LastTID.Time())
}

func TestPacksDoNotHideThatBackupsHaveStopped(t *testing.T) {
	p := restoretest.Following(t)
	_, err := p.G.Commit("", "", fixtures.Record{OID: 500, Data: []byte("outlasts the packs")})
	require.NoError(t, err)
	p.Step(0)
	p.Forward(45 * time.Minute)
	packAll(t, p)
	_, v := checkMaster(t, p, 0)
	require.Equal(t, triage.OK, v.Level, "the next backup is not late yet: %v", v.Findings)

	p.Forward(45 * time.Minute)
	packAll(t, p)
	_, v = checkMaster(t, p, 0)
	level, texts := found(t, v)
	require.Equal(t, triage.Critical, level)
	require.Regexp(t, "^"+p.Repo.String()+" has been missing .* for 1h3", texts[0])
}

func TestARepositoryThatHasBeenAwayNeedsOnlyABackup(t *testing.T) {
	p := restoretest.Following(t)
	used, disk, first := auditstate.Used{Data: p.G.Path()}, p.Dir+"/disk", p.Newest().Entry.Next()
	used.NoteRepository(t.Context(), p.Repo)
	restoretest.CopyDir(t, string(p.Repo), disk)
	p.Step(1)
	_, err := p.Watch()
	require.NoError(t, err)
	require.NoError(t, os.RemoveAll(string(p.Repo)))
	restoretest.CopyDir(t, disk, string(p.Repo))

	used.NoteDisk(t.Context(), p.Repo, first)
	_, v := checkMaster(t, p, 24*time.Hour)
	_, texts := found(t, v)
	require.Contains(t, texts[0], "has been away")
	require.Len(t, texts, 2, "and its lag")
	for _, f := range v.Findings {
		require.Regexp(t, "^[^\n]*: zodbrepl backup$", f.Next.String())
	}

	used.NoteDisk(t.Context(), p.Repo, history.Name{})
	_, v = checkMaster(t, p, 0)
	require.Contains(t, v.Findings[0].Text, "went back to an older state", "no other disk is recorded")
}
