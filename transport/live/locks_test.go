package live_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
)

func TestOnlyTheLockOfAnotherHostIsAWarning(t *testing.T) {
	for host, level := range map[string]string{"bms2": "INFO", "bms3": "WARN"} {
		simulated(t, func(t *testing.T, s *site) {
			var log strings.Builder
			s.o.Log, s.o.Every = slog.New(slog.NewTextHandler(&log, nil)), time.Minute
			s.nodeName = "bms2"
			s.run()
			time.Sleep(10 * time.Second)
			path := s.o.Repository.Path("zodbrepl.lock")
			lock, err := backend.LockFile(t.Context(), path, "test")
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(path, []byte("7\n"+host+"\n"), 0o600))
			s.commit(1)
			time.Sleep(2 * time.Minute)
			lock.Close()
			require.NoError(t, s.end())
			require.Regexp(t, level+` msg="the backup failed; retrying".*process 7 on `+host, log.String())
		})
	}
}

func TestCommitsPassAnotherShipmentOfThisHost(t *testing.T) {
	for held, isOutage := range map[time.Duration]bool{0: false, 5 * time.Minute: true} {
		simulated(t, func(t *testing.T, s *site) {
			var log strings.Builder
			s.o.Log, s.o.Every = slog.New(slog.NewTextHandler(&log, nil)), time.Minute
			s.run()
			time.Sleep(10 * time.Second)
			locks, err := filepath.Glob(s.o.Repository.Path("zodbrepl.ship-*.lock"))
			require.NoError(t, err)
			lock, err := backend.LockFile(t.Context(), locks[0], "test")
			require.NoError(t, err)
			s.commit(1)
			time.Sleep(55 * time.Second)
			s.commit(1)
			time.Sleep(time.Second)
			const next = "journal/00001-0000000002"
			want, err := os.ReadFile(s.o.Repository.Path(next))
			require.NoError(t, err)
			got, _ := os.ReadFile(s.target.Path(next))
			require.Equal(t, want, got)

			time.Sleep(held)
			lock.Close()
			time.Sleep(2 * time.Minute)
			s.until(s.target, "the increments follow")
			require.NoError(t, s.end())
			require.Equal(t, isOutage, strings.Contains(log.String(), "commits are not reaching"), log.String())
		})
	}
}
