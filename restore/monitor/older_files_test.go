package monitor_test

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/restoretest"
)

// withChains returns a site with three chains of four increments after the first chain, and their entries.
func withChains(t *testing.T) (p *restoretest.Pair, entries []history.Record) {
	p = restoretest.Following(t)
	for range 3 {
		p.Step(1, restoretest.AsFull)
		for range 3 {
			p.Step(1)
		}
	}
	_, err := p.Watch()
	require.NoError(t, err)
	for n := int64(1); n <= p.Newest().Entry.Number; n++ {
		r, err := repository.ReadLog(p.Repo).Read(t.Context(), history.Name{Epoch: 1, Number: n})
		require.NoError(t, err)
		entries = append(entries, r)
	}
	return p, entries
}

func TestStatusAndThePageAgreeOnAMissingFileOfAnOlderChain(t *testing.T) {
	p, entries := withChains(t)
	files := []string{entries[len(entries)-6].Name.Path()}
	for _, e := range entries[:len(entries)-4] {
		files = append(files, e.Data.File)
	}
	aside := filepath.Join(t.TempDir(), "aside")
	for _, file := range files {
		require.NoError(t, os.Rename(p.Shipped.Path(file), aside))
		require.Contains(t, monitor.ReadPast(t.Context(), "", p.Shipped, retention.Options{}, p.Clock).Problem, file)

		master, ofMaster := checkMaster(t, p, 0)
		require.Equal(t, "is current, but damaged", master.Describe(master.Copies[1], "", p.Clock))
		standby := statusOf(t, p.Data, p.Shipped)
		standby.LockedBy = 1 // as by a watch
		ofStandby := standby.Check(monitor.Limits{Lag: time.Hour}, p.Clock)
		for _, v := range []monitor.Verdict{ofMaster, ofStandby} {
			level, texts := found(t, v)
			require.Equal(t, triage.Warning, level, "%s: %s", file, texts)
			require.Len(t, texts, 1)
			require.Contains(t, texts[0], p.Shipped.String()+": "+file+" is missing from an older chain")
		}
		require.NoError(t, os.Rename(aside, p.Shipped.Path(file)))
	}
	_, v := checkMaster(t, p, 0)
	require.Equal(t, triage.OK, v.Level, "the alarm ends with its cause")
}

func TestChainsThatWereRemovedOnPurposeAreNotMissing(t *testing.T) {
	for name, remove := range map[string]func(*restoretest.Pair, []history.Record){
		"by prune": func(p *restoretest.Pair, _ []history.Record) {
			keep := retention.Keep{Last: 5}
			_, err := retention.Prune(t.Context(), p.Repo, retention.Options{Keep: keep, Now: p.Now})
			require.NoError(t, err)
		},
		"by repozo -k": func(p *restoretest.Pair, entries []history.Record) {
			kept := string(repository.StampOf(entries[len(entries)-8].Data.File))
			require.NoError(t, os.WriteFile(p.Repo.Path(kept+".index"), nil, 0o644))
			files, err := filepath.Glob(p.Repo.Path("2*"))
			require.NoError(t, err)
			for _, file := range files {
				if filepath.Base(file) < kept {
					require.NoError(t, os.Remove(file))
				}
			}
		},
	} {
		p, entries := withChains(t)
		remove(p, entries)
		require.NoFileExists(t, p.Repo.Path(entries[0].Data.File), name)
		_, v := checkMaster(t, p, 0)
		require.Empty(t, v.Findings, name)
		require.Empty(t, monitor.ReadPast(t.Context(), "", p.Repo, retention.Options{}, p.Clock).Problem, name)
	}
}

func TestALossThatAPersonHasAcceptedIsNoProblem(t *testing.T) {
	p, entries := withChains(t)
	require.NoError(t, os.Remove(p.Repo.Path(entries[0].Data.File)))
	audit := auditstate.Of{Repository: p.Repo, Copy: p.Repo.String()}
	require.NoError(t, audit.Write(t.Context(), auditstate.Present, auditstate.Record{Reported: "it is missing"}))

	s, v := checkMaster(t, p, 0)
	require.Empty(t, v.Findings, "the finding of the audit was retired")
	past := monitor.ReadPast(t.Context(), "", p.Repo, retention.Options{}, p.Clock)
	page := pageOf(t, monitor.Site{Status: &s, Verdict: v, Past: &past}, p.Clock)
	require.Contains(t, page, `<header class="OK">`)
	require.Contains(t, page, entries[0].Data.File+": missing")
}

// entryCounter counts the entries of a log that are read.
type entryCounter struct {
	backend.Dir
	read *atomic.Int64
}

func (c entryCounter) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if strings.HasPrefix(name, history.Dir+"/") {
		c.read.Add(1)
	}
	return c.Dir.Open(ctx, name)
}

func TestMoreChainsCostAStatusNoMoreEntries(t *testing.T) {
	p, _ := withChains(t)
	reads := func() int64 {
		p.Step(1, restoretest.AsFull)
		target := entryCounter{p.Shipped, new(atomic.Int64)}
		_, err := readStatus(t, monitor.StatusOptions{Places: []monitor.Place{{Source: p.Repo}, {Source: target}}})
		require.NoError(t, err)
		return target.read.Load()
	}
	few := reads()
	for range 10 {
		p.Step(1, restoretest.AsFull)
		p.Step(1)
	}
	require.Positive(t, few)
	require.Equal(t, few, reads())
}
