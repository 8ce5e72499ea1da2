package monitor_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// silent is a place that does not answer until it is released.
type silent struct {
	backend.Place
	released chan struct{}
}

func (s silent) Create(context.Context, string, []byte) error {
	<-s.released
	return os.ErrClosed
}

func (s silent) Remove(context.Context, ...string) error { return nil }

func TestAPlaceThatHangsIsUnknownAndTheOthersAreTried(t *testing.T) {
	dir := t.TempDir()
	g, err := fixtures.Create(filepath.Join(dir, "Data.fs"), fixtures.Options{NoSync: true})
	require.NoError(t, err)
	require.NoError(t, g.Close())
	for _, name := range []string{"repository", "hangs", "target"} {
		require.NoError(t, os.Mkdir(filepath.Join(dir, name), 0o755))
	}
	synctest.Test(t, func(t *testing.T) { // the limit ends when nothing else runs
		released := make(chan struct{})
		v := monitor.Preflight(t.Context(), monitor.PreflightOptions{Data: filepath.Join(dir, "Data.fs"),
			Repository: "repository", Targets: []string{"hangs", "target"}, Limit: time.Minute,
			Open: func(name string) (backend.Place, string, error) {
				place := backend.Place(backend.Dir(filepath.Join(dir, name)))
				if name == "hangs" {
					place = silent{place, released}
				}
				return place, filepath.Join(dir, name), nil
			}})
		close(released)
		require.Equal(t, triage.Unknown, v.Level)
		require.Equal(t, "hangs is unresponsive", v.Summary)
		require.NotEmpty(t, v.Findings[0].Next)
		target := filepath.Join(dir, "target")
		require.Contains(t, v.Findings, monitor.Finding{Text: target + " is empty, and will get a full backup"})
	})
}

// A former master went back to an older moment before the other host was promoted. What its repository got since is no
// part of the history, and is found before the next failover.
func TestAStaleRepositoryIsFoundBeforeItsHostIsTheMasterAgain(t *testing.T) {
	p := restoretest.Following(t)
	earlier := p.Dir + "/earlier"
	restoretest.CopyDir(t, string(p.Repo), earlier)
	p.Step(1)
	_, err := p.Watch()
	require.NoError(t, err)
	require.NoError(t, os.RemoveAll(string(p.Repo)))
	restoretest.CopyDir(t, earlier, string(p.Repo))
	p.Grow(1)
	p.Backup()
	f := p.FailOver(0)
	f.Continue(1)
	_, err = f.Rejoin()
	require.NoError(t, err)
	f.Follow()
	v := monitor.Preflight(t.Context(), monitor.PreflightOptions{Data: f.Former, Repository: string(p.Repo),
		From: string(p.Shipped), Limit: time.Minute,
		Open: func(name string) (backend.Place, string, error) { return backend.Dir(name), name, nil }})
	require.Equal(t, triage.Warning, v.Level)
	require.Contains(t, v.Summary, string(p.Repo)+" holds a stale history")

	_, err = standby.Promote(t.Context(), standby.PromoteOptions{Data: f.Former, Source: p.Shipped, Now: p.Now})
	require.NoError(t, err)
	_, err = node.Backup(t.Context(), incremental.BackupOptions{Data: f.Former, Repository: p.Repo, Now: p.Now})
	require.ErrorIs(t, err, fault.Diverged)
	require.Contains(t, fault.Next(err), "--all --anew --target "+string(p.Repo))
}
