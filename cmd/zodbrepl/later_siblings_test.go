package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// withStatuses returns a site with a second standby, which accepts a handover. Its status begins with these members.
func withStatuses(t *testing.T, members string) laterSite {
	return newLaterSite(t, func(t *testing.T, p *restoretest.Pair) {
		other := filepath.Join(restoretest.Mkdir(t, p.Dir, "other"), "Data.fs")
		success(t, "watch", "--once", "--no-blobs", "--from", p.Shipped.String(), "-f", other)
		for _, name := range restoretest.FileNames(t, p.Shipped.Path("standby")) {
			if file := p.Shipped.Path("standby/" + name); name != p.State().Node {
				rewrite(t, file, `"entry": {`, `"entry": {"term": 7,`)
				rewrite(t, file, `{`, `{`+members+accepts)
			}
		}
	})
}

func TestAStandbyStatusWithAnUnknownMemberIsRead(t *testing.T) {
	s := withStatuses(t, `"load": {"cpu": [1, 2]},`)
	for _, c := range []struct{ line, says string }{
		{"status -f MASTER -r OWN --target TARGET", "/other/Data.fs"},
		{"check -f MASTER -r OWN --target TARGET", "/other/Data.fs"},
		{"ship -r OWN --target TARGET --json", "/other/Data.fs"},
		{"wait --from TARGET --standbys 2 --tid " + s.State().Applied.LastTID.String(), "has transaction"},
		{"prune -r TARGET --keep-last 1", ""},
		{"handover -f MASTER -r OWN --to TARGET --dry-run", ""},
		{"promote -f STANDBY --most-advanced", "promoted"},
	} {
		code, said := s.run(t, c.line)
		require.Contains(t, said, c.says, c.line)
		require.NotRegexp(t, "UNKNOWN|cannot be read|cannot read", said, c.line)
		require.True(t, code == 0 || strings.HasPrefix(c.line, "check"), "%s: %s", c.line, said) // the copies are old
	}
}

func TestAStandbyStatusOfALaterFormatIsNotTakenForNoStandby(t *testing.T) {
	s := withStatuses(t, `"format": 2,`)
	for _, c := range []struct {
		line  string
		fails bool
	}{
		{"check -f MASTER -r OWN --target TARGET", true},
		{"wait --from TARGET --standbys 2 --tid " + s.State().Applied.LastTID.String(), true},
		{"prune -r TARGET --keep-last 1", true},
		{"handover -f MASTER -r OWN --to TARGET --dry-run", true},
		{"promote -f STANDBY --most-advanced", true},
		{"ship -r OWN --target TARGET --json", false},
		{"promote -f STANDBY", false},
	} {
		before := s.files(t, "")
		var code int
		var said string
		if strings.HasPrefix(c.line, "wait") { // until its timeout
			synctest.Test(t, func(*testing.T) { code, said = outcome(s.line(c.line)...) })
		} else {
			code, said = s.run(t, c.line)
		}
		require.Contains(t, said, saysLater, c.line)
		require.Equal(t, c.fails, code != 0, "%s: %s", c.line, said)
		if c.fails {
			require.Contains(t, said, saysUpgrade, c.line)
			require.NotContains(t, said, "remove th", c.line)
			require.Empty(t, changed(before, s.files(t, "")), c.line)
		}
	}
}

func TestPromoteContinuesPastALaterFormatOnlyWithTheCommandThatItNames(t *testing.T) {
	for name, arrange := range map[string]func(*testing.T, *restoretest.Pair){
		"the last entry": laterHead, "the first entry of an epoch": laterEpoch, "a journal": laterJournal,
		"an entry that is not the next one to apply": func(t *testing.T, p *restoretest.Pair) {
			p.Step(1)
			p.Step(1)
			laterMiddle(t, p)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newLaterSite(t, arrange)
			before := s.files(t, "")
			code, said := outcome(s.line("promote -f STANDBY")...)
			require.Equal(t, 3, code, said)
			require.Empty(t, changed(before, s.files(t, "")))

			typeStep(t, said, "zodbrepl promote")
			require.Equal(t, 2, s.State().Epoch())
			for _, name := range changed(before, s.files(t, "")) {
				require.True(t, before[name] == "" || filepath.Base(filepath.Dir(name)) == "standby", name)
			}
		})
	}
}

func TestNeitherPromoteNorWatchContinuesPastAJournalThatArrivesDuringThePromotion(t *testing.T) {
	p := restoretest.Following(t)
	laterJournal(t, p)
	dir := p.Shipped.Path("journal")
	require.NoError(t, os.Rename(dir, dir+".later"))
	ctx := crashpoint.With(t.Context(), func(point string) {
		if point == "closed" {
			require.NoError(t, os.Rename(dir+".later", dir))
		}
	})
	_, err := standby.Promote(ctx, standby.PromoteOptions{Data: p.Data, Source: p.Shipped})
	require.ErrorIs(t, err, fault.LaterFormat)
	_, err = p.Watch()
	require.ErrorIs(t, err, fault.LaterFormat)
	require.Equal(t, 1, p.State().Epoch())
	success(t, "promote", "-f", p.Data, "--ignore-later-formats")
}

func TestADataFsWithoutAStateIsNotComparedWithAChainThatHasALaterEntry(t *testing.T) {
	s := newLaterSite(t, laterMiddle)
	data := filepath.Join(s.Dir, "empty", "Data.fs")
	require.NoError(t, os.WriteFile(data, restoretest.Read(t, s.G.Path()), 0o644))
	for _, line := range []string{"watch --once --no-blobs", "promote"} {
		require.Contains(t, failure(t, s.line(line+" --from TARGET -f "+data)...), saysUpgrade)
	}
}

func TestPromoteAlwaysRefusesAStateOfALaterFormat(t *testing.T) {
	s := newLaterSite(t, laterState)
	require.Contains(t, failure(t, s.line("promote -f STANDBY --from TARGET --ignore-later-formats")...), saysLater)
}

// The entry may be the promotion of its successor.
func TestPromoteStartsNoServerOnAMasterWhoseRepositoryHasALaterEntry(t *testing.T) {
	s := newLaterSite(t, func(t *testing.T, p *restoretest.Pair) {
		success(t, "promote", "-f", p.Data)
		later := p.Shipped.Path(history.Name{Epoch: 2, Number: 1}.Path())
		require.NoError(t, os.WriteFile(later, []byte(`{"format": 3}`), 0o644))
	})
	started := filepath.Join(s.Dir, "started")
	require.Contains(t, failure(t, "promote", "-f", s.Data, "--exec", "touch "+started), saysLater)
	require.NoFileExists(t, started)
}

func TestOnlyThePointsBeforeALaterEntryCanBeRecovered(t *testing.T) {
	var known, unknown string
	s := newLaterSite(t, func(t *testing.T, p *restoretest.Pair) {
		known = p.Newest().LastTID.String()
		unknown = p.Step(1).LastTID.String()
		p.Step(1)
		laterEntry(t, 1, p.Shipped)
	})
	const recover = "recover -r TARGET -o DIR/empty/Data.fs --no-blobs --at "
	require.Contains(t, failure(t, s.line(recover+unknown)...), "--at "+known)
	success(t, s.line(recover+known)...)
	require.Equal(t, s.StandbyBytes(), restoretest.Read(t, filepath.Join(s.Dir, "empty", "Data.fs")))
}

func TestAFlippedBitInTheFormatOfAnEntryIsDamageIfTheNextEntryShowsIt(t *testing.T) {
	s := newLaterSite(t, func(t *testing.T, p *restoretest.Pair) {
		flipped := p.EntryFileOf(p.Newest())
		p.Step(1)
		p.Step(1)
		rewrite(t, flipped, `"format": 1`, `"format": 3`)
	})
	success(t, s.line("recover -r TARGET -o DIR/empty/Data.fs --no-blobs")...)
	require.NotContains(t, failure(t, s.line("verify -r TARGET")...), saysLater)
	success(t, s.line("repair -r TARGET --from OWN")...)
}
