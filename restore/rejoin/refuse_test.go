package rejoin_test

import (
	"os"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
	"zodbrepl/restore/rejoin"
	"zodbrepl/restore/restoretest"
)

func TestRejoinRefuses(t *testing.T) {
	asBefore := func(t *testing.T, f *restoretest.Failover) { // the promotion
		require.NoError(t, os.RemoveAll(string(f.Shipped)))
		require.NoError(t, os.CopyFS(string(f.Shipped), os.DirFS(string(f.Repo))))
	}
	for _, c := range []struct {
		name string
		do   func(t *testing.T, f *restoretest.Failover)
		kind error
		says string
	}{
		{"the new master itself", func(t *testing.T, f *restoretest.Failover) {
			f.Former = f.Data
		}, fault.Refused, "is the master already (epoch 2)"},
		{"the new master itself, without its state", func(t *testing.T, f *restoretest.Failover) {
			f.Former = f.Data
			require.NoError(t, os.Remove(node.StatePath(f.Data)))
		}, fault.Refused, "is the master already (epoch 2)"},
		{"a source where nobody was promoted", asBefore, fault.Refused, "is the master already (epoch 1)"},
		{"a source where the master offers its role, which may be taken by now", func(t *testing.T,
			f *restoretest.Failover) {
			asBefore(t, f)
			create(t, f.Shipped, func(e *history.Entry) {
				e.Kind, e.Offer = history.Offered, &history.Offer{Successor: uuid.NewString(), SuccessorHost: "bms2",
					Acceptance: uuid.NewString(), Target: "/mnt/zodb"}
			})
		}, fault.Gap, "a handover is pending"},
		{"a source whose epoch was closed, and nobody has begun the next", func(t *testing.T,
			f *restoretest.Failover) {
			asBefore(t, f)
			closeEpoch(t, f.Shipped)
		}, fault.Gap, "nobody is the master"},
		{"the same for a promoted node that has lost its state", func(t *testing.T, f *restoretest.Failover) {
			f.Former = f.Data
			require.NoError(t, os.Remove(node.StatePath(f.Data)))
			closeEpoch(t, f.Shipped)
		}, fault.Gap, "has begun a promotion"},
		{"another lineage", func(t *testing.T, f *restoretest.Failover) {
			st := f.State()
			st.Lineage = uuid.NewString()
			require.NoError(t, st.Write(f.Former))
		}, fault.Diverged, "another database"},
		{"another database without a state", func(t *testing.T, f *restoretest.Failover) {
			require.NoError(t, os.Remove(f.Former))
			g, err := fixtures.Create(f.Former, fixtures.Options{Now: f.Now})
			require.NoError(t, err)
			_, err = g.Commit("u", "d", fixtures.Record{OID: 1, Data: []byte("x")})
			require.NoError(t, err)
			require.NoError(t, g.Close())
		}, fault.Diverged, "different databases"},
		{"an empty directory, as where nothing is mounted", func(t *testing.T, f *restoretest.Failover) {
			require.NoError(t, os.RemoveAll(string(f.Shipped)))
			require.NoError(t, os.Mkdir(string(f.Shipped), 0o755))
		}, fault.Gap, "has no backups"},
		{"a newest entry that cannot be read", func(t *testing.T, f *restoretest.Failover) {
			require.NoError(t, os.WriteFile(f.EntryFileOf(f.Newest()), []byte("{"), 0o644))
		}, fault.Corrupt, "cannot be read"},
		{"a directory that is not there", func(t *testing.T, f *restoretest.Failover) {
			require.NoError(t, os.RemoveAll(string(f.Shipped)))
		}, nil, "does not exist"},
		{"no Data.fs", func(t *testing.T, f *restoretest.Failover) {
			require.NoError(t, os.Remove(f.Former))
		}, fault.Gap, "nothing to compare"},
		{"a Data.fs that is none", func(t *testing.T, f *restoretest.Failover) {
			require.NoError(t, os.WriteFile(f.Former, []byte("#!/bin/sh"), 0o644))
		}, nil, "nothing to compare"},
		{"a running server", func(t *testing.T, f *restoretest.Failover) {
			l, err := filestorage.AcquireLock(f.Former)
			require.NoError(t, err)
			t.Cleanup(func() { l.Release() })
		}, fault.Refused, "in use by process"},
		{"a promotion under way", func(t *testing.T, f *restoretest.Failover) {
			l, err := node.AnnouncePromotion(t.Context(), f.Former)
			require.NoError(t, err)
			t.Cleanup(func() { l.Close() })
		}, fault.Refused, "being promoted"},
		{"a gap behind the common position", func(t *testing.T, f *restoretest.Failover) {
			f.CutFormer(f.EndsOf()[2])
			require.NoError(t, os.Remove(f.Shipped.Path(history.Name{Epoch: 1, Number: 2}.Path())))
		}, fault.Gap, "is missing: no older increment"},
		{"an increment that is damaged where it differs", func(t *testing.T, f *restoretest.Failover) {
			restoretest.Change(t, f.DataFileOf(f.Newest()),
				func(b []byte) []byte { return append(b[:40:40], 'x', 'y', 'z') })
		}, fault.Corrupt, "comparing"},
		{"a state file that cannot be read", func(t *testing.T, f *restoretest.Failover) {
			require.NoError(t, os.WriteFile(node.StatePath(f.Former), []byte("{"), 0o644))
		}, nil, "state file"},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := restoretest.Following(t).FailOver(2)
			f.Continue(2)
			c.do(t, f)
			_ = f.Next.Close() // the cases may have done so
			before := formerTree(t, f)
			for _, dryRun := range []bool{true, false} {
				t.Log("dry run:", dryRun)
				_, err := f.Rejoin(func(o *rejoin.Options) { o.DryRun = dryRun })
				require.Error(t, err)
				if c.kind != nil {
					require.ErrorIs(t, err, c.kind)
				} else {
					require.Equal(t, 1, fault.ExitCode(err))
				}
				require.ErrorContains(t, err, c.says)
				require.NotEmpty(t, fault.Kept(err))
				require.NotEmpty(t, fault.Next(err))
				require.Equal(t, before, formerTree(t, f), "nothing was changed")
			}
		})
	}
}

func TestABackupIsRefusedAfterARejoin(t *testing.T) {
	f := restoretest.Following(t).FailOver(2)
	f.Continue(2)
	_, err := f.Rejoin()
	require.NoError(t, err)
	_, err = node.Backup(t.Context(), incremental.BackupOptions{Data: f.Former, Repository: f.Repo, Now: f.Now})
	require.ErrorIs(t, err, fault.Refused)
}

// closeEpoch ends the newest epoch of a log, as a promotion does that dies then.
func closeEpoch(t *testing.T, repo backend.Dir) {
	t.Helper()
	create(t, repo, func(e *history.Entry) {
		e.Kind, e.Promotion = history.Closed, &history.Promotion{ID: uuid.NewString()}
	})
}

// create appends an entry of the host bms3 to the newest epoch of a log. set gives it its kind.
func create(t *testing.T, repo backend.Dir, set func(*history.Entry)) {
	t.Helper()
	log := repository.OpenLog(repo)
	sight := log.Sight(t.Context(), history.Line{}, history.Hint{})
	require.NoError(t, sight.Err)
	head := sight.Epochs[len(sight.Epochs)-1].Head
	e := &history.Entry{Format: history.Format, Lineage: sight.Lineage, Name: head.Next(), Previous: &head,
		Host: "bms3", Path: "/srv/zeo/Data.fs", Node: uuid.NewString(), Created: time.Unix(1e9, 0).UTC(),
		Version: "test"}
	set(e)
	_, won, err := log.Append(t.Context(), e)
	require.NoError(t, err)
	require.True(t, won)
}
