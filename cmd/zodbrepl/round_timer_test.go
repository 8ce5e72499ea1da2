package main

import (
	"bytes"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/sys/crashpoint"
)

// backUpWithSlowAudit runs a backup that prunes, and calls meanwhile in its first audit turn.
func backUpWithSlowAudit(t *testing.T, meanwhile func()) {
	t.Helper()
	hasRun := false
	ctx := crashpoint.With(t.Context(), func(point string) {
		if point == "turn taken" && !hasRun {
			hasRun = true
			meanwhile()
		}
	})
	var out bytes.Buffer
	require.Zero(t, reviewed(ctx, []string{"zodbrepl", "backup", "--prune"}, &out, &out), out.String())
	require.Empty(t, out.String())
	require.True(t, hasRun)
}

func deltasIn(t *testing.T, repo string) int {
	deltas, err := filepath.Glob(filepath.Join(repo, "*.deltafs*"))
	require.NoError(t, err)
	return len(deltas)
}

func TestTheNextBackupOfCronDoesNotWaitForTheDailyPrune(t *testing.T) {
	config := databases(t, "a")
	repo := filepath.Join(filepath.Dir(config), "a")
	t.Setenv("ZODBREPL_CONFIG", config)
	t.Setenv("ZODBREPL_KEEP_LAST", "1")
	backUpWithSlowAudit(t, func() {
		require.NoError(t, grow(repo+".fs", false, 1, 300, "", false))
		said(t, 0, "backup --prune")
		require.Equal(t, 1, deltasIn(t, repo))
	})
}

func TestARunOfTheTimerBacksUpEachMinuteDuringItsHousekeeping(t *testing.T) {
	for unit, perMinute := range map[string]int{"zodbrepl-backup.timer": 1, "nightly.timer": 0, "": 0} {
		t.Run(unit, func(t *testing.T) {
			config := databases(t, "a", "b")
			repos := []string{filepath.Join(filepath.Dir(config), "a"), filepath.Join(filepath.Dir(config), "b")}
			t.Setenv("ZODBREPL_CONFIG", config)
			t.Setenv("ZODBREPL_KEEP_LAST", "1")
			t.Setenv("TRIGGER_UNIT", unit)
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Until(time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)))
				said(t, 0, "backup")
				time.Sleep(24 * time.Hour)
				backUpWithSlowAudit(t, func() {
					time.Sleep(30 * time.Second)
					for minute := 1; minute <= 3; minute++ {
						for _, repo := range repos {
							require.NoError(t, grow(repo+".fs", false, 1, 300, "", false))
						}
						time.Sleep(time.Minute)
						for _, repo := range repos {
							require.Equal(t, minute*perMinute, deltasIn(t, repo), repo)
						}
					}
				})
			})
		})
	}
}
