package live_test

import (
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/nodename"
)

func TestOnlyTheLockOfAnotherHostIsAWarning(t *testing.T) {
	t.Setenv(nodename.Variable, "bms2")
	for host, level := range map[string]string{"bms2": "INFO", "bms3": "WARN"} {
		simulated(t, func(t *testing.T, s *site) {
			var log strings.Builder
			s.o.Log, s.o.Every = slog.New(slog.NewTextHandler(&log, nil)), time.Minute
			s.run()
			time.Sleep(10 * time.Second)
			path := s.o.Repository.Path("zodbrepl.lock")
			lock, err := backend.LockFile(path, "test")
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
